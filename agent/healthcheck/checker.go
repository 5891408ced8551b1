// Package healthcheck runs health checks on free GPUs, in a container that gets its GPUs the same way a run does.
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

// ContainerID is the id of the only container for tests. The container belongs to no run of the cluster.
const ContainerID = "check-gpus-compute"

const (
	resultInterval = 5 * time.Second  // between two reads of the results of a running test
	startTimeout   = 8 * time.Minute  // of a test, plus its stress time; the test program times out earlier
	removeTimeout  = 30 * time.Second // of the container
	cpuMilli       = 1000             // for each GPU
	memoryMiB      = 2048             // for each GPU: the driver's library needs about 500 MiB
)

// Config configures a Checker.
type Config struct {
	Runtime runtime.Runtime
	Program []string // path and first arguments of the program that tests the GPUs
	LogPath string   // of the output of the program
}

// Checker runs one test at a time.
type Checker struct {
	cfg  Config
	busy atomic.Bool
	// stuck reports that the container couldn't be removed, as when a process hangs in the driver. Only the next test
	// tries again.
	stuck atomic.Bool
}

// New returns a Checker.
func New(cfg Config) *Checker { return &Checker{cfg: cfg} }

// Run tests devices that nobody else uses, and returns a result for each UUID. load is the duration of the stress test;
// 0: none. numaNodes has the NUMA nodes of the devices. After an error the devices weren't tested. The container is gone
// when Run returns, unless a process hangs in the driver. The results are valid in that case too.
func (v *Checker) Run(ctx context.Context, devices []string, numaNodes []int, load time.Duration) (results map[string]gpu.HealthCheck, err error) {
	if !v.busy.CompareAndSwap(false, true) {
		return nil, errors.New("another health check is already running")
	}
	defer v.busy.Store(false)

	ctx, cancel := context.WithTimeout(ctx, startTimeout+load)
	defer cancel()

	if err := v.remove(ctx); err != nil {
		return nil, err
	}

	err = v.runContainer(ctx, devices, numaNodes, load)
	cleanUp := context.WithoutCancel(ctx)
	failed := errors.Join(v.remove(cleanUp), v.removeImage(cleanUp)) // the log is complete after the removal
	if err == nil {
		results, err = v.readResults(devices)
	}
	if err != nil {
		return nil, errors.Join(err, failed)
	}
	return results, nil
}

// runContainer runs the program until the program has ended, or has written its results.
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
	if err := os.Remove(v.cfg.LogPath); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}

	spec := containerspec.New("", Image, v.cfg.LogPath, assignment(devices, load, v.cfg.Program), &containerspec.Resources{Shares: mounts})
	if len(numaNodes) == 1 { // copies from the memory of another NUMA node may have less than half the speed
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

// awaitResults waits for the end of the container or for the results. A container never ends while one of its processes
// hangs in the driver. The test goes on during a restart of the runtime.
func (v *Checker) awaitResults(ctx context.Context, devices []string) error {
	for {
		waitCtx, cancel := context.WithTimeout(ctx, resultInterval)
		_, err := v.cfg.Runtime.Wait(waitCtx, ContainerID)
		mayBeRunning := runtime.IsUnavailable(err)
		if mayBeRunning {
			<-waitCtx.Done()
		}

		cancel()
		if _, missing := v.readResults(devices); err == nil || missing == nil {
			return nil
		}
		if !mayBeRunning || ctx.Err() != nil {
			return fmt.Errorf("wait for health check: %w", err)
		}
	}
}

// assignment describes the test as if it were a run, so that the test gets the same kind of container as a run.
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

// readResults reads the last line of the log.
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

// RemoveLeftover removes the container of an earlier daemon's test, and returns all other containers of the list.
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

// remove ends and deletes the container. A missing container is no error.
func (v *Checker) remove(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	defer func() { v.stuck.Store(err != nil) }()
	if _, err := v.cfg.Runtime.Inspect(ctx, ContainerID); errors.Is(err, runtime.ErrNotFound) {
		return nil
	}
	if err := errors.Join(v.cfg.Runtime.Kill(ctx, ContainerID), v.cfg.Runtime.Delete(ctx, ContainerID)); err != nil {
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
