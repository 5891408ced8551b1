package nvml

import (
	"os"
	"path/filepath"
	"testing"
)

func TestNUMANode(t *testing.T) {
	root := t.TempDir()
	dir := filepath.Join(root, "sys/bus/pci/devices/0000:07:00.0")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]int{"0\n": 0, "1\n": 1, "-1\n": -1, "-2\n": -1} {
		if err := os.WriteFile(filepath.Join(dir, "numa_node"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := numaNode(root, "00000000:07:00.0"); got != want {
			t.Errorf("%q: %d, want %d", text, got, want)
		}
	}
}
