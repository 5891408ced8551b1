package nvml

import (
	"os"
	"path/filepath"
	"testing"
)

// A plain file is neither a device node nor a list of known GPUs.
func TestFilesWithWrongContent(t *testing.T) {
	root := t.TempDir()
	file := filepath.Join(root, "file")
	if err := os.WriteFile(file, []byte(`{"devices":[{"uuid":"GPU-1"},{"uuid":1}]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if hasDeviceNode(root, "file") {
		t.Error("the file is a device node")
	}
	if known := readKnown(&Config{KnownFile: file}); len(known.Known) > 0 {
		t.Errorf("known: %+v", known)
	}
}
