package containerd

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"berth/internal/cudaversion"
	"berth/internal/retry"
	"berth/runtime/containerd/cgroup"
)

// Packages such as PyTorch bring their own CUDA runtime, and fall back to the CPU if the driver is too old for it. This
// file finds out which runtime a container uses, by watching what its processes load. Searching only its image would
// miss what's on a share or installed later, and couldn't tell which of several runtimes is in use. No file of the
// container is ever read.

// cudaLabel is the container label that's set if the container has GPUs. Its value is the result of imageCUDAMajor.
const cudaLabel = "berth.dev/cuda"

const (
	// cudaInterval is the shortest pause between scans of a container's processes. Importing PyTorch takes seconds.
	cudaInterval = 100 * time.Millisecond
	// To limit the cost, the pause grows by cudaPausePerProcess for each process, and by cudaPauseFactor times the
	// duration of the last scan.
	cudaPausePerProcess = 2 * time.Millisecond
	cudaPauseFactor     = 4
	// maxProcFile limits how much is read from one of a process's files in /proc, in bytes.
	maxProcFile = 16 * mib
)

// cudaWatch watches one container.
type cudaWatch struct {
	stop  context.CancelFunc
	major atomic.Int64 // see runtime.ResourcePressure.CUDAMajor
}

// watchCUDA starts watching a container, unless it has no GPUs or is already being watched.
func (r *Runtime) watchCUDA(id, cgroupPath string, labels map[string]string) {
	imageMajor, err := strconv.Atoi(labels[cudaLabel])
	if err != nil {
		return // there is no label
	}
	r.imageCUDA.Store(id, imageMajor)

	ctx, stop := context.WithCancel(r.closing)
	watch := &cudaWatch{stop: stop}
	if _, watched := r.cudaWatches.LoadOrStore(id, watch); watched {
		stop()
		return
	}

	// Close doesn't wait for this goroutine, because a process that hangs in the driver or on a share can block it.
	go func() {
		watch.run(ctx, r.cgroups, cgroupPath)
		stop()

		// Forget a watch that found nothing. It may have started after the container was deleted, and would then leak,
		// or before the cgroup existed, and would then keep another watch from starting.
		if watch.major.Load() == 0 {
			r.cudaWatches.CompareAndDelete(id, watch)
		}
	}()
}

// run watches the processes in a cgroup until it's gone or ctx is done.
func (w *cudaWatch) run(ctx context.Context, cgroups cgroup.FS, cgroupPath string) {
	var librarySizes map[int]string
	for {
		start := time.Now()
		pids := cgroups.Processes(cgroupPath)
		if len(pids) == 0 && len(cgroups.Dirs(cgroupPath)) == 0 {
			return
		}
		librarySizes = w.scan(pids, librarySizes)

		pause := cudaInterval + time.Duration(len(pids))*cudaPausePerProcess + cudaPauseFactor*time.Since(start)
		if !retry.Sleep(ctx, pause, nil) {
			return
		}
	}
}

// stopWatchingCUDA forgets a deleted container.
func (r *Runtime) stopWatchingCUDA(id string) {
	r.imageCUDA.Delete(id)
	if watch, ok := r.cudaWatches.LoadAndDelete(id); ok {
		watch.(*cudaWatch).stop()
	}
}

// cudaMajor returns the value of runtime.ResourcePressure.CUDAMajor for a container.
func (r *Runtime) cudaMajor(id string) int {
	watch, ok := r.cudaWatches.Load(id)
	if !ok {
		return 0
	}
	return int(watch.(*cudaWatch).major.Load())
}

// finalCUDAMajor returns the value of runtime.Exit.CUDAMajor for a container.
func (r *Runtime) finalCUDAMajor(id string) int {
	if loaded := r.cudaMajor(id); loaded != 0 {
		return loaded
	}
	if major, ok := r.imageCUDA.Load(id); ok {
		return major.(int)
	}
	return 0
}

// scan inspects the processes that have loaded a library since the last scan. It returns the total size of each
// process's libraries, keyed by PID, which the next call needs as earlier.
func (w *cudaWatch) scan(pids []int, earlier map[int]string) map[int]string {
	sizes := make(map[int]string, len(pids))
	for _, pid := range pids {
		dir := fmt.Sprintf("/proc/%d", pid)
		sizes[pid] = readField(dir+"/status", '\n', "VmLib:")
		if sizes[pid] != earlier[pid] {
			w.major.Store(max(w.major.Load(), int64(cudaMajorOf(dir))))
		}
	}
	return sizes
}

