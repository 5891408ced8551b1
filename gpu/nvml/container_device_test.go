package nvml

import (
	"maps"
	"testing"

	"berth/gpu"
	"berth/internal/cudaversion"
)

func TestConsumerGPUsGetNoLibrariesForCompatibility(t *testing.T) {
	d := NewDriver(Config{Root: t.TempDir()})
	d.devices.latest.Inventory.CUDAVersion = "12.4"
	for kind, wantCompat := range map[string]bool{"T4": true, "TITAN-RTX": false, "GEFORCE-RTX-4090": false} {
		env := map[string]string{"CUDA_VERSION": "13.0.1"}
		maps.Copy(env, d.ContainerDevice(gpu.Info{Type: kind}).Env)

		dirs := gpu.LibraryDirs(func(name string) string { return env[name] })
		if usesCompat := len(dirs) > 1; usesCompat != wantCompat || env[cudaversion.DriverVariable] != "12" {
			t.Errorf("%s: libraries in %q, with %q", kind, dirs, env)
		}
	}
}
