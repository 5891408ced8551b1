package gpu

import (
	"slices"
	"strings"

	"berth/internal/cudaversion"
)

// runtimeVariables are the environment variables that a container uses to request devices and driver components from
// NVIDIA's container toolkit. IsRuntimeVariable also matches NVIDIA_REQUIRE_*.
var runtimeVariables = []string{
	"NVIDIA_VISIBLE_DEVICES", "NVIDIA_DRIVER_CAPABILITIES", cudaversion.DisableVariable,
	"NVIDIA_MIG_CONFIG_DEVICES", "NVIDIA_MIG_MONITOR_DEVICES", "NVIDIA_IMEX_CHANNELS",
	"NVIDIA_GDS", "NVIDIA_GDRCOPY", "NVIDIA_MOFED", "NVIDIA_NVSWITCH",
}

// IsRuntimeVariable reports whether NVIDIA's container toolkit reads the environment variable. It returns false for
// variables that only applications read, such as NVIDIA_TF32_OVERRIDE.
func IsRuntimeVariable(name string) bool {
	return slices.Contains(runtimeVariables, name) || strings.HasPrefix(name, "NVIDIA_REQUIRE_")
}

// NoRuntimeDevices must be the last setting of NVIDIA_VISIBLE_DEVICES in every container's environment. With any
// other value, an NVIDIA runtime on the host would add devices that berth hasn't assigned.
const NoRuntimeDevices = "NVIDIA_VISIBLE_DEVICES=void"

// NoDirectCopiesVariable names the environment variable that, when set to 1, makes NVIDIA's NCCL library route copies
// between GPUs through host memory.
const NoDirectCopiesVariable = "NCCL_P2P_DISABLE"

// LibraryDirs returns the directories in a container that hold the driver's libraries, in search order. The first one
// may not exist. valueOf looks up one of the container's environment variables.
func LibraryDirs(valueOf func(name string) string) []string {
	if cudaversion.MayUseCompat(valueOf) {
		return []string{cudaversion.CompatDir, DriverLibDir}
	}
	return []string{DriverLibDir}
}

// CUDA returns the facts that determine which CUDA programs and images the device can run. The arguments describe the
// driver on its node. For a simulated device, it returns the zero value, which allows everything.
func (i *Info) CUDA(driverVersion, cudaVersion string) cudaversion.GPU {
	if i.Simulated {
		return cudaversion.GPU{}
	}
	return cudaversion.GPU{Driver: driverVersion, CUDA: cudaVersion, Capability: i.Capability, Brand: i.Brand}
}
