package agent

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"berth/model"
	"berth/runtime"
)

// forgetfulRuntime doesn't know when a container started, like containerd if berthd dies during the call to Start.
type forgetfulRuntime struct{ runtime.Runtime }

func (r forgetfulRuntime) Inspect(ctx context.Context, id string) (runtime.Container, error) {
	c, err := r.Runtime.Inspect(ctx, id)
	c.StartedAt = time.Time{}
	return c, err
}

// crashWhileStarting places run-1, and returns once the daemon has crashed at the given point.
func (h *host) crashWhileStarting(point string, edit func(*model.Assignment)) {
	h.cluster.setGrants(true)
	first := h.startDaemon(point)
	waitIdle()
	h.cluster.place("run-1", edit, uuid(0))
	<-first.done
}

// A job is charged for exactly the time that it ran, wherever berthd dies during its start, and whether or not the job
// ends before berthd is back.
func TestCrashAtStartIsCharged(t *testing.T) {
	points := []string{crashAfterCreate, crashAfterDeadlineSaved, crashBeforeStart, crashAfterStart, crashAfterStartSaved}
	for _, point := range points {
		for _, endsUnseen := range []bool{false, true} {
			for _, forgetful := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s, ends unseen %v, start time lost %v", point, endsUnseen, forgetful), func(t *testing.T) {
					inSynctest(t, func(t *testing.T, h *host) {
						if forgetful {
							h.conf = func(c *Config) { c.Runtime = forgetfulRuntime{c.Runtime} }
						}
						h.crashWhileStarting(point, withLease(time.Hour))

						advance(5 * time.Minute)
						if endsUnseen {
							h.injectEvent("run-1", "exit")
						}
						advance(5 * time.Minute)
						d := h.startDaemon("")
						advance(time.Minute)
						h.injectEvent("run-1", "exit")
						advance(time.Second)

						h.cluster.checkPhase(t, "run-1", model.PhaseFailed, model.ReasonExited)
						h.cluster.checkLifetime(t, "run-1", h.Lifetime("run-1"))
						d.stop(t)
						h.cluster.check(t)
					})
				})
			}
		}
	}
}

// writeOutput makes it look as if run-1 had just written to its log. The kernel's clock isn't simulated.
func writeOutput(t *testing.T, h *host) {
	t.Helper()
	now := time.Now()
	if err := os.Chtimes(h.createdSpecs()[0].LogPath, now, now); err != nil {
		t.Fatal(err)
	}
}

// If the guard ends a job whose start nobody recorded, the job is charged and doesn't run a second time.
func TestUnrecordedStartEndsAtItsDeadline(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		h.conf = func(c *Config) { c.Runtime = forgetfulRuntime{c.Runtime} }
		h.crashWhileStarting(crashAfterStart, withLease(10*time.Minute))
		advance(time.Second)
		writeOutput(t, h)
		advance(time.Hour)

		d := h.startDaemon("")
		advance(time.Minute)
		h.cluster.checkPhase(t, "run-1", model.PhaseStopped, model.ReasonLeaseExpired)
		h.cluster.checkLifetime(t, "run-1", h.Lifetime("run-1"))
		d.stop(t)
		h.cluster.check(t)
	})
}

// If the node reboots while berthd is down, a run is charged up to its last output.
func TestRebootWithoutBerthdIsCharged(t *testing.T) {
	for _, point := range []string{crashAfterStart, crashAfterStartSaved} {
		t.Run(point, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				h.crashWhileStarting(point, nil)
				advance(20 * time.Minute)
				writeOutput(t, h)
				h.Vanish("run-1")
				advance(time.Hour)

				// The first berthd of the new boot can't reach the cluster. What it writes to the log doesn't count.
				c := h.cluster
				h.conf = func(c *Config) { c.BootID = "boot-2" }
				c.configure(func() { c.deaf = true })
				d := h.startDaemon("")
				waitIdle()
				writeOutput(t, h)
				d.stop(t)

				c.applyEntry(func() { c.deaf = false })
				d = h.startDaemon("")
				advance(time.Minute)
				d.stop(t)
				if len(c.lifetimes) == 0 || milliseconds(c.lifetimes[0].LivedMS) != 20*time.Minute {
					t.Errorf("the cluster was told %+v, want 20m", c.lifetimes)
				}
			})
		})
	}
}
