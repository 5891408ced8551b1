package simrack

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"berth/cmd/berth/local"
	"berth/runtime"
	"berth/runtime/runtimetest"
	"berth/test/support/tier"
)

// Program is the command of a simulated container, and returns the exit code. ctx ends when the container has ended in
// another way.
type Program func(ctx context.Context, spec runtime.Spec) int

// Containers is the runtime of a host. The test fails when a container starts with a GPU of a running container.
type Containers struct {
	*runtimetest.Fake
	t        *testing.T
	programs map[string]Program
	sharing  string // see Config

	mu         sync.Mutex
	specs      map[string]runtime.Spec // by id
	started    []runtime.Spec
	checkStart func(runtime.Spec) error
}

func newContainers(t *testing.T, config Config) *Containers {
	c := &Containers{
		Fake:     runtimetest.New(Image),
		t:        t,
		programs: map[string]Program{"sleep": sleep},
		specs:    map[string]runtime.Spec{},
	}
	c.sharing = config.Sharing
	maps.Copy(c.programs, config.Programs)
	c.OnExec(runtime.HelperPath, c.runHelper)
	return c
}

// Create implements runtime.Runtime.
func (c *Containers) Create(ctx context.Context, spec runtime.Spec) (runtime.Created, error) {
	created, err := c.Fake.Create(ctx, spec)
	if err != nil {
		return created, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.specs[spec.ID] = spec
	return created, createMountSources(spec)
}

// FailStarts makes a container's start fail if check returns an error. Calls to check are serialized.
func (c *Containers) FailStarts(check func(runtime.Spec) error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.checkStart = check
}

func (c *Containers) startError(id string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.checkStart == nil {
		return nil
	}
	return c.checkStart(c.specs[id])
}

// Start implements runtime.Runtime.
func (c *Containers) Start(ctx context.Context, id string) (runtime.Process, error) {
	if err := c.startError(id); err != nil {
		return runtime.Process{}, err
	}

	process, err := c.Fake.Start(ctx, id)
	if err != nil {
		return process, err
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	spec := c.specs[id]
	c.started = append(c.started, spec)
	c.checkHolders(spec)
	if len(spec.Args) > 0 && c.programs[spec.Args[0]] != nil {
		go c.runProgram(spec, process.Pid)
	}
	return process, nil
}

func (c *Containers) checkHolders(spec runtime.Spec) {
	if c.sharing != "" {
		return
	}
	for _, other := range c.Running() {
		for _, uuid := range c.specs[other].Devices {
			if other != spec.ID && slices.Contains(spec.Devices, uuid) {
				tier.Invariant(c.t)
				c.t.Errorf("%s has two holders: %s and %s", uuid, other, spec.ID)
			}
		}
	}
}

func (c *Containers) runProgram(spec runtime.Spec, pid int) {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer cancel()
		_, _ = c.Wait(ctx, spec.ID) // fails if the container is deleted already
	}()
	c.ExitProcess(pid, c.programs[spec.Args[0]](ctx, spec))
}

// Started returns all containers that have ever started, in their order. The id of a run's container is the id of the run.
func (c *Containers) Started() []runtime.Spec {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.started)
}

func sleep(ctx context.Context, spec runtime.Spec) int {
	seconds, err := strconv.ParseFloat(spec.Args[len(spec.Args)-1], 64) // also "infinity"
	if err != nil {
		return 1
	}
	select {
	case <-time.After(time.Duration(min(seconds, 1e9) * float64(time.Second))):
	case <-ctx.Done():
	}
	return 0
}

// Getenv returns a variable of a container, or "".
func (c *Containers) Getenv(id, name string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return local.Env{Vars: c.specs[id].Env}.Get(name)
}
