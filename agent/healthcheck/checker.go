// Package healthcheck tests free GPUs. The test program runs in a container that's set up like a user's, so it
// accesses the GPUs the same way.
package healthcheck

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"berth/agent/containerspec"
	"berth/gpu"
	"berth/model"
	"berth/runtime"
	"berth/runtime/crilog"
)

// ContainerID is the ID of the health check container. There's only one at a time, and it isn't part of any run.
const ContainerID = "check-gpus-compute"

const (
	// resultInterval is how often a running test's log is checked for results.
	resultInterval = 5 * time.Second
	// testTimeout limits a whole test, not counting its stress time. The test program's own timeout is shorter.
	testTimeout = 8 * time.Minute
	// removeTimeout limits removing the container or its image.
	removeTimeout = 30 * time.Second

	cpuMilli  = 1000 // per GPU
	memoryMiB = 2048 // per GPU; the driver's library needs about 500 MiB
)

// Config configures a Checker.
type Config struct {
	Runtime runtime.Runtime
	Program []string // the path and leading arguments of the GPU test program
	LogPath string   // where the program's output is written
}

// Checker runs GPU health checks, one at a time.
type Checker struct {
	cfg  Config
	busy atomic.Bool // set while a test is running
	// stuck is set if the container couldn't be removed, for example because a process is hung in the driver. Removal
	// isn't tried again until the next test.
	stuck atomic.Bool
}

// New returns a Checker.
func New(cfg Config) *Checker { return &Checker{cfg: cfg} }

// Run tests devices that nothing else is using, and returns the results keyed by UUID. numaNodes lists the devices'
// NUMA nodes. load is how long to run the stress test, or 0 to skip it. An error means that the devices weren't tested.
//
// The container is gone by the time Run returns, unless a process is hung in the driver. The results are valid even
// then.
func (v *Checker) Run(
	ctx context.Context, devices []string, numaNodes []int, load time.Duration,
) (map[string]gpu.HealthCheck, error) {
	if !v.busy.CompareAndSwap(false, true) {
		return nil, errors.New("another health check is already running")
	}
	defer v.busy.Store(false)

	ctx, cancel := context.WithTimeout(ctx, testTimeout+load)
	defer cancel()

	// An earlier test may have left its container behind.
	if err := v.remove(ctx); err != nil {
		return nil, err
	}

	runErr := v.runContainer(ctx, devices, numaNodes, load)

	// Clean up before reading the results, because the log isn't complete until the container is removed. A failed
	// cleanup doesn't invalidate the results, so it's reported only along with another error.
	cleanupCtx := context.WithoutCancel(ctx)
	cleanupErr := errors.Join(v.remove(cleanupCtx), v.removeImage(cleanupCtx))
	if runErr != nil {
		return nil, errors.Join(runErr, cleanupErr)
	}

	results, err := v.readResults(devices)
	if err != nil {
		return nil, errors.Join(err, cleanupErr)
	}
	return results, nil
}

// runContainer starts the test program, and waits until it exits or writes its results.
func (v *Checker) runContainer(ctx context.Context, devices []string, numaNodes []int, load time.Duration) error {
	archive, err := EmptyImage()
	if err != nil {
		return fmt.Errorf("build health check image: %w", err)
	}
	if _, err := v.cfg.Runtime.Import(ctx, bytes.NewReader(archive), Image); err != nil {
		return fmt.Errorf("import health check image: %w", err)
	}

	mounts, err := programMounts(v.cfg.Program[0])
	if err != nil {
		return fmt.Errorf("find health check files: %w", err)
	}

	// Delete the previous test's log, so that its results aren't mistaken for this test's.
	if err := os.Remove(v.cfg.LogPath); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}

	a := assignment(devices, load, v.cfg.Program)
	spec := containerspec.New("", Image, v.cfg.LogPath, a, &containerspec.Resources{Shares: mounts})
	if len(numaNodes) == 1 {
		// Stay on the GPUs' NUMA node. Copies from another node's memory can run at less than half the speed.
		spec.OwnCores = true
		spec.NUMANodes = numaNodes
	}

	if _, err := v.cfg.Runtime.Create(ctx, spec); err != nil {
		return fmt.Errorf("create health check container: %w", err)
	}
	if _, err := v.cfg.Runtime.Start(ctx, ContainerID); err != nil {
		return fmt.Errorf("start health check container: %w", err)
	}
	return v.awaitResults(ctx, devices)
}

