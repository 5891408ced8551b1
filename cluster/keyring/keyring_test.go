package keyring

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/internal/keyset"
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
	file.Keys = append(file.Keys, sealingKey{ID: "second", Secret: bytes.Repeat([]byte{7}, keyset.SecretLen)})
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
	derived := c.DeriveKeys("a")
	if err := derived.Verify("x", first.DeriveKeys("a").Newest().Sign("x")); err != nil || derived.Newest().ID != "second" {
		t.Errorf("derived keys: %v, and the newest is %s", err, derived.Newest().ID)
	}
}

func TestBadKeyIDs(t *testing.T) {
	path := filepath.Join(t.TempDir(), "secret.key")
	authority := string(openTest(t, path).Authority().PEM())
	for id, want := range map[string]string{"": "invalid key ID", "a_b": "invalid key ID", strings.Repeat("a", 33): "invalid key ID", "a": "duplicate"} {
		secret := make([]byte, keyset.SecretLen)
		text, _ := json.Marshal(keyFile{Keys: []sealingKey{{"a", secret}, {id, secret}}, Authority: authority})
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(path); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("ID %q gave %v", id, err)
		}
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
		return string(openTest(t, path).DeriveKeys(purpose).Newest().Secret)
	}
	first := derive(path, "a")
	if len(first) != keyset.SecretLen || derive(path, "a") != first {
		t.Errorf("the key has %d bytes, or changes at a restart", len(first))
	}
	if derive(path, "b") == first || derive(path+"2", "a") == first {
		t.Error("another purpose or another cluster has the same key")
	}
}

func TestMissing(t *testing.T) {
	k := openTest(t, filepath.Join(t.TempDir(), "secret.key"))
	if missing, _ := k.Missing([]string{k.keys.Newest().ID, "other"}); len(missing) != 1 || missing[0] != "other" {
		t.Errorf("missing are %v", missing)
	}
}
