package guard

import (
	"os"
	"path/filepath"
	"testing"
)

func TestReadPids(t *testing.T) {
	dir := t.TempDir()
	for text, valid := range map[string]bool{"": true, "0\n7\n": true, "-1\n": false, "x\n": false} {
		if err := os.WriteFile(filepath.Join(dir, "cgroup.procs"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := readPids(dir); (err == nil) != valid {
			t.Errorf("%q: %v", text, err)
		}
	}
}
