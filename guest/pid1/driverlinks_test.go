package pid1

import (
	"os"
	"path/filepath"
	"testing"
)

// TestLinkDriver checks that the loader finds the libraries of the driver in its own directory, and that
// libraries of the image stay.
func TestLinkDriver(t *testing.T) {
	root := t.TempDir()
	for _, file := range []string{".berth/driver/libcuda.so.1", ".berth/driver/libnvidia-ml.so.1",
		"usr/lib64/ld-linux-x86-64.so.2", "usr/lib/aarch64-linux-gnu/libc.so.6", "usr/lib/x86_64-linux-gnu/libnvidia-ml.so.1"} {
		if err := os.MkdirAll(filepath.Dir(filepath.Join(root, file)), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(root, file), []byte("a library"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	linkDriver(root, "amd64")
	linkDriver(root, "amd64") // at the next start
	if target, err := os.Readlink(root + "/usr/lib/x86_64-linux-gnu/libcuda.so.1"); err != nil || target != "/.berth/driver/libcuda.so.1" {
		t.Errorf("libcuda.so.1 leads to %q, %v", target, err)
	}
	if own, err := os.ReadFile(root + "/usr/lib/x86_64-linux-gnu/libnvidia-ml.so.1"); err != nil || string(own) != "a library" {
		t.Errorf("the library of the image is %q, %v", own, err)
	}
	linkDriver(root, "arm64")
	if _, err := os.Readlink(root + "/usr/lib/aarch64-linux-gnu/libcuda.so.1"); err != nil {
		t.Errorf("an image for arm64 that has libraries for amd64 too: %v", err)
	}
	linkDriver(t.TempDir(), "amd64") // an image without a loader, and a run without a GPU
}
