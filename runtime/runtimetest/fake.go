// Package runtimetest provides an in-memory runtime for tests, and the conformance suites that every runtime must pass.
package runtimetest

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"berth/gpu"
	"berth/runtime"
)

// Fake implements runtime.Runtime with simulated containers. A test that restarts a daemon
// passes the same Fake to the new daemon, because containers survive a restart. All methods may
// be called concurrently.
//
// A container runs until a signal arrives. The containers know the commands of the suite's test
// image (see Host.Archive): "/bin/workload" with "exit N", "ignore-term", "children" or
// "count".
type Fake struct {
	mu         sync.Mutex
	images     map[string]runtime.Image
	remotes    map[string]remote
	blobs      blobs    // of all images that the Fake has ever had
	allowed    []string // allowed registries; empty: all
	disk       runtime.DiskUse
	shares     map[string]func() (runtime.ShareInfo, error)
	devices    map[string]bool
	containers map[string]*container
	lifetimes  map[string]time.Duration // lifetimes of deleted containers
	faults
	programs map[string]Program
	nextPid  int
}

var _ runtime.Runtime = (*Fake)(nil)

type container struct {
	runtime.Container
	args     []string
	log      string
	stuck    bool
	frozen   bool
	pressure runtime.ResourcePressure
	load     cpuLoad
	written  int64         // bytes
	ended    chan struct{} // closed when the container has ended

	imageDigest string // of the image that had the name at the time of Create
}

// cpuLoad is the use of cores by a container from a time on. The zero value is half a core from the start on.
type cpuLoad struct {
	cores  float64
	since  time.Time
	before time.Duration // processor time until since
}

func (c *container) usedCPU() time.Duration {
	if c.load.since.IsZero() {
		return time.Since(c.StartedAt)/2 + time.Millisecond
	}
	return c.load.before + time.Duration(c.load.cores*float64(time.Since(c.load.since)))
}

// New returns a Fake that has images with the given references.
func New(references ...string) *Fake {
	f := &Fake{
		images:     map[string]runtime.Image{},
		remotes:    map[string]remote{},
		blobs:      blobs{},
		disk:       runtime.DiskUse{Used: 10 << 30, Total: 100 << 30},
		devices:    map[string]bool{},
		containers: map[string]*container{},
		lifetimes:  map[string]time.Duration{},
		programs:   map[string]Program{},
		nextPid:    1000,
	}

	for _, reference := range references {
		f.AddImage(reference)
	}
	return f
}

// AddImage stores an empty image.
func (f *Fake) AddImage(reference string) runtime.Image {
	f.mu.Lock()
	defer f.mu.Unlock()
	image := runtime.Image{Reference: reference, Digest: digestOf([]byte(reference)), Size: 1}
	f.images[reference] = image
	return image
}

// Exit ends a running container with an exit code. Exit panics if the container isn't running,
// because the test is then wrong.
func (f *Fake) Exit(id string, code int) { f.end(id, runtime.Exit{Known: true, Code: code}) }

// OOMKill ends a running container as the kernel does when the container is out of memory.
func (f *Fake) OOMKill(id string) {
	f.end(id, runtime.Exit{Known: true, Code: 128 + int(unix.SIGKILL), OOM: true})
}

// Vanish ends a running container with an unknown exit code.
func (f *Fake) Vanish(id string) { f.end(id, runtime.Exit{}) }

// VanishAll ends all containers with an unknown exit code, as a reboot does.
func (f *Fake) VanishAll() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.containers {
		if c.State != runtime.StateExited {
			c.finish(runtime.Exit{})
		}
	}
}

// Running returns the sorted ids of the running containers. FailNext and Block have no effect on Running.
func (f *Fake) Running() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(f.containers)), func(id string) bool { return f.containers[id].State != runtime.StateRunning })
}

// Stick sets whether a container is impossible to kill, like a process that hangs in a driver.
func (f *Fake) Stick(id string, stuck bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mustHave(id).stuck = stuck
}

// OfProcess returns the container of a process and whether the container is impossible to kill.
// Without such a container, OfProcess returns an empty Container. FailNext and Block have no
// effect on OfProcess.
func (f *Fake) OfProcess(pid int) (c runtime.Container, stuck bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.containers {
		if c.Pid == pid && pid != 0 {
			return c.view(), c.stuck
		}
	}
	return runtime.Container{}, false
}

// KillProcess ends the container of a process, unless the container has already ended. FailNext
// and Block have no effect on KillProcess.
func (f *Fake) KillProcess(pid int) { f.ExitProcess(pid, 128+int(unix.SIGKILL)) }

// ExitProcess is KillProcess with another exit code.
func (f *Fake) ExitProcess(pid, code int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.containers {
		if c.Pid == pid && c.State != runtime.StateExited {
			c.finish(runtime.Exit{Known: true, Code: code})
		}
	}
}

// Lifetime returns how long the process of a deleted container ran, or 0 if the process never
// started.
func (f *Fake) Lifetime(id string) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.lifetimes[id]
}

// Args returns the command of a container.
func (f *Fake) Args(id string) []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.mustHave(id).args)
}

func (f *Fake) end(id string, exit runtime.Exit) {
	f.mu.Lock()
	defer f.mu.Unlock()
	c := f.mustHave(id)
	if c.State != runtime.StateRunning {
		panic(fmt.Sprintf("runtimetest: container %s isn't running, it is %s", id, c.State))
	}
	c.finish(exit)
}

func (f *Fake) mustHave(id string) *container {
	c := f.containers[id]
	if c == nil {
		panic("runtimetest: no container " + id)
	}
	return c
}

// Info implements runtime.Runtime.
func (f *Fake) Info(ctx context.Context) (runtime.Info, error) {
	if err := f.enter(ctx, "Info"); err != nil {
		return runtime.Info{}, err
	}
	return runtime.Info{Name: "fake", Version: "1", Address: "memory"}, nil
}

// Close implements runtime.Runtime. The Fake can still be used after Close.
func (f *Fake) Close() error { return nil }

// SetDevices implements runtime.Runtime.
func (f *Fake) SetDevices(ctx context.Context, devices []gpu.ContainerDevice) error {
	if err := f.enter(ctx, "SetDevices"); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	clear(f.devices)
	for _, device := range devices {
		f.devices[device.Name] = true
	}
	return nil
}
