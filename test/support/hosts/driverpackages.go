package hosts

import (
	"context"
	_ "embed"
	"fmt"
	"path/filepath"
	"strings"
)

//go:embed driverpackages.sh
var mountDriverPackages string

// UseDriverPackages installs NVIDIA's real driver files on a host that has a stub Driver. dir contains the unpacked
// Debian packages. berthd itself still loads the stub of NVML, NVIDIA's management library. Call UseDriverPackages
// before berthd starts.
func (h *Host) UseDriverPackages(ctx context.Context, dir string) error {
	// The driver's version is the suffix of libcuda's file name.
	prefix := filepath.Join(dir, "usr/lib/x86_64-linux-gnu/nvidia/current/libcuda.so.")
	found, _ := filepath.Glob(prefix + "*.*") // the pattern is valid
	if len(found) != 1 {
		return fmt.Errorf("%s has %d versions of libcuda", dir, len(found))
	}
	version := strings.TrimPrefix(found[0], prefix)

	mount := h.NetworkCommand(ctx, "sh", "-euc", mountDriverPackages, "sh", dir, version)
	if _, err := h.run(mount); err != nil {
		return err
	}

	h.Env = append(h.Env, "LD_LIBRARY_PATH="+filepath.Join(h.driver.dir, "lib"))
	return h.driver.Load(version)
}
