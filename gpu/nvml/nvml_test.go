package nvml

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"berth/gpu"
	"berth/gpu/gputest"
)

// inventoryOf waits for the driver's first list, as berthd does. On a busy machine, that takes more than one call.
func inventoryOf(t *testing.T, reader gpu.Driver) gpu.Inventory {
	t.Helper()
	var inventory gpu.Inventory
	var err error
	eventually(t, "the driver has initialized the GPUs", func() bool {
		inventory, err = reader.Inventory(t.Context())
		return !errors.Is(err, gpu.ErrStarting)
	})
	if err != nil {
		t.Fatal(err)
	}
	return inventory
}

func TestHostWithoutDriver(t *testing.T) {
	gputest.Suite(t, func(t *testing.T) gpu.Driver { return NewDriver(Config{Root: t.TempDir()}) })
}

func TestDetect(t *testing.T) {
	const closed = "NVRM version: NVIDIA UNIX x86_64 Kernel Module  550.54.15  Tue Mar  5 22:23:56 UTC 2024\nGCC version:  gcc version 12.2.0 (Debian 12.2.0-14)\n"
	const open = "NVRM version: NVIDIA UNIX Open Kernel Module for x86_64  575.51  Release Build  (root)\n"
	for _, test := range []struct {
		name  string
		files map[string]string
		want  KernelDriver
	}{
		{"nothing", nil, KernelDriver{}},
		{"another driver", map[string]string{"sys/module/nouveau/version": "1.0"}, KernelDriver{}},
		{"closed module", map[string]string{procVersion: closed}, KernelDriver{true, "550.54.15"}},
		{"open module", map[string]string{procVersion: open}, KernelDriver{true, "575.51"}},
		{"module only", map[string]string{"sys/module/nvidia/version": "535.161.08\n"}, KernelDriver{true, "535.161.08"}},
		{"both", map[string]string{procVersion: closed, "sys/module/nvidia/version": "1.2"}, KernelDriver{true, "550.54.15"}},
		{"first says nothing", map[string]string{procVersion: "", "sys/module/nvidia/version": "535.161.08\n"}, KernelDriver{true, "535.161.08"}},
		{"says no version", map[string]string{"sys/module/nvidia/refcnt": "3"}, KernelDriver{true, ""}},
	} {
		root := t.TempDir()
		for path, text := range test.files {
			path = filepath.Join(root, path)
			if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if got := Detect(root); got != test.want {
			t.Errorf("%s: %+v, want %+v", test.name, got, test.want)
		}
	}
}
