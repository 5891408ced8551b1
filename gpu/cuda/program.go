package cuda

import (
	"cmp"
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

// Config configures a test of all GPUs of this container.
type Config struct {
	GPUs    []string      // UUIDs of the GPUs and MIG slices that the container must have
	Load    time.Duration // how long the GPUs compute; 0: one launch of the kernel
	Command []string      // command line of a child process that calls ChildMain
	timeout time.Duration // time limit of a child in addition to Load; 0: childTimeout
}

const (
	// childTimeout is how long a child process may take in addition to Config.Load. The driver may need seconds to
	// initialise each GPU of a host.
	childTimeout = 2 * time.Minute
	// exitTimeout is how long runChild waits for the exit of a killed child. A process that hangs in the driver may
	// never end.
	exitTimeout = 5 * time.Second
	minShmMiB   = 64
	// missingSymbolExitCode is the exit code with which the dynamic linker ends a process that calls an unknown function.
	missingSymbolExitCode = 127
)

// visibleDevices is the variable with the devices that CUDA shows to a process.
const visibleDevices = "CUDA_VISIBLE_DEVICES"

// Run tests all GPUs at the same time, and returns a result for each. Each GPU has a process of its own,
// because the driver can hang or crash.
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

			if err = cmp.Or(checkSharedMemory(), err); err != nil {
				check.Failure, check.IsInconclusive = strings.ReplaceAll(err.Error(), "\n", " "), isInconclusive(err)
			}

			mu.Lock()
			defer mu.Unlock()

			results[uuid] = check
		})
	}

	tests.Wait()
	c.addPeers(ctx, results)
	return results
}

// checkSharedMemory checks /dev/shm, which processes use to exchange data.
func checkSharedMemory() error {
	var shm unix.Statfs_t
	if err := unix.Statfs("/dev/shm", &shm); err != nil || int64(shm.Blocks)*shm.Bsize < minShmMiB<<20 { // #nosec G115 -- less than 2^63 bytes
		return fmt.Errorf("/dev/shm is missing or smaller than %s. Restart berthd on the node", words.Size(minShmMiB))
	}
	return nil
}

// checkLockedMemory returns a note if processes can't lock all their memory.
func checkLockedMemory() (note string) {
	var locked unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_MEMLOCK, &locked); err != nil || locked.Cur != unix.RLIM_INFINITY {
		return "InfiniBand needs unlimited locked memory, but berthd is missing CAP_SYS_RESOURCE"
	}
	return ""
}

// ChildMain runs one test for Run, and writes messages to out. args has the test's name and the load duration.
func ChildMain(args []string, out io.Writer) error {
	if len(args) != 2 {
		return errors.New("this command is for internal use by berthd")
	}

	load, err := time.ParseDuration(args[1])
	if err != nil {
		return fmt.Errorf("parse load duration: %w", err)
	}

	goruntime.LockOSThread() // CUDA has a current device for each thread
	defer goruntime.UnlockOSThread()

	write := json.NewEncoder(out)

	// The error is ignored: if the pipe is closed, the final Encode fails too.
	send := func(m message) { _ = write.Encode(m) }
	begin := func(step string) { send(message{Step: step}) }
	var answer message
	switch test := (&gpuTest{begin: begin}); args[0] {
	case "one":
		answer.One, err = test.run(load)
	case "peers":
		answer.Peers, err = testPeers(send)
	case "fault": // causes a GPU error on purpose; only "make gpu-test" uses this case
		err = test.readBadAddress()
	default:
		err = fmt.Errorf("unknown test %q", args[0])
	}

	if err != nil {
		answer = message{Failure: err.Error(), IsInconclusive: isInconclusive(err)}
	}
	return write.Encode(answer)
}
