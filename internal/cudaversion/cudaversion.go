// Package cudaversion tells from a container's environment which CUDA versions work in it. Both berthd and
// berth-helper, which must not depend on package gpu, use it.
package cudaversion

import (
	"strconv"
	"strings"
)

// DriverVariable names the environment variable that holds the newest major CUDA version that the host's driver
// supports, such as "12". An image built for a newer version must use its own forward-compatibility libraries (see
// CompatDir).
const DriverVariable = "BERTH_CUDA_MAJOR"

// NoCompatVariable names the environment variable that's set to 1 for consumer GPUs, which don't support
// forward-compatibility libraries.
const NoCompatVariable = "BERTH_CUDA_NO_COMPAT"

// CompatDir is where CUDA images keep the libraries of a newer driver. They let an image built for a newer major
// CUDA version run on an older driver.
const CompatDir = "/usr/local/cuda/compat"

// Newest returns the newest major CUDA version that works in a container, or 0 if the container has no GPU or the
// version is unknown. valueOf looks up one of the container's environment variables, and exists reports whether it has
// a directory.
func Newest(valueOf func(name string) string, exists func(dir string) bool) int {
	if major := CompatMajor(valueOf); major > 0 && exists(CompatDir) {
		return major
	}
	return majorOf(valueOf(DriverVariable))
}

// CompatMajor returns the image's major CUDA version if a container uses the image's forward-compatibility libraries,
// and otherwise 0.
func CompatMajor(valueOf func(name string) string) int {
	image := majorOf(valueOf("CUDA_VERSION"))
	driver := majorOf(valueOf(DriverVariable))

	driverTooOld := driver > 0 && image > driver
	if driverTooOld && valueOf(NoCompatVariable) != "1" {
		return image
	}
	return 0
}

// majorOf returns the first number of a version such as "12.4", or 0 if there is none.
func majorOf(version string) int {
	text, _, _ := strings.Cut(version, ".")
	major, _ := strconv.Atoi(text)
	return major
}
