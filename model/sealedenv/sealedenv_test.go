package sealedenv

import (
	"slices"
	"strings"
	"testing"

	"berth/internal/keyset/keysettest"
	"berth/model/process"
)

func TestWhichTypedValuesAreSealed(t *testing.T) {
	random := "aB3dE6gH9jK2mN5pQ8sT1vW4"
	sealed := []string{
		"WANDB_API_KEY=x", "PGPASSWORD=1234", "OPENAI_KEY=" + random, "SECRET_KEY_BASE=" + random, "MYSQL_PWD=s3cr3t-pw",
		"HF_TOKEN_2=" + random, "DB_PASS=s3cr3t-pw", "SLACK_WEBHOOK_URL=https://example.com/" + random,
		"DB=postgres://anna:pw@db/x", "DB=postgres://anna:pw@${HOST}/x", "REPO=https://" + random + "@example.com/x",
		"DATA=https://example.com/x?sig=" + random, "A=hf_" + random, "A=sk-" + random, "A=Bearer " + random,
		"A=-----BEGIN OPENSSH PRIVATE KEY-----",
	}
	readable := []string{
		"LR=0.1", "MODEL=meta-llama/Llama-3", "NUM_KEY_HEADS=8", "MAX_TOKEN_LEN=512", "TOKENIZERS_PARALLELISM=false",
		"EOS_TOKEN=</s>", "HF_TOKEN=", "JUPYTER_TOKEN=${token}", "HF_TOKEN_PATH=/workspace/token", "PWD=/workspace/src",
		"APPLICATION_CREDENTIALS=/work/key.json", "COMMIT=1e3de0fb4c7a9d2b8f6e5a4c3b2a1908f7e6d5c4",
		"BERTH_SSH_KEY=ssh-ed25519 " + random,
	}

	for _, text := range slices.Concat(sealed, readable) {
		name, value, _ := strings.Cut(text, "=")
		if got := IsExposed(process.EnvVar{Name: name, Value: value}); got != slices.Contains(sealed, text) {
			t.Errorf("%s is sealed: %t", text, got)
		}
	}
}

// The scheduler reads this variable, which may well come from an env file.
func TestImageRequirementSwitchStaysReadable(t *testing.T) {
	env := Seal(keysettest.New("k1"), Owner{}, []process.EnvVar{{Name: "NVIDIA_DISABLE_REQUIRE", Value: "1", Secret: true}})
	if want := (process.EnvVar{Name: "NVIDIA_DISABLE_REQUIRE", Value: "1"}); env[0] != want {
		t.Errorf("got %+v, want %+v", env[0], want)
	}
}

// Sealed values are stored, so this text must never change.
func TestSealedFormat(t *testing.T) {
	const stored = "k1_zvlUUW1coWGl7q9fccH+Ot+Kd8kxtkp7x6SufXhjVilx"
	anna := Owner{Workspace: "w", User: "anna"}
	open := []process.EnvVar{{Name: "A", Value: "value", Expand: true, Secret: true}}

	sealed := Seal(keysettest.New("k1"), anna, open)
	if want := (process.EnvVar{Name: "A", Expand: true, Sealed: stored}); sealed[0] != want {
		t.Errorf("got %+v, want %+v", sealed[0], want)
	}
	if Seal(keysettest.New("k1"), Owner{Workspace: "w", User: "bob"}, open)[0] == sealed[0] {
		t.Error("another user's value is sealed the same")
	}

	if opened, err := Open(keysettest.New("k1", "k2"), sealed); err != nil || !slices.Equal(opened, open) {
		t.Errorf("with a newer key, it opens as %+v: %v", opened, err)
	}
	if _, err := Open(keysettest.New("k2"), sealed); err == nil || !strings.Contains(err.Error(), `"k1"`) {
		t.Errorf("the error doesn't name the missing key: %v", err)
	}
}