// awaitResults waits until the container exits or the results appear in the log. It has to watch for both, because a
// container never exits while one of its processes is hung in the driver. It keeps waiting if the runtime restarts.
func (v *Checker) awaitResults(ctx context.Context, devices []string) error {
	for {
		waitCtx, cancel := context.WithTimeout(ctx, resultInterval)
		_, waitErr := v.cfg.Runtime.Wait(waitCtx, ContainerID)

		// If Wait timed out or the runtime is down, the container's state is unknown. Wait out the rest of the
		// interval, so that the loop doesn't spin.
		mayBeRunning := runtime.IsUnavailable(waitErr)
		if mayBeRunning {
			<-waitCtx.Done()
		}
		cancel()

		_, readErr := v.readResults(devices)
		if waitErr == nil || readErr == nil {
			return nil
		}
		if !mayBeRunning || ctx.Err() != nil {
			return fmt.Errorf("wait for health check: %w", waitErr)
		}
	}
}

// assignment describes the test as if it were a user's job, so that its container is set up the same way.
func assignment(devices []string, load time.Duration, program []string) *model.Assignment {
	count := int64(len(devices))
	a := &model.Assignment{
		Run:       ContainerID,
		Name:      ContainerID,
		Kind:      model.KindJob,
		Resources: model.Resources{GPUCount: len(devices), CPUMilli: count * cpuMilli, MemoryMiB: count * memoryMiB},
		Spec:      model.RunSpec{Entrypoint: slices.Concat(program, []string{"--load", load.String()}, devices)},
	}

	for _, uuid := range devices {
		a.Devices = append(a.Devices, model.DeviceAllocation{UUID: uuid, Milli: gpu.MilliPerDevice})
	}
	return a
}

// readResults parses the results, which the program writes as its last line of output.
func (v *Checker) readResults(devices []string) (map[string]gpu.HealthCheck, error) {
	log, err := crilog.ReadFile(v.cfg.LogPath)
	if err != nil {
		return nil, fmt.Errorf("read health check output: %w", err)
	}

	lines := bytes.Split(bytes.TrimSpace(log), []byte("\n"))
	last := lines[len(lines)-1]

	var results map[string]gpu.HealthCheck
	if err := json.Unmarshal(last, &results); err != nil || len(results) != len(devices) {
		return nil, fmt.Errorf("health check exited without a result: %.300q", last)
	}
	return results, nil
}

// RemoveLeftover removes the health check container if an earlier berthd left it behind. list holds the host's
// containers. The result omits the health check container, even if a test is using it or it's stuck.
func (v *Checker) RemoveLeftover(ctx context.Context, list []runtime.Container) ([]runtime.Container, error) {
	at := slices.IndexFunc(list, func(found runtime.Container) bool { return found.ID == ContainerID })
	if at < 0 {
		return list, nil
	}

	if !v.busy.Load() && !v.stuck.Load() {
		if err := errors.Join(v.remove(ctx), v.removeImage(ctx)); err != nil {
			return nil, err
		}
	}
	return slices.Delete(slices.Clone(list), at, at+1), nil
}

// remove kills and deletes the container, and updates v.stuck. It returns nil if the container doesn't exist.
func (v *Checker) remove(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	defer func() { v.stuck.Store(err != nil) }()

	if _, err := v.cfg.Runtime.Inspect(ctx, ContainerID); errors.Is(err, runtime.ErrNotFound) {
		return nil
	}

	// Try to delete the container even if the kill fails.
	killErr := v.cfg.Runtime.Kill(ctx, ContainerID)
	deleteErr := v.cfg.Runtime.Delete(ctx, ContainerID)
	if err := errors.Join(killErr, deleteErr); err != nil {
		return fmt.Errorf("remove health check container: %w", err)
	}
	return nil
}

func (v *Checker) removeImage(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	if err := v.cfg.Runtime.RemoveImage(ctx, Image); err != nil && !errors.Is(err, runtime.ErrNotFound) {
		return fmt.Errorf("remove health check image: %w", err)
	}
	return nil
}
