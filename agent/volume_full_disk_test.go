package agent

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"berth/agent/hostcheck"
	"berth/model"
)

// A node whose disk gets full accepts no runs, and then freezes its containers until the disk has space
// again. A run that the cluster or the agent stops isn't frozen until the disk is exhausted. An agent that
// starts lets the containers continue that an earlier agent has frozen.
func TestFullDiskFreezesContainers(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		var free atomic.Int64
		free.Store(50 << 10)
		h.conf = func(c *Config) {
			c.DiskSpace = func() (hostcheck.DiskSpace, error) {
				return hostcheck.DiskSpace{Free: free.Load() << 20, Total: 100 << 30}, nil
			}
		}
		c := h.cluster
		d := h.startRun(t, nil)
		c.place("run-2", command("ignore-term"), uuid(1))
		c.setGrants(true)
		c.place("run-3", all(command("ignore-term"), withLease(time.Minute)))
		waitIdle()
		c.setGrants(false)
		check := func(mib int64, ready bool, frozen ...string) {
			t.Helper()
			free.Store(mib)
			advance(250 * time.Millisecond)
			advance(250 * time.Millisecond)
			if r := c.nodeReports().ready; r.Ready != ready || !ready && r.Reason != model.ReasonDiskFull {
				t.Errorf("with %d MiB free the node is %+v", mib, r)
			}
			for _, run := range []string{"run-1", "run-2", "run-3"} {
				if got, want := h.IsFrozen(run), strings.Contains(strings.Join(frozen, " "), run); got != want {
					t.Errorf("with %d MiB free, %s is frozen: %v", mib, run, got)
				}
			}
		}
		check(2048, true)
		check(1024, false)
		check(1023, false, "run-1", "run-2", "run-3")
		err := nodeRuns{d.Agent}.CheckRunning(t.Context(), "run-1")
		if model.CodeOf(err) != model.CodeUnavailable || !strings.Contains(err.Error(), "node alpha is out of disk space") {
			t.Errorf("CheckRunning of a frozen container: %v", err)
		}
		advance(40 * time.Second) // of 60, the last 30 are the grace
		c.checkPhase(t, "run-3", model.PhaseStopping, "lease_expired")
		check(1023, false, "run-1", "run-2")
		c.stop("run-2", "user_request")
		check(1023, false, "run-1")
		check(511, false, "run-1", "run-2", "run-3")
		check(1024, false, "run-1")
		d.stop(t)
		free.Store(50 << 10)
		d = h.startDaemon("")
		waitIdle()
		check(50<<10, true)
		d.stop(t)
	})
}
