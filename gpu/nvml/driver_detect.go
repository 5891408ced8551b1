package nvml

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"

	"berth/gpu"
)

// Files that exist when the kernel driver is loaded, relative to the root.
const (
	procVersion = "proc/driver/nvidia/version"
	sysModule   = "sys/module/nvidia"
)

// KernelDriver is the state of the NVIDIA kernel driver.
type KernelDriver struct {
	Loaded  bool
	Version string // such as "550.54.15", or empty if unknown
}

// Detect reports whether the NVIDIA kernel driver is loaded. root is the host's root directory.
//
// If a file can't be checked, Detect assumes that the driver is loaded. That's the safe choice, because simulated GPUs
// are allowed only without a driver, and a host must never have both real and simulated devices.
func Detect(root string) KernelDriver {
	// In each pair, the first path exists if the driver is loaded, and the second contains the version.
	locations := []struct{ present, version string }{
		{procVersion, procVersion},
		{sysModule, filepath.Join(sysModule, "version")},
	}

	var driver KernelDriver
	for _, paths := range locations {
		if _, err := os.Stat(filepath.Join(root, paths.present)); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		driver.Loaded = true
		if driver.Version == "" {
			driver.Version = readVersion(filepath.Join(root, paths.version))
		}
	}
	return driver
}

// driverLoadID identifies the loaded driver. It changes whenever the driver is reloaded, even at the same version.
func driverLoadID(root string) string {
	id := Detect(root).Version

	// The kernel recreates the module's directory on every load, which gives it a new inode number.
	info, err := os.Stat(filepath.Join(root, sysModule))
	if err != nil {
		return id
	}
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		id += fmt.Sprintf("/%d", stat.Ino)
	}
	return id
}

// versionNumber matches the driver version for both the proprietary and the open
// kernel module.
var versionNumber = regexp.MustCompile(`\b[0-9]+\.[0-9]+(\.[0-9]+)?\b`)

func readVersion(path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		return ""
	}
	return string(versionNumber.Find(text))
}

// IsUUID reports whether text looks like the UUID of a GPU or MIG device, as printed by ListCommand.
func IsUUID(text string) bool {
	return strings.HasPrefix(text, "GPU-") || strings.HasPrefix(text, "MIG-")
}

// ListCommand is the command that operators can run to list the UUIDs of the host's devices.
const ListCommand = "nvidia-smi -L"

// noDriver returns the inventory of a host without a driver.
func noDriver() gpu.Inventory {
	return gpu.Inventory{
		Source:  "none",
		Message: "NVIDIA driver isn't loaded (checked /" + procVersion + " and /" + sysModule + ")",
		Devices: []gpu.Info{},
	}
}
