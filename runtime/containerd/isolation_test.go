package containerd

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"berth/test/support/tier"
)

// TestRaiseKernelLimits checks that limits are raised, never lowered, and may be missing.
func TestRaiseKernelLimits(t *testing.T) {
	tier.Invariant(t)
	dir := t.TempDir()
	files := map[string][2]string{ // before, after
		"kernel/pty/max":                {"4096\n", "1048576"},
		"fs/aio-max-nr":                 {"9223372036854775807\n", "9223372036854775807\n"},
		"fs/inotify/max_user_instances": {"128\n", "2147483647"},
	}
	for name, values := range files {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(values[0]), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	if err := raiseKernelLimits(dir); err != nil {
		t.Error(err)
	}
	for name, values := range files {
		if got, err := os.ReadFile(filepath.Join(dir, name)); err != nil || string(got) != values[1] {
			t.Errorf("%s is %q, %v; want %q", name, got, err, values[1])
		}
	}
}
