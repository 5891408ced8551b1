// Package guardtest provides a fake guard, which stops simulated containers at their deadlines.
package guardtest

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"berth/agent/guard"
	"berth/runtime/runtimetest"
)

// State is a Fake's simulated health.
type State int

// The states of a Fake.
const (
	Up          State = iota
	Unreachable       // doesn't respond, but still enforces its deadlines
	Dead              // does nothing, and never catches up on a missed deadline
)

// Fake is a guard for one host's simulated containers. It validates and replaces deadlines with the real guard's code.
// A real guard outlives berthd, so a test that restarts berthd should pass the same Fake to the new one. It's safe for
// concurrent use.
type Fake struct {
	containers *runtimetest.Fake
	bootID     string
	boottime   func() time.Duration

	mu      sync.Mutex
	entries map[string]*guard.Entry // keyed by run ID
	timers  map[string]*time.Timer  // keyed by run ID, or by "thaw " and the ID for ThawLater
	state   State
	terms   int // number of SIGTERMs sent
}

// New returns a Fake with no deadlines, for one boot of a host. boottime returns the time since that boot.
func New(containers *runtimetest.Fake, bootID string, boottime func() time.Duration) *Fake {
	return &Fake{
		containers: containers,
		bootID:     bootID,
		boottime:   boottime,
		entries:    map[string]*guard.Entry{},
		timers:     map[string]*time.Timer{},
	}
}

func (g *Fake) checkUp() error {
	if g.state != Up {
		return fmt.Errorf("guard: %w", guard.ErrUnavailable)
	}
	return nil
}

// Set implements agent.Guard.
func (g *Fake) Set(_ context.Context, d guard.Deadline) error { return g.store(d, false /* stop */) }

// Stop implements agent.Guard.
func (g *Fake) Stop(_ context.Context, d guard.Deadline) error { return g.store(d, true /* stop */) }

// store saves a deadline and schedules its next signal. If stop is true, the deadline may move earlier.
func (g *Fake) store(d guard.Deadline, stop bool) error {
	g.mu.Lock()
	defer g.mu.Unlock()

	if err := g.checkUp(); err != nil {
		return err
	}
	if err := d.Check(); err != nil {
		return err
	}
	if d.BootID != g.bootID {
		return guard.ErrOtherBoot
	}

	next := guard.Entry{Deadline: d}
	now := g.boottime().Milliseconds()
	if old := g.entries[d.Run]; old != nil {
		replaced, err := guard.ReplaceDeadline(old, &d, stop, now)
		if err != nil {
			return err
		}
		next = replaced
	}

	g.entries[d.Run] = &next
	g.schedule(d.Run, now)
	return nil
}

// schedule starts a timer for a run's next signal. The caller must hold g.mu.
func (g *Fake) schedule(run string, now int64) {
	e := g.entries[run]
	if t := g.timers[run]; t != nil {
		t.Stop()
	}

	due := e.Kill
	if e.Term != 0 && e.Termed == 0 {
		due = e.Term
	}
	wait := time.Duration(max(0, due-now)) * time.Millisecond
	g.timers[run] = time.AfterFunc(wait, func() { g.act(run) })
}

// act sends a run the signal that's due, if any.
func (g *Fake) act(run string) {
	g.mu.Lock()
	defer g.mu.Unlock()

	e := g.entries[run]
	now := g.boottime().Milliseconds()
	if e == nil || g.state == Dead {
		return
	}

	switch {
	case now >= e.Kill: // SIGKILL is due
		if e.Killed == 0 {
			e.Killed = now
		}

		id, stuck := g.containerOf(e)
		if stuck { // try again until the container can be killed
			g.timers[run] = time.AfterFunc(time.Second, func() { g.act(run) })
			return
		}

		if id != "" {
			g.containers.KillProcess(e.Pid)
		}
		e.Emptied = now
	case e.Term != 0 && e.Termed == 0 && now >= e.Term: // SIGTERM is due
		e.Termed = now
		if e.Notice != "" {
			// As in the real guard, the signal is sent even if the notice can't be written.
			_ = os.WriteFile(e.Notice, []byte(e.NoticeText), 0o644)
		}

		id, _ := g.containerOf(e)
		sameProcess := e.Started == 0 || e.Started == startOf(e.Pid)
		if id != "" && sameProcess {
			g.terms++
			signal := cmp.Or(e.Signal, int(unix.SIGTERM))
			_ = g.containers.Signal(context.Background(), id, signal) // the container may have just exited
		}
		g.schedule(run, now)
	}
}

// containerOf returns the container that an entry's process is in, and whether it's stuck and can't be killed. The ID
// is empty if the process has exited or isn't in the entry's cgroups.
func (g *Fake) containerOf(e *guard.Entry) (id string, stuck bool) {
	c, stuck := g.containers.ContainerOf(e.Pid)
	if !slices.Contains(e.Cgroups, cgroupOf(c.ID)) {
		return "", false
	}
	return c.ID, stuck
}

func cgroupOf(container string) string { return "/sys/fs/cgroup/berth/" + container }

// startOf returns a made-up start time for a simulated process.
func startOf(pid int) uint64 { return uint64(pid) }

// ThawLater implements agent.Guard.
func (g *Fake) ThawLater(_ context.Context, run string, cgroups []string) error {
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.state == Up && slices.Contains(cgroups, cgroupOf(run)) {
		key := "thaw " + run // distinct from the key of the run's deadline timer
		g.forget(key)
		g.timers[key] = time.AfterFunc(guard.ThawDelay, func() {
			// The container may be gone by now.
			_ = g.containers.Freeze(context.Background(), run, false /* freeze */)
		})
	}
	return g.checkUp()
}

// Clear implements agent.Guard.
func (g *Fake) Clear(_ context.Context, run string) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.checkUp(); err != nil {
		return err
	}
	g.forget(run)
	return nil
}

// forget drops the timer and entry stored under key. The caller must hold g.mu.
func (g *Fake) forget(key string) {
	if t := g.timers[key]; t != nil {
		t.Stop()
	}
	delete(g.entries, key)
	delete(g.timers, key)
}

// List implements agent.Guard.
func (g *Fake) List(context.Context) ([]guard.Entry, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	var entries []guard.Entry
	for _, e := range g.entries {
		entries = append(entries, *e)
	}
	return entries, g.checkUp()
}

// SetState makes the guard fail or recover.
func (g *Fake) SetState(s State) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.state = s
}

// Deadline returns a run's deadline, or the zero value if it has none. Unlike List, it works in every State.
func (g *Fake) Deadline(run string) guard.Deadline {
	g.mu.Lock()
	defer g.mu.Unlock()
	if e := g.entries[run]; e != nil {
		return e.Deadline
	}
	return guard.Deadline{}
}

// Terms returns how many times the guard has sent SIGTERM.
func (g *Fake) Terms() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.terms
}

// ForgetAll drops all deadlines and their timers.
func (g *Fake) ForgetAll() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for run := range g.entries {
		g.forget(run)
	}
}

// ProcessStart stands in for guard.ProcessStart.
func (g *Fake) ProcessStart(pid int) (uint64, error) {
	if c, _ := g.containers.ContainerOf(pid); c.ID == "" {
		return 0, fmt.Errorf("process %d not found", pid)
	}
	return startOf(pid), nil
}

// CgroupsOf stands in for guard.CgroupsOf.
func (g *Fake) CgroupsOf(pid int) ([]string, error) {
	c, _ := g.containers.ContainerOf(pid)
	if c.ID == "" {
		return nil, fmt.Errorf("process %d not found", pid)
	}
	return []string{cgroupOf(c.ID)}, nil
}
