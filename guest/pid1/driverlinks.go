package pid1

import (
	"os"
	"path/filepath"
	"slices"
)

// driverLibraries is where the container sees the GPU driver's libraries. It's the same as gpu.DriverLibDir.
const driverLibraries = "/.berth/driver"

// debianDirs maps each architecture to Debian's library directory. An image with a cross compiler contains several of
// them, so the architecture has to select the right one.
var debianDirs = map[string]string{"amd64": "usr/lib/x86_64-linux-gnu", "arm64": "usr/lib/aarch64-linux-gnu"}

// linkDriver symlinks the GPU driver's libraries into the dynamic loader's default directory under root. Without the
// links, programs lose the driver when a user replaces LD_LIBRARY_PATH, or runs sudo or su, which reset it.
//
// Existing files are kept. If the container later runs without a GPU, the links dangle and the loader ignores them.
// Errors are ignored, because the driver's directory is also in LD_LIBRARY_PATH.
func linkDriver(root, architecture string) {
	libraries, err := os.ReadDir(filepath.Join(root, driverLibraries))
	if err != nil {
		return // the container has no GPU
	}

	// glibc and compilers search these directories by default. usr/lib64 is for Red Hat, and comes last because it
	// also exists on Debian.
	loaderDirs := []string{debianDirs[architecture], "usr/lib64"}
	i := slices.IndexFunc(loaderDirs, func(dir string) bool {
		_, err := os.Stat(filepath.Join(root, dir))
		return err == nil
	})
	if i < 0 {
		return
	}

	for _, library := range libraries {
		target := filepath.Join(driverLibraries, library.Name())
		link := filepath.Join(root, loaderDirs[i], library.Name())
		_ = os.Symlink(target, link)
	}
}
