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
// A container runs until it's signaled or a test ends it, for example with Exit. Containers simulate the commands of
// the conformance suite's test image (see Host.Archive): "/bin/workload" with "exit N", "ignore-term", "children" or
// "count".
type Fake struct {
	// fileWatchers maps a container's ID to the channel that AwaitFileWrite is waiting on.
	fileWatchers sync.Map

	mu         sync.Mutex
	images     map[string]runtime.Image // keyed by reference
	remotes    map[string]remote        // images in the simulated registries, keyed by reference
	blobs      blobs                    // never deleted, even when their image is
	allowed    []string                 // registries to pull from, or empty to allow all
	disk       runtime.DiskUse
	shares     map[string]func() (runtime.ShareInfo, error)
	devices    map[string]bool
	containers map[string]*container
	lifetimes  map[string]time.Duration // how long each deleted container ran
	faults
	programs map[string]Program
	nextPid  int
}

var _ runtime.Runtime = (*Fake)(nil)

// exitKilled is the exit code of a process that was killed with SIGKILL.
const exitKilled = 128 + int(unix.SIGKILL)

type container struct {
	runtime.Container
	args     []string
	log      string        // the path of the log file, or empty if there is none
	stuck    bool          // whether the container is impossible to kill (see Stick)
	thawed   chan struct{} // nil unless the container is frozen; closed when the freeze ends
	pressure runtime.ResourcePressure
	load     cpuLoad
	written  int64         // the number of bytes that Usage reports as written
	ended    chan struct{} // closed when the container exits

	// imageDigest is the digest that the image's name pointed to when the container was created.
	imageDigest string
}

// cpuLoad is a container's simulated CPU load. The zero value means half a core since the container started.
type cpuLoad struct {
	cores  float64
	since  time.Time     // when cores was last changed
	before time.Duration // CPU time used before that change
}

func (c *container) usedCPU() time.Duration {
	if c.load.since.IsZero() {
		return time.Since(c.StartedAt)/2 + time.Millisecond
	}
	elapsed := time.Since(c.load.since)
	return c.load.before + time.Duration(c.load.cores*float64(elapsed))
}

// New returns a Fake that contains an empty image for each reference.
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

// Exit makes a running container exit with the given code. It panics if the container isn't
// running, because that's a bug in the test.
func (f *Fake) Exit(id string, code int) { f.end(id, runtime.Exit{Known: true, Code: code}) }

// OOMKill kills a running container as the kernel does when the container runs out of memory.
func (f *Fake) OOMKill(id string) {
	f.end(id, runtime.Exit{Known: true, Code: exitKilled, OOM: true})
}

// Vanish makes a running container exit with an unknown exit code.
func (f *Fake) Vanish(id string) { f.end(id, runtime.Exit{}) }

// VanishAll makes all containers exit with an unknown exit code, as a reboot does.
func (f *Fake) VanishAll() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.containers {
		if c.State != runtime.StateExited {
			c.finish(runtime.Exit{})
		}
	}
}

// Running returns the sorted IDs of the running containers. FailNext and Block don't affect it.
func (f *Fake) Running() []string {
	f.mu.Lock()
	defer f.mu.Unlock()

	ids := slices.Sorted(maps.Keys(f.containers))
	return slices.DeleteFunc(ids, func(id string) bool {
		return f.containers[id].State != runtime.StateRunning
	})
}

// Stick sets whether a container is impossible to kill, like a process that hangs in a driver.
func (f *Fake) Stick(id string, stuck bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mustHave(id).stuck = stuck
}

// ContainerOf returns the container that runs pid, and whether Stick has made it impossible to kill.
// It returns the zero Container if there is none. FailNext and Block don't affect it.
func (f *Fake) ContainerOf(pid int) (c runtime.Container, stuck bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.containers {
		if c.Pid == pid && pid != 0 {
			return c.view(), c.stuck
		}
	}
	return runtime.Container{}, false
}

// KillProcess kills the container that runs pid, unless it has already exited. FailNext and Block
// don't affect it.
func (f *Fake) KillProcess(pid int) { f.ExitProcess(pid, exitKilled) }

// ExitProcess is like KillProcess, but the container exits with the given code.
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
