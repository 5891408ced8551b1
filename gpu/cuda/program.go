package cuda

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	goruntime "runtime"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"berth/gpu"
	"berth/internal/words"
)

// Config configures a health check of this container's GPUs.
type Config struct {
	// GPUs lists the UUIDs of the GPUs and MIG slices that the container should have.
	GPUs []string
	// Load is how long to keep the GPUs computing. If it's 0, the kernel is launched once.
	Load time.Duration
	// Command is the command line of a program that calls ChildMain.
	Command []string

	// timeout overrides childTimeout if it's nonzero.
	timeout time.Duration
}

const (
	// childTimeout is how long a child process may take on top of Config.Load. The driver may need several seconds
	// to initialize each of the host's GPUs.
	childTimeout = 2 * time.Minute
	// exitTimeout is how long runChild waits for a killed child to exit. A process that's stuck in the driver may
	// never exit.
	exitTimeout = 5 * time.Second
	// minShmMiB is the smallest size of /dev/shm that passes the check.
	minShmMiB = 64
	// missingSymbolExitCode is the dynamic linker's exit code when a process calls a function that doesn't exist.
	missingSymbolExitCode = 127
)

// visibleDevices is the environment variable that limits which devices a CUDA process can see.
const visibleDevices = "CUDA_VISIBLE_DEVICES"

// Run tests all GPUs in parallel, then tests copies between them, and returns the results keyed by UUID. Each GPU is
// tested in its own process, because the driver can hang or crash.
func Run(ctx context.Context, c Config) map[string]gpu.HealthCheck {
	results := make(map[string]gpu.HealthCheck, len(c.GPUs))
	note := checkLockedMemory()

	var mu sync.Mutex
	var tests sync.WaitGroup
	for _, uuid := range c.GPUs {
		tests.Go(func() {
			answer, err := c.runChild(ctx, uuid, "one", c.Load)
			check := gpu.HealthCheck{
				ToDevice:    answer.One.ToDevice,
				FromDevice:  answer.One.FromDevice,
				Compute:     answer.One.Compute,
				LoadSeconds: int(c.Load.Seconds()),
				Note:        note,
			}

			// A problem with /dev/shm is reported in place of the child's error.
			if shmErr := checkSharedMemory(); shmErr != nil {
				err = shmErr
			}
			if err != nil {
				check.Failure = strings.ReplaceAll(err.Error(), "\n", " ")
				check.IsInconclusive = isInconclusive(err)
			}

			mu.Lock()
			defer mu.Unlock()
			results[uuid] = check
		})
	}
	tests.Wait()

	c.checkPeerCopies(ctx, results)
	return results
}

// checkSharedMemory returns an error if /dev/shm, which processes use to exchange data, is missing or too small.
func checkSharedMemory() error {
	var shm unix.Statfs_t
	err := unix.Statfs("/dev/shm", &shm)
	if err != nil || int64(shm.Blocks)*shm.Bsize < minShmMiB<<20 { // #nosec G115 -- less than 2^63 bytes
		return fmt.Errorf("/dev/shm is missing or smaller than %s. Restart berthd on the node", words.Size(minShmMiB))
	}
	return nil
}

// checkLockedMemory returns a note if processes can't lock all their memory.
func checkLockedMemory() (note string) {
	var locked unix.Rlimit
	err := unix.Getrlimit(unix.RLIMIT_MEMLOCK, &locked)
	if err != nil || locked.Cur != unix.RLIM_INFINITY {
		return "InfiniBand needs unlimited locked memory, but berthd is missing CAP_SYS_RESOURCE"
	}
	return ""
}

// ChildMain is the entry point of the child processes that Run starts. It runs one test, and writes its progress and
// result to out as JSON lines. args is the test's name followed by the load duration (see Config.Load).
func ChildMain(args []string, out io.Writer) error {
	if len(args) != 2 {
		return errors.New("this command is for internal use by berthd")
	}

	load, err := time.ParseDuration(args[1])
	if err != nil {
		return fmt.Errorf("parse load duration: %w", err)
	}

	goruntime.LockOSThread() // CUDA tracks the current device per thread
	defer goruntime.UnlockOSThread()

	encoder := json.NewEncoder(out)
	send := func(m message) {
		_ = encoder.Encode(m) // if the pipe is closed, the final Encode fails too
	}
	test := &gpuTest{announce: func(step string) { send(message{Step: step}) }}

	var answer message
	switch args[0] {
	case "one": // tests a single GPU
		answer.One, err = test.run(load)
	case "peers": // tests copies between GPUs
		answer.Peers, err = testPeers(send)
	case "fault": // triggers a GPU error on purpose, for "make gpu-test"
		err = test.readBadAddress()
	default:
		err = fmt.Errorf("unknown test %q", args[0])
	}

	if err != nil {
		answer = message{Failure: err.Error(), IsInconclusive: isInconclusive(err)}
	}
	return encoder.Encode(answer)
}
