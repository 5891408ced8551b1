package gpu

import (
	"slices"
	"strconv"
	"strings"
)

// runtimeVariables are the environment variables with which a container asks NVIDIA's container
// toolkit for devices and parts of the driver. IsRuntimeVariable also accepts NVIDIA_REQUIRE_*.
var runtimeVariables = []string{
	"NVIDIA_VISIBLE_DEVICES", "NVIDIA_DRIVER_CAPABILITIES", "NVIDIA_DISABLE_REQUIRE",
	"NVIDIA_MIG_CONFIG_DEVICES", "NVIDIA_MIG_MONITOR_DEVICES", "NVIDIA_IMEX_CHANNELS",
	"NVIDIA_GDS", "NVIDIA_GDRCOPY", "NVIDIA_MOFED", "NVIDIA_NVSWITCH",
}

// IsRuntimeVariable reports whether NVIDIA's container toolkit reads the environment variable. The
// result is false for variables that only programs read, such as NVIDIA_TF32_OVERRIDE.
func IsRuntimeVariable(name string) bool {
	return slices.Contains(runtimeVariables, name) || strings.HasPrefix(name, "NVIDIA_REQUIRE_")
}

// NoRuntimeDevices must follow all other values of NVIDIA_VISIBLE_DEVICES in the environment of each container. With
// any other value, an NVIDIA runtime on the host would add devices that berth hasn't assigned.
const NoRuntimeDevices = "NVIDIA_VISIBLE_DEVICES=void"

// NoDirectCopiesVariable with the value 1 lets NCCL copy between GPUs through the memory of the host.
const NoDirectCopiesVariable = "NCCL_P2P_DISABLE"

// OwnCUDAVariable is the environment variable with the newest major version of CUDA that the driver of the
// host supports, such as "12". An image for a newer version must use its own forward-compatibility libraries
// (cudaCompat). berth doesn't set the variable for consumer GPUs, which don't support these libraries.
const OwnCUDAVariable = "BERTH_CUDA_MAJOR"

// cudaCompat is the directory with the libraries of a newer driver in images of CUDA. With these libraries,
// an image for a newer major version of CUDA works on an older driver.
const cudaCompat = "/usr/local/cuda/compat"

// LibraryDirs returns the directories with the driver's libraries in a container, in search order. valueOf returns
// the value of an environment variable of the container.
func LibraryDirs(valueOf func(name string) string) []string {
	majorText, _, _ := strings.Cut(valueOf("CUDA_VERSION"), ".")
	imageMajor, _ := strconv.Atoi(majorText) // 0 if the image has no CUDA_VERSION
	if driverMajor, err := strconv.Atoi(valueOf(OwnCUDAVariable)); err == nil && imageMajor > driverMajor {
		return []string{cudaCompat, DriverLibDir}
	}
	return []string{DriverLibDir}
}
