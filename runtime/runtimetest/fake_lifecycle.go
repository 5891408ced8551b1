package runtimetest

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"berth/runtime"
	"berth/runtime/crilog"
)

// Create implements runtime.Runtime.
func (f *Fake) Create(ctx context.Context, spec runtime.Spec) (runtime.Created, error) {
	if err := f.enter(ctx, "Create"); err != nil {
		return runtime.Created{}, err
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	image, ok := f.images[spec.Image]
	switch {
	case spec.ID == "" || strings.ContainsAny(spec.ID, "/ "):
		return runtime.Created{}, fmt.Errorf("container ID %q: %w", spec.ID, runtime.ErrInvalid)
	case f.containers[spec.ID] != nil:
		return runtime.Created{}, fmt.Errorf("container %s: %w", spec.ID, runtime.ErrExists)
	case !ok:
		return runtime.Created{}, fmt.Errorf("image %s: %w", spec.Image, runtime.ErrNotFound)
	case spec.Digest != "" && spec.Digest != image.Digest:
		return runtime.Created{}, fmt.Errorf("image %s is %s: %w", spec.Image, image.Digest, runtime.ErrNotFound)
	}

	for _, device := range spec.Devices {
		if !f.devices[device] {
			return runtime.Created{}, fmt.Errorf("device %s: %w", device, runtime.ErrInvalid)
		}
	}

	f.nextPid++
	labels := maps.Clone(spec.Labels)
	if labels == nil {
		labels = map[string]string{}
	}

	c := &container{
		Container: runtime.Container{
			ID:         spec.ID,
			Image:      spec.Image,
			Labels:     labels,
			State:      runtime.StateCreated,
			Pid:        f.nextPid,
			CgroupPath: "/berth/" + spec.ID,
			StopSignal: int(unix.SIGTERM),
			Dir:        cmp.Or(spec.Dir, spec.HomeDir, "/"),
			CreatedAt:  time.Now().UTC(),
		},
		args:        spec.Args,
		log:         spec.LogPath,
		ended:       make(chan struct{}),
		imageDigest: image.Digest,
	}

	f.containers[spec.ID] = c
	return runtime.Created{CgroupPath: c.CgroupPath, Pid: c.Pid, StopSignal: c.StopSignal, Dir: c.Dir}, nil
}

// Start implements runtime.Runtime.
func (f *Fake) Start(ctx context.Context, id string) (runtime.Process, error) {
	if err := f.enter(ctx, "Start"); err != nil {
		return runtime.Process{}, err
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	c := f.containers[id]
	if c == nil {
		return runtime.Process{}, fmt.Errorf("container %s: %w", id, runtime.ErrNotFound)
	}
	if c.State != runtime.StateCreated {
		return runtime.Process{}, fmt.Errorf("container %s was already started", id)
	}

	c.State = runtime.StateRunning
	process := runtime.Process{Pid: c.Pid, StartedAt: time.Now().UTC()}
	c.StartedAt = process.StartedAt
	err := c.startCommand()
	return process, err
}

// startCommand starts the simulated command. Every command writes "ready" to the log, and "exit N" exits
// immediately.
func (c *container) startCommand() error {
	behavior, argument := c.subcommand()
	if behavior == "exit" {
		code, _ := strconv.Atoi(argument) // a missing or malformed code counts as 0
		c.finish(runtime.Exit{Known: true, Code: code})
	}

	if c.log == "" {
		return nil
	}
	earlier, _ := os.ReadFile(c.log) // the log may not exist yet
	log := crilog.Append(earlier, time.Now(), crilog.Stdout, []byte("ready\n"))
	return os.WriteFile(c.log, log, 0o640)
}

// subcommand returns the container's /bin/workload subcommand, such as "exit", and the subcommand's argument. Both are
// empty if the container runs another program.
func (c *container) subcommand() (name, argument string) {
	if len(c.args) < 2 || c.args[0] != workload {
		return "", ""
	}
	return c.args[1], strings.Join(c.args[2:], " ")
}

func (c *container) finish(exit runtime.Exit) {
	exit.At = time.Now().UTC()
	c.State = runtime.StateExited
	c.Pid = 0
	c.Exit = exit
	close(c.ended)
}

// Signal implements runtime.Runtime.
func (f *Fake) Signal(ctx context.Context, id string, signal int) error {
	if err := f.enter(ctx, "Signal"); err != nil {
		return err
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	c := f.containers[id]
	switch {
	case c == nil:
		return fmt.Errorf("container %s: %w", id, runtime.ErrNotFound)
	case c.State == runtime.StateExited:
		return fmt.Errorf("container %s: %w", id, runtime.ErrNotRunning)
	case c.State == runtime.StateCreated || c.stuck:
		return nil
	}

	// Simulate how each /bin/workload subcommand reacts. A process that a signal kills exits with 128 plus its number.
	behavior, _ := c.subcommand()
	switch unix.Signal(signal) {
	case unix.SIGKILL:
		c.finish(runtime.Exit{Known: true, Code: 128 + signal})
	case unix.SIGTERM, unix.SIGINT:
		switch behavior {
		case "ignore-term", "children":
			// These subcommands ignore the signal.
		case "count":
			c.finish(runtime.Exit{Known: true}) // a clean exit with code 0
		default:
			c.finish(runtime.Exit{Known: true, Code: 128 + signal})
		}
	}
	return nil
}

// Kill implements runtime.Runtime. If Stick has made the container impossible to kill, Kill blocks
// until ctx is done.
func (f *Fake) Kill(ctx context.Context, id string) error {
	if err := f.enter(ctx, "Kill"); err != nil {
		return err
	}

	f.mu.Lock()
	c := f.containers[id]
	if c == nil || c.State == runtime.StateExited {
		f.mu.Unlock()
		return nil
	}

	if !c.stuck {
		c.finish(runtime.Exit{Known: true, Code: exitKilled})
		f.mu.Unlock()
		return nil
	}
	f.mu.Unlock()

	<-ctx.Done()
	return fmt.Errorf("container %s is still running after SIGKILL: %w", id, context.Cause(ctx))
}

// Freeze implements runtime.Runtime. It holds back new commands, but those that have started keep running.
func (f *Fake) Freeze(ctx context.Context, id string, frozen bool) error {
	if err := f.enter(ctx, "Freeze"); err != nil {
		return err
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	c := f.containers[id]
	if c == nil {
		return nil
	}

	if frozen && c.thawed == nil {
		c.thawed = make(chan struct{})
	}
	if !frozen && c.thawed != nil {
		close(c.thawed)
		c.thawed = nil
	}
	return nil
}

// IsFrozen reports whether Freeze has stopped the processes of a container.
func (f *Fake) IsFrozen(id string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mustHave(id).thawed != nil
}

// Usage implements runtime.Runtime. A running container uses 64 MiB of memory, and half a core unless
// SetCores has changed that.
func (f *Fake) Usage(ctx context.Context, id string) (runtime.Usage, error) {
	if err := f.enter(ctx, "Usage"); err != nil {
		return runtime.Usage{}, err
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	c := f.containers[id]
	if c == nil || c.State != runtime.StateRunning {
		return runtime.Usage{}, nil
	}
	return runtime.Usage{CPU: c.usedCPU(), Memory: 64 << 20, Written: c.written}, nil
}

// AddWritten increases the number of bytes that Usage reports as written by a running container.
func (f *Fake) AddWritten(id string, bytes int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mustHave(id).written += bytes
}

// AwaitFileWrite implements runtime.Runtime. It waits for a call to WriteUserFile.
func (f *Fake) AwaitFileWrite(ctx context.Context, id string) error {
	written := make(chan struct{})
	f.fileWatchers.Store(id, written)
	defer f.fileWatchers.CompareAndDelete(id, written)

	select {
	case <-written:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// WriteUserFile makes a running container write a page to a file that isn't a log.
func (f *Fake) WriteUserFile(id string) {
	f.AddWritten(id, 4096)
	if written, watched := f.fileWatchers.LoadAndDelete(id); watched {
		close(written.(chan struct{}))
	}
}

// SetCores sets how many cores a running container uses from now on.
func (f *Fake) SetCores(id string, cores float64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	c := f.containers[id]
	c.load = cpuLoad{cores: cores, since: time.Now(), before: c.usedCPU()}
}

// SetPressure sets the result of ResourcePressure for a container.
func (f *Fake) SetPressure(id string, pressure runtime.ResourcePressure) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mustHave(id).pressure = pressure
}

// ResourcePressure implements runtime.Runtime.
func (f *Fake) ResourcePressure(_ context.Context, id string) (runtime.ResourcePressure, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if c := f.containers[id]; c != nil {
		return c.pressure, nil
	}
	return runtime.ResourcePressure{}, nil
}

// Wait implements runtime.Runtime.
func (f *Fake) Wait(ctx context.Context, id string) (runtime.Exit, error) {
	if err := f.enter(ctx, "Wait"); err != nil {
		return runtime.Exit{}, err
	}

	f.mu.Lock()
	c := f.containers[id]
	f.mu.Unlock()

	if c == nil {
		return runtime.Exit{}, fmt.Errorf("container %s: %w", id, runtime.ErrNotFound)
	}

	select {
	case <-c.ended:
	case <-ctx.Done():
		return runtime.Exit{}, ctx.Err()
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	return c.Exit, nil
}

// Delete implements runtime.Runtime.
func (f *Fake) Delete(ctx context.Context, id string) error {
	if err := f.enter(ctx, "Delete"); err != nil {
		return err
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	c := f.containers[id]
	if c == nil {
		return nil
	}

	switch c.State {
	case runtime.StateRunning:
		return fmt.Errorf("can't delete running container %s: %w", id, runtime.ErrInUse)
	case runtime.StateCreated:
		c.finish(runtime.Exit{Known: true, Code: exitKilled}) // unblocks pending Wait calls
	}

	if !c.StartedAt.IsZero() {
		f.lifetimes[id] = c.Exit.At.Sub(c.StartedAt)
	}

	delete(f.containers, id)
	return nil
}

// List implements runtime.Runtime.
func (f *Fake) List(ctx context.Context) ([]runtime.Container, error) {
	if err := f.enter(ctx, "List"); err != nil {
		return nil, err
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	list := make([]runtime.Container, 0, len(f.containers))
	for _, id := range slices.Sorted(maps.Keys(f.containers)) {
		list = append(list, f.containers[id].view())
	}
	return list, nil
}

// Inspect implements runtime.Runtime.
func (f *Fake) Inspect(ctx context.Context, id string) (runtime.Container, error) {
	if err := f.enter(ctx, "Inspect"); err != nil {
		return runtime.Container{}, err
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	c := f.containers[id]
	if c == nil {
		return runtime.Container{}, fmt.Errorf("container %s: %w", id, runtime.ErrNotFound)
	}
	return c.view(), nil
}

// view returns a copy of the container's state that the caller may modify.
func (c *container) view() runtime.Container {
	view := c.Container
	view.Labels = maps.Clone(view.Labels)
	return view
}
