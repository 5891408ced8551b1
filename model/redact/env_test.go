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

// A value from an env file is always hidden in logs, but files are searched for it only if it could be a credential.
func TestMarkedValues(t *testing.T) {
	for value, searched := range map[string]bool{
		"x7Gq9ZkP2m": true, "s3cr3t-pw": true, "0123456789abcdef0123": true,
		"en_US.UTF-8": false, "meta-llama/Llama-3-8B": false, "/shares/imagenet": false, "https://pypi.org/simple": false,
	} {
		env := []process.EnvVar{{Name: "A", Value: value, Secret: true}}
		if got := len(EnvSecrets(env)) > 0; got != searched || len(HiddenValues(env)) == 0 {
			t.Errorf("%s: searched for: %t, hidden: %q", value, got, HiddenValues(env))
		}
	}
}