var (
	// runtimeLibrary captures the major version in the name of a CUDA runtime. Wheels may add a hash to the name. cuBLAS
	// has the same major version, and gives away programs that have the runtime linked in.
	runtimeLibrary = regexp.MustCompile(`/lib(?:cudart|cublas)(?:[-.][0-9a-f]+)?\.so\.(\d{1,2})\b[^/]*$`)
	// probedLibrary matches Ollama's libraries. It ships a build for each CUDA version, and tries them all.
	probedLibrary = regexp.MustCompile(`/cuda_v\d+/[^/]*$`)
	// driverLibrary captures the driver branch in a name such as libcuda.so.570.86.10. The host's library is mounted as
	// libcuda.so.1, so it doesn't match.
	driverLibrary = regexp.MustCompile(`/libcuda\.so\.(\d{3,4})\.[^/]*$`)
)

// cudaMajorOf returns the major version of the newest CUDA runtime that a process has loaded. It returns 0 if there is
// none, or if the process has forward-compatibility libraries that can run it. dir is the process's directory in /proc.
func cudaMajorOf(dir string) int {
	major := 0
	libcuda := ""
	scanProcFile(dir+"/maps", '\n', func(line []byte) bool {
		if !bytes.Contains(line, []byte("/libcu")) {
			return true
		}

		mapping := string(line)
		if strings.HasPrefix(path.Base(mapping), "libcuda.so") {
			libcuda = mapping
		}
		major = max(major, runtimeMajor(mapping))
		return true
	})
	if major == 0 {
		return 0
	}

	// The runtime loads libcuda at its first call, and unloads it again if it's too old.
	if libcuda == "" {
		var ok bool
		if libcuda, ok = findLibcuda(dir); !ok {
			return 0
		}
	}

	compatBranch := captureNumber(driverLibrary, libcuda) // 0 for the host's own library
	if compatRuns(compatBranch, major) {
		return 0
	}
	return major
}

// runtimeMajor returns the major version of the CUDA runtime at a path, or 0 if it's another file.
func runtimeMajor(library string) int {
	if probedLibrary.MatchString(library) {
		return 0
	}
	return captureNumber(runtimeLibrary, library)
}

// compatRuns reports whether the forward-compatibility libraries of a driver branch can run a major CUDA version.
// branch is 0 if there are no such libraries.
func compatRuns(branch, major int) bool {
	return branch != 0 && branch >= cudaversion.FirstDriver(major)
}

// findLibcuda returns the path of the libcuda that a process would load, with symlinks resolved, or "" if that's left
// to the loader's defaults. ok is false if the process has exited. dir is the process's directory in /proc.
func findLibcuda(dir string) (library string, ok bool) {
	const maxDirs = 64

	searchPath := readField(dir+"/environ", 0, loaderVariable+"=")
	root, err := unix.Open(dir+"/root", unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return "", false
	}
	defer unix.Close(root)

	// The loader tries its search path, and then its cache, in which CompatDir comes first.
	for _, libraryDir := range append(strings.SplitN(searchPath, ":", maxDirs), cudaversion.CompatDir) {
		// The kernel keeps the lookup inside the container, and O_PATH doesn't open the file itself.
		fd, err := unix.Openat2(root, path.Join(libraryDir, "libcuda.so.1"), &unix.OpenHow{
			Flags:   unix.O_PATH | unix.O_CLOEXEC,
			Resolve: unix.RESOLVE_IN_ROOT | unix.RESOLVE_NO_MAGICLINKS,
		})
		if err != nil {
			continue
		}

		library, err = os.Readlink(fmt.Sprintf("/proc/self/fd/%d", fd))
		_ = unix.Close(fd)
		return library, err == nil
	}
	return "", true
}

// captureNumber returns the number that a pattern's only group captures in text, or 0 if it doesn't match.
func captureNumber(pattern *regexp.Regexp, text string) int {
	match := pattern.FindStringSubmatch(text)
	if match == nil {
		return 0
	}
	number, _ := strconv.Atoi(match[1]) // only digits
	return number
}

// readField returns the rest of the first record in a file that starts with prefix, or "" if there is none.
func readField(name string, separator byte, prefix string) (value string) {
	scanProcFile(name, separator, func(record []byte) bool {
		rest, found := bytes.CutPrefix(record, []byte(prefix))
		if found {
			value = string(rest)
		}
		return !found
	})
	return value
}

// scanProcFile calls yield for each record in one of a process's files, until yield returns false. Errors are ignored,
// because they mean that the process has exited.
func scanProcFile(name string, separator byte, yield func(record []byte) bool) {
	file, err := os.Open(name) // #nosec G304 -- a file in /proc
	if err != nil {
		return
	}
	defer func() { _ = file.Close() }()

	records := bufio.NewReader(io.LimitReader(file, maxProcFile))
	for {
		record, err := records.ReadBytes(separator)
		if err != nil || !yield(record[:len(record)-1]) {
			return
		}
	}
}
