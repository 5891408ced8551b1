// Package gputest provides a fake gpu.Driver and a conformance suite for all implementations.
package gputest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"berth/gpu"
	"berth/gpu/nvml/faults"
)

// Fake is a gpu.Driver whose results are set by the test. Its reads are Inventory, Samples, Processes and UsedMemory,
// which Fail and Hang can disrupt. It's safe for concurrent use.
type Fake struct {
	mu        sync.Mutex
	inventory gpu.Inventory
	samples   []gpu.Sample
	processes []gpu.Process
	err       error // set by Fail
	status    gpu.DriverStatus
	retries   int                     // number of RetryFailed calls
	watchers  map[chan gpu.Event]bool // one channel per active Events call
	hangs     bool                    // set by Hang
	openers   []int                   // PIDs that FindOpeners returns
	reset     func(context.Context, []gpu.Info) error
}

// New returns a Fake with count devices of the given model, and no links. If count is 0, it acts like a host without a
// driver.
func New(model string, count int) *Fake {
	f := &Fake{inventory: gpu.Inventory{
		Source:        "nvml",
		DriverVersion: "550.54.15",
		CUDAVersion:   "12.4",
		Devices:       []gpu.Info{},
	}}

	if count == 0 {
		f.inventory = gpu.Inventory{Source: "none", Message: "NVIDIA driver isn't loaded", Devices: []gpu.Info{}}
	}

	for i := range count {
		f.inventory.Devices = append(f.inventory.Devices, gpu.Info{
			UUID:      fmt.Sprintf("GPU-00000000-0000-0000-0000-%012d", i),
			Index:     i,
			Minor:     int64(i),
			Model:     model,
			Type:      gpu.TypeName(model),
			Vendor:    "NVIDIA",
			MemoryMiB: 40960,
			NUMANode:  -1,
		})
	}
	return f
}

// Set replaces the inventory, and clears any error set by Fail.
func (f *Fake) Set(inventory gpu.Inventory) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.inventory = inventory
	f.err = nil
}

// ReloadDriver simulates a driver reload by setting DriverLoadID in the status.
func (f *Fake) ReloadDriver(loadID string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.status.DriverLoadID = loadID
}

// SetSamples replaces the samples of all devices.
func (f *Fake) SetSamples(samples ...gpu.Sample) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.samples = samples
}

// SetProcesses replaces the processes of all devices.
func (f *Fake) SetProcesses(processes ...gpu.Process) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.processes = processes
}

// LostFault returns the fault of a GPU that the driver has lost.
func LostFault(index int) gpu.Fault { return faults.Lost(index, "GPU is lost") }

// Emit fills in the event's fault or notice, as the NVIDIA implementation of gpu.Driver would, and sends the event to
// every active Events call. It returns the number of those calls.
func (f *Fake) Emit(e gpu.Event) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	faults.JudgeEvent(&e, f.inventory.GPUIndex(e.UUID))
	for w := range f.watchers {
		w <- e
	}
	return len(f.watchers)
}

// Fail makes all reads return err until the next call to Set or Fail(nil).
func (f *Fake) Fail(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.err = err
}

// Hang makes all reads block until their context is done. If hangs is false, later reads work again.
func (f *Fake) Hang(hangs bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.hangs = hangs
}

// lock acquires f.mu at the start of a read. If the fake is set to hang, it first waits for ctx to be done.
func (f *Fake) lock(ctx context.Context) {
	f.mu.Lock()
	if f.hangs {
		f.mu.Unlock()
		<-ctx.Done()
		f.mu.Lock()
	}
}

// checkCall returns the error that a read should fail with, if any, and updates the status. f.mu must be held.
func (f *Fake) checkCall(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if f.err != nil {
		f.status.Unresponsive = errors.Is(f.err, gpu.ErrUnresponsive)
		f.status.Message = f.err.Error()
		return f.err
	}

	f.status.Unresponsive = false
	f.status.Message = ""
	if f.inventory.Source != "none" {
		f.status.LastSuccess = time.Now()
	}
	return nil
}

// Inventory returns a copy of the inventory, or the error set by Fail.
func (f *Fake) Inventory(ctx context.Context) (gpu.Inventory, error) {
	f.lock(ctx)
	defer f.mu.Unlock()

	if err := f.checkCall(ctx); err != nil {
		return gpu.Inventory{}, err
	}

	inventory := f.inventory
	inventory.Devices = slices.Clone(inventory.Devices)
	inventory.Links = slices.Clone(inventory.Links)
	return inventory, nil
}

// Samples returns a copy of the samples, with the faults and notices that their values indicate, or the error set by
// Fail.
func (f *Fake) Samples(ctx context.Context) ([]gpu.Sample, error) {
	f.lock(ctx)
	defer f.mu.Unlock()

	if err := f.checkCall(ctx); err != nil {
		return nil, err
	}

	samples := slices.Clone(f.samples)
	for i := range samples {
		sample := &samples[i]
		sample.Values = maps.Clone(sample.Values)
		faults.JudgeSample(sample, f.inventory.GPUIndex(sample.UUID))
	}
	return samples, nil
}

// Processes returns a copy of the processes, or the error set by Fail.
func (f *Fake) Processes(ctx context.Context) ([]gpu.Process, error) {
	f.lock(ctx)
	defer f.mu.Unlock()

	if err := f.checkCall(ctx); err != nil {
		return nil, err
	}
	return slices.Clone(f.processes), nil
}

// UsedMemory returns the gpu.MemoryUsed value of each sample that has one.
func (f *Fake) UsedMemory(ctx context.Context) ([]gpu.MemoryUse, error) {
	samples, err := f.Samples(ctx)
	if err != nil {
		return nil, err
	}

	var uses []gpu.MemoryUse
	for _, sample := range samples {
		if used, ok := sample.Values[gpu.MemoryUsed]; ok {
			uses = append(uses, gpu.MemoryUse{UUID: sample.UUID, UsedMiB: int64(used) >> 20})
		}
	}
	return uses, nil
}

// eventBuffer is the number of unhandled events at which Emit blocks.
const eventBuffer = 100

// Events passes emitted events to handle until ctx is done.
func (f *Fake) Events(ctx context.Context, handle func(gpu.Event)) error {
	events := make(chan gpu.Event, eventBuffer)

	f.mu.Lock()
	if f.watchers == nil {
		f.watchers = map[chan gpu.Event]bool{}
	}
	f.watchers[events] = true
	f.mu.Unlock()

	defer func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.watchers, events)
	}()

	for {
		select {
		case e := <-events:
			handle(e)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// ContainerDevice returns a device whose only device node is /dev/null.
func (f *Fake) ContainerDevice(info gpu.Info) gpu.ContainerDevice {
	return gpu.ContainerDevice{Name: info.UUID, Nodes: []gpu.DeviceNode{{Path: "/dev/null", Major: 1, Minor: 3}}}
}

// RetryFailed only increments the count that Retries returns.
func (f *Fake) RetryFailed() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.retries++
}

// UnansweredFor returns 0.
func (f *Fake) UnansweredFor(string) time.Duration { return 0 }

// Retries returns how many times RetryFailed has been called.
func (f *Fake) Retries() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.retries
}

// Status returns the outcome of the last call.
func (f *Fake) Status() gpu.DriverStatus {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.status
}

// Close does nothing.
func (f *Fake) Close() error { return nil }
