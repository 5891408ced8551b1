package guard

import (
	"errors"
	"testing"
	"time"

	"berth/test/support/tier"

	"golang.org/x/sys/unix"
)

// A guard is killed after Set, and restarted before or after the deadline.
func TestGuardRestarted(t *testing.T) {
	tier.Gate(t)
	hierarchies(t)
	for name, gap := range map[string]time.Duration{"before the end": 0, "after the end": 400 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			g := newGuardProcess(t)
			w := start(t, deaf, "pids", "v2")
			go func() { _ = w.cmd.Wait() }()
			d := w.deadline(t, "r", 300*time.Millisecond)
			if err := g.Set(t.Context(), d); err != nil {
				t.Fatal(err)
			}
			g.end(unix.SIGKILL)
			eventually(t, "the gap is over", func() bool { return bootClock() >= d.Kill-300+gap.Milliseconds() })
			g.start()
			var e Entry
			eventually(t, "the run has ended", func() bool {
				e = entryOf(t, g.Client, "r")
				return e.Emptied != 0
			})
			if e.Killed < d.Kill {
				t.Errorf("due at %d, killed at %d", d.Kill, e.Killed)
			}
			if n := w.pids(t); n > 0 {
				t.Errorf("%d processes are left", n)
			}
		})
	}
}

// pauseBeforeDeadline returns a paused guard with the deadline of run "r". On a busy host, the deadline can pass before
// the pause; then the next guard gets a later deadline.
func pauseBeforeDeadline(t *testing.T) (*guardProcess, *workload, Deadline) {
	t.Helper()
	for until := 100 * time.Millisecond; ; until *= 2 {
		g := newGuardProcess(t)
		w := start(t, idle, "pids", "v2")
		go func() { _ = w.cmd.Wait() }()
		d := w.deadline(t, "r", until)
		if err := g.Set(t.Context(), d); err != nil {
			t.Fatal(err)
		}
		if g.pause(); bootClock() < d.Kill {
			return g, w, d
		}
		g.end(unix.SIGKILL)
	}
}

// A paused guard doesn't answer. After the pause, overdue actions are executed.
func TestGuardPaused(t *testing.T) {
	tier.Gate(t)
	hierarchies(t)
	g, w, d := pauseBeforeDeadline(t)
	if _, err := g.Status(t.Context()); !errors.Is(err, ErrUnavailable) {
		t.Errorf("a paused guard: %v", err)
	}
	eventually(t, "the end is over", func() bool { return bootClock() > d.Kill })
	if w.pids(t) == 0 {
		t.Fatal("it ended without a guard")
	}
	went := bootClock()
	g.signal(unix.SIGCONT)
	var e Entry
	eventually(t, "the run has ended", func() bool {
		e = entryOf(t, g.Client, "r")
		return e.Emptied != 0
	})
	if e.Killed < went {
		t.Errorf("the guard continued at %d, and killed at %d", went, e.Killed)
	}
}

// A call to a dead guard fails.
func TestGuardGone(t *testing.T) {
	tier.Gate(t)
	hierarchies(t)
	g := newGuardProcess(t)
	g.end(unix.SIGKILL)
	for socket, c := range map[string]*Client{"left over": g.Client, "absent": NewClient("/nowhere/guard.sock")} {
		if err := c.Clear(t.Context(), "r"); !errors.Is(err, ErrUnavailable) {
			t.Errorf("socket %s: %v", socket, err)
		}
	}
}

// The reported protection matches the state of the process.
func TestProtected(t *testing.T) {
	tier.Gate(t)
	hierarchies(t)
	g := newGuardProcess(t)
	s, err := g.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if s.Pid != g.cmd.Process.Pid || s.BootID == "" || s.Since == 0 || s.Entries != 0 {
		t.Errorf("%+v", s)
	}
	if !s.Locked || s.OOM == (len(s.Missing) > 0) {
		t.Errorf("%+v", s.Protection)
	}
	t.Logf("%+v", s.Protection)
}
