package agent

import (
	"testing"
	"time"

	"berth/model"
	"berth/runtime"
)

func withGrace(grace time.Duration) func(*model.Assignment) {
	return func(a *model.Assignment) { a.Spec.StopGrace = int64(grace.Seconds()) }
}

func TestShutdownHonorsGracePeriods(t *testing.T) {
	const limit = 5 * time.Minute
	stubborn := command("ignore-term")
	for name, test := range map[string]struct {
		run    func(*model.Assignment)
		before func(h *host)
		want   time.Duration
	}{
		"exits at once":    {run: withGrace(3 * time.Minute)},
		"short":            {run: all(stubborn, withGrace(2*time.Second)), want: 2 * time.Second},
		"long":             {run: all(stubborn, withGrace(3*time.Minute)), want: 3 * time.Minute},
		"at the limit":     {run: all(stubborn, withGrace(limit)), want: limit},
		"beyond the limit": {run: all(stubborn, withGrace(limit+time.Second)), want: limit},
		"changed since the start": {run: stubborn, want: 4 * time.Minute, before: func(h *host) {
			h.cluster.edit("run-1", func(r *clusterRun) { r.Spec.StopGrace = 240 })
		}},
		"already stopping": {run: all(stubborn, withGrace(3*time.Minute)), want: 2 * time.Minute, before: func(h *host) {
			h.cluster.stop("run-1", "kill_switch")
			advance(time.Minute)
		}},
		// The guard would send its own SIGTERM after a minute.
		"lease runs out": {run: all(stubborn, withGrace(3*time.Minute), withLease(4*time.Minute)), want: 3 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				h.cluster.setGrants(true)
				d := h.startRun(t, test.run)
				if test.before != nil {
					test.before(h)
				}
				waitIdle()
				d.stop(t)

				began := time.Now()
				if err := d.StopForShutdown(t.Context(), limit); err != nil {
					t.Fatal(err)
				}

				if took := time.Since(began); took != test.want {
					t.Errorf("the shutdown waited for %s, want %s", took, test.want)
				}
				if c, err := h.Inspect(t.Context(), "run-1"); err != nil || c.State != runtime.StateExited {
					t.Errorf("the container is %s, %v", c.State, err)
				}
				if entry, _ := d.guardEntry(t.Context(), "run-1"); h.terms != 1 || entry != nil && entry.Termed != 0 {
					t.Errorf("want one SIGTERM, got %d from the agent, and the guard has %+v", h.terms, entry)
				}
				if got := h.notice("run-1").Stopping; got == nil || test.want > 0 && !got.KillAt.Equal(began.Add(test.want)) {
					t.Errorf("the notice is %+v", got)
				}
			})
		})
	}
}
