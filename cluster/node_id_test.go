package cluster

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLoadNodeID(t *testing.T) {
	dir := t.TempDir()
	first, err := LoadNodeID(dir)
	if err != nil || first == "" {
		t.Fatal(first, err)
	}
	if again, err := LoadNodeID(dir); err != nil || again != first {
		t.Errorf("the second time: %q, %v", again, err)
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "*")); len(left) != 1 {
		t.Errorf("files: %v", left)
	}
	if err := os.WriteFile(filepath.Join(dir, "node-id"), []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := LoadNodeID(dir); err == nil || !strings.Contains(err.Error(), "node-id") {
		t.Errorf("a damaged file gave %v", err)
	}
}
