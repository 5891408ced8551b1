package cluster

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"berth/cluster/keyring"
)

func TestIdentitiesSurviveNewKey(t *testing.T) {
	path := filepath.Join(t.TempDir(), keysFile)
	open := func() *Cluster {
		ring, err := keyring.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		return &Cluster{Keyring: ring}
	}
	before, file := open(), map[string]any{}
	if err := json.Unmarshal(before.FileContent(), &file); err != nil {
		t.Fatal(err)
	}
	file["keys"] = append(file["keys"].([]any), map[string]any{"id": "second", "key": make([]byte, 32)})
	text, _ := json.Marshal(file)
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	after := open()
	if !bytes.Equal(after.ACMEAccountSeed(), before.ACMEAccountSeed()) {
		t.Error("a new key changed the ACME account")
	}
}
