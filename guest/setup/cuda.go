package setup

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"

	"berth/internal/cudaversion"
)

// Packages such as PyTorch bring their own CUDA runtime, which fails or silently falls back to the CPU if the node's
// driver is for an older major version. A setup records the runtime that its image has, and each container that starts
// from the image compares it with its own node's driver.

// cudaRuntime is a CUDA runtime library in a setup's image. The zero value means that there is none.
type cudaRuntime struct {
	Path  string
	Major int
}

// findCUDARuntime returns the newest CUDA runtime in the root filesystem. It goes by the library's name, because a
// package's name and version don't always say which CUDA it was built for.
func (l layout) findCUDARuntime() (newest cudaRuntime) {
	// Wheels that bundle the library may add a hash to its name.
	libraryName := regexp.MustCompile(`^libcudart(?:[-.][0-9a-f]+)?\.so\.(\d+)`)

	root, err := os.Stat(l.rootDir)
	if err != nil {
		return cudaRuntime{}
	}

	// WalkDir can't fail, because the callback never returns a real error. At worst, a warning is missing.
	_ = filepath.WalkDir(l.rootDir, func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return nil
		}

		if entry.IsDir() {
			// Mounts and /tmp aren't part of the image, and a cache may hold packages that aren't installed.
			info, err := entry.Info()
			mounted := err != nil || statOf(info).Dev != statOf(root).Dev
			if mounted || name == filepath.Join(l.rootDir, "tmp") || entry.Name() == ".cache" {
				return filepath.SkipDir
			}
			return nil
		}

		if match := libraryName.FindStringSubmatch(entry.Name()); match != nil {
			major, _ := strconv.Atoi(match[1]) // only digits
			if major > newest.Major {
				newest = cudaRuntime{Path: name, Major: major}
			}
		}
		return nil
	})
	return newest
}

// warnIfDriverIsTooOld prints a warning if this container has GPUs whose driver can't run the runtime.
func (r cudaRuntime) warnIfDriverIsTooOld() {
	supported := cudaversion.Newest(os.Getenv, exists)
	if supported == 0 || r.Major <= supported {
		return
	}

	printNote("warning: the GPU may not work: the setup's image has CUDA %d (%s), "+
		"but this node's driver only supports CUDA %d", r.Major, r.Path, supported)
	printNote("To fix it, have the setup install builds for CUDA %d, or ask a cluster admin to update the driver",
		supported)
}
