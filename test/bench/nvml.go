package main

import (
	"context"
	"os"
	"path/filepath"

	"berth/gpu/gputest"
)

const (
	driverVersion = "550.54.15"
	// mountDriver is a shell command that creates the /proc file of a loaded driver in the
	// current mount namespace, and then executes the command that follows.
	mountDriver = `mount -t tmpfs none /proc/driver && mkdir /proc/driver/nvidia && ` +
		`echo "NVRM version: NVIDIA UNIX x86_64 Kernel Module  ` + driverVersion + `" >/proc/driver/nvidia/version && exec "$@"`
)

// changeToNVML restarts berthd with an NVML library that needs no hardware and reports 8 GPUs.
// The library is the stub of the tests of gpu/nvml; berthd and its NVML child process are the
// real programs.
func (h *host) changeToNVML(ctx context.Context) error {
	dir := filepath.Join(h.dir, "driver")
	if err := makeDriver(ctx, dir); err != nil {
		return err
	}
	if err := h.stopDaemon(); err != nil {
		return err
	}
	if err := h.clear(ctx); err != nil {
		return err
	}
	h.variant = variant{
		name: "data-nvml", bridge: "berthbench2", subnet: "10.212.2.0/24",
		ownMounts: true, before: []string{"/bin/sh", "-c", mountDriver, "sh"},
		env: []string{"LD_LIBRARY_PATH=" + dir, "STUB_DIR=" + dir, "BERTH_GPU_HEALTH_CHECK=false"},
	}
	_, err := h.startDaemon(ctx)
	return err
}

func makeDriver(ctx context.Context, dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, "control"), []byte("gpus=8\nevent_poll_ms=1000\n"), 0o600); err != nil {
		return err
	}
	return gputest.BuildNVML(ctx, filepath.Join(dir, "libnvidia-ml.so.1"), "STILL")
}
