package keyring

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/model"
)

func openTest(t *testing.T, path string) *Keyring {
	t.Helper()
	k, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// flip returns a copy of b with one bit changed.
func flip(b []byte, at int) []byte {
	b = bytes.Clone(b)
	b[at] ^= 1
	return b
}

func TestSealing(t *testing.T) {
	path := filepath.Join(t.TempDir(), "secret.key")
	a := openTest(t, path)
	info, err := os.Stat(path)
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Fatalf("the key file: %v, %v", info.Mode(), err)
	}
	for _, text := range []string{"", "s3cret", strings.Repeat("x", 1<<16)} {
		one, err := a.Seal(model.NewSecret(text))
		if err != nil {
			t.Fatal(err)
		}
		two, _ := a.Seal(model.NewSecret(text))
		if bytes.Equal(one.Nonce, two.Nonce) || bytes.Equal(one.Ciphertext, two.Ciphertext) {
			t.Error("a secret sealed twice looks the same")
		}
		if text != "" && bytes.Contains(one.Ciphertext, []byte(text)) {
			t.Error("a sealed secret shows its text")
		}
		got, err := openTest(t, path).Open(one) // as after a restart
		if err != nil || got.Reveal() != text {
			t.Errorf("opened: %q, %v", got.Reveal(), err)
		}
		for name, broken := range map[string]model.SealedSecret{
			"sealed": {KeyID: one.KeyID, Nonce: one.Nonce, Ciphertext: flip(one.Ciphertext, 0)},
			"nonce":  {KeyID: one.KeyID, Nonce: flip(one.Nonce, 0), Ciphertext: one.Ciphertext},
			"short":  {KeyID: one.KeyID, Nonce: one.Nonce[1:], Ciphertext: one.Ciphertext},
		} {
			if _, err := a.Open(broken); err == nil {
				t.Errorf("a secret with a changed %s opened", name)
			}
		}
		one.KeyID = "nobody"
		if _, err := a.Open(one); err == nil || !strings.Contains(err.Error(), path) || !strings.Contains(err.Error(), "nobody") {
			t.Errorf("a missing key gave %v", err)
		}
	}
}

func TestNewKeySealsOldKeysOpen(t *testing.T) {
	path := filepath.Join(t.TempDir(), "secret.key")
	first := openTest(t, path)
	old, err := first.Seal(model.NewSecret("s3cret"))
	if err != nil {
		t.Fatal(err)
	}
	text, _ := os.ReadFile(path)
	var file keyFile
	if err := json.Unmarshal(text, &file); err != nil {
		t.Fatal(err)
	}
	file.Keys = append(file.Keys, sealingKey{ID: "second", Key: bytes.Repeat([]byte{7}, sealingKeyLen)})
	text, _ = json.Marshal(file)
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	c := openTest(t, path)
	if got, err := c.Open(old); err != nil || got.Reveal() != "s3cret" {
		t.Errorf("the old key: %v", err)
	}
	if s, _ := c.Seal(model.NewSecret("x")); s.KeyID != "second" {
		t.Errorf("sealed with %s", s.KeyID)
	}
	if !bytes.Equal(c.DeriveStorageKey("a"), first.DeriveStorageKey("a")) {
		t.Error("a new key makes the stored copies unreadable")
	}
	if bytes.Equal(c.DeriveKey("a"), first.DeriveKey("a")) {
		t.Error("a derived key is the same with a new key for secrets")
	}
}

func TestBadKeyFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "secret.key")
	for _, text := range []string{"", "{}", `{"keys":[{"id":"a","key":"c2hvcnQ="}]}`, "hunter2"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := Open(path)
		if err == nil || !strings.Contains(err.Error(), path) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q gave %v", text, err)
		}
	}
	if err := os.Chmod(path, 0o640); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(path); err == nil || !strings.Contains(err.Error(), "chmod 600") {
		t.Errorf("a file that other users can read gave %v", err)
	}
}

// All servers have the same file, and derive the same key for a purpose.
func TestDeriveKey(t *testing.T) {
	path := filepath.Join(t.TempDir(), "secret.key")
	derive := func(path, purpose string) string {
		t.Helper()
		return string(openTest(t, path).DeriveKey(purpose))
	}
	first := derive(path, "a")
	if len(first) != sealingKeyLen || derive(path, "a") != first {
		t.Errorf("the key has %d bytes, or changes at a restart", len(first))
	}
	if derive(path, "b") == first || derive(path+"2", "a") == first {
		t.Error("another purpose or another cluster has the same key")
	}
}

func TestMissing(t *testing.T) {
	k := openTest(t, filepath.Join(t.TempDir(), "secret.key"))
	if missing, _ := k.Missing([]string{k.sealingID, "other"}); len(missing) != 1 || missing[0] != "other" {
		t.Errorf("missing are %v", missing)
	}
}
