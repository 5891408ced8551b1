package containerd

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"berth/internal/cudaversion"
)

// A container can exit without being seen to load a CUDA runtime, for example if it only lists its GPUs. The names of
// its image's files then tell which CUDA version its programs would need.

// Limits on searching an image, which delays the start of its first container.
const (
	maxSearchedFiles = 1_000_000
	maxSearchTime    = 5 * time.Second
)

// imageCUDAMajor returns the major version of the oldest CUDA runtime in a new container's image. It returns 0 if there
// is none, if the image has forward-compatibility libraries that can run it, or if the search takes too long. It
// doesn't search at all unless the container has a GPU with an old driver.
func (r *Runtime) imageCUDAMajor(ctx context.Context, c *creation) (int, error) {
	if !slices.ContainsFunc(c.spec.Devices, r.hasOldDriver) {
		return 0, nil
	}
	if known := c.details.cudaMajor.Load(); known != nil {
		return *known, nil
	}

	search := cudaSearch{remaining: maxSearchedFiles, deadline: time.Now().Add(maxSearchTime)}
	err := r.withImageFiles(ctx, c.image, c.details.parent, func(root string) error {
		search.searchDir(root)
		return nil
	})
	if err != nil || search.isExhausted() {
		return 0, err
	}

	major := search.oldestRuntime
	if compatRuns(search.newestCompat, major) {
		major = 0
	}
	c.details.cudaMajor.Store(&major)
	return major, nil
}

// hasOldDriver reports whether a device's driver is too old for current CUDA runtimes.
func (r *Runtime) hasOldDriver(name string) bool {
	device := r.devices.GetDevice(deviceKind + "=" + name)
	if device == nil {
		return false
	}

	branch := cudaversion.Major(envValue(device.ContainerEdits.Env, cudaversion.DriverVariable))
	return branch != 0 && branch < cudaversion.FirstDriver(cudaversion.PyPIMajor)
}

// cudaSearch looks at the names of an image's files. It never follows a symlink, or opens anything but a directory.
type cudaSearch struct {
	deadline      time.Time
	remaining     int // how many more files to look at
	oldestRuntime int // a major CUDA version, or 0 if there is no runtime
	newestCompat  int // the driver branch of forward-compatibility libraries, or 0 if there are none
}

func (s *cudaSearch) isExhausted() bool { return s.remaining <= 0 || time.Now().After(s.deadline) }

// searchDir looks for CUDA's libraries in dir and below it. It ignores errors, because at worst a warning is missing.
func (s *cudaSearch) searchDir(dir string) {
	if s.isExhausted() {
		return
	}

	for _, entry := range s.readDir(dir) {
		name := filepath.Join(dir, entry.Name())
		switch {
		case entry.Name() == ".cache" || entry.Name() == "pkgs":
			// The caches of uv and conda may hold packages that aren't installed.
		case entry.IsDir():
			s.searchDir(name)
		case strings.HasPrefix(entry.Name(), "libcu"):
			s.addLibrary(name)
		}
	}
}

func (s *cudaSearch) readDir(dir string) []fs.DirEntry {
	file, err := os.Open(dir) // #nosec G304 -- a directory in a read-only mount, reached without symlinks
	if err != nil {
		return nil
	}
	defer func() { _ = file.Close() }()

	entries, _ := file.ReadDir(s.remaining)
	s.remaining -= len(entries)
	return entries
}

func (s *cudaSearch) addLibrary(name string) {
	s.newestCompat = max(s.newestCompat, captureNumber(driverLibrary, name))

	major := runtimeMajor(name)
	if major != 0 && (s.oldestRuntime == 0 || major < s.oldestRuntime) {
		s.oldestRuntime = major
	}
}
