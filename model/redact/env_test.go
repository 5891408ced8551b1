package redact

import (
	"strings"
	"testing"

	"berth/model/process"
)

func TestEnvSecrets(t *testing.T) {
	for text, want := range map[string]string{
		"HF_TOKEN=hf_aBcD1234":                   "hf_aBcD1234",
		"AWS_SECRET_ACCESS_KEY=/aB3/dE6+gH9":     "/aB3/dE6+gH9",
		"DB=postgres://anna:s3cr3t-pw@db/x":      "postgres://anna:s3cr3t-pw@db/x s3cr3t-pw",
		"DB=postgres://anna:postgres@db/x":       "postgres://anna:postgres@db/x",
		"MODEL=meta-llama/Llama-3":               "",
		"MAX_TOKEN=4096":                         "",
		"EOS_TOKEN=<|endoftext|>":                "",
		"APPLICATION_CREDENTIALS=/work/key.json": "",
		"APPLICATION_CREDENTIALS=creds/key.json": "",
		"JUPYTER_TOKEN=${token}":                 "",
	} {
		name, value, _ := strings.Cut(text, "=")
		if got := strings.Join(EnvSecrets([]process.EnvVar{{Name: name, Value: value}})[name], " "); got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}
