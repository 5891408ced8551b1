package agent

import (
	"slices"
	"testing"
	"time"

	"berth/gpu"
	"berth/model"
)

// After a restore the agent starts again: the run in the snapshot continues with
// its process, all other containers are quarantined, and everything is reported
// again.
func TestARestoredCluster(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		d := h.startRun(t, nil)
		c.place("unknown", nil, uuid(1))
		c.place("again", nil)
		waitIdle()
		pids := map[string]int{}
		for _, run := range []string{"run-1", "unknown", "again"} {
			pids[run] = h.pid(t, run)
		}
		unknown := c.runs["unknown"]
		c.applyEntry(func() {
			c.latest = nodeState{}
			c.health = []model.DeviceHealth{{Device: uuid(0), Health: gpu.Unhealthy, Reason: "xid_79"}} // the state of the snapshot
			delete(c.runs, "unknown")
			c.at.Incarnation++
			c.runs["run-1"].Phase = model.PhaseStarting // the state of the snapshot
			c.runs["again"].Phase, c.runs["again"].Epoch, c.runs["again"].modified = model.PhaseAssigned, c.at, c.at.Index
		})
		advance(time.Minute)
		if r := c.runState("run-1"); r.Phase != model.PhaseRunning {
			t.Errorf("the run that the snapshot has starting is %s", r.Phase)
		}
		if r := c.runState("again"); r.Phase != model.PhaseFailed || r.end.Reason != reasonDisplaced {
			t.Errorf("the run whose container is from before is %s (%s)", r.Phase, r.end.Reason)
		}
		for run, pid := range pids {
			if now := h.pid(t, run); now != pid {
				t.Errorf("the process of %s was %d and is %d", run, pid, now)
			}
		}
		said := c.nodeReports()
		if said.facts == nil || said.devices == nil || said.ready == nil || !said.ready.Ready || len(said.images) == 0 {
			t.Errorf("the node's state wasn't told again: %+v", said)
		}
		var orphans []string
		for _, o := range said.orphans {
			orphans = append(orphans, o.Container+" "+o.Reason)
		}
		if want := []string{"again earlier_incarnation", "unknown earlier_incarnation"}; !slices.Equal(orphans, want) {
			t.Errorf("in quarantine: %q, want %q", orphans, want)
		}
		if _, health := c.volumeAndHealthReports(); len(health) != 2 || health[1].Health != gpu.Healthy {
			t.Errorf("health of the devices: %+v", health)
		}
		if s := d.Stats(); s.Starts != 3 || s.Kills != 0 || s.Reaped != 0 || s.Adoptions != 1 {
			t.Errorf("stats: %+v", s)
		}
		if o := said.orphans[1]; o.Started.BootID != "boot-1" || o.Started.BoottimeMS == 0 || o.Milli != 1000 || !slices.Equal(o.Devices, []string{uuid(1)}) {
			t.Errorf("what is told of the unknown one: %+v", o)
		}
		c.applyEntry(func() { // adopted with the epoch of its container
			unknown.Phase, unknown.modified = model.PhaseAssigned, c.at.Index
			c.runs["unknown"] = unknown
		})
		advance(time.Second)
		if r := c.runState("unknown"); r.Phase != model.PhaseRunning || h.pid(t, "unknown") != pids["unknown"] || len(c.nodeReports().orphans) != 1 {
			t.Errorf("the adopted run is %s (%s), in quarantine are %+v", r.Phase, r.reason, c.nodeReports().orphans)
		}
		c.place("next", nil, uuid(0)) // held again in the checkpoint
		advance(time.Second)
		if r := c.runState("next"); r.reason != reasonDeviceBusy {
			t.Errorf("a run on a held device: %s (%s)", r.Phase, r.reason)
		}
		d.stop(t)
		c.check(t)
	})
}

func (h *host) pid(t *testing.T, run string) int {
	t.Helper()
	is, err := h.Inspect(t.Context(), run)
	if err != nil || is.Pid == 0 {
		t.Fatalf("the container of %s: %+v, %v", run, is, err)
	}
	return is.Pid
}

// After a restore, the end of a lease may be in the past. The run continues until
// the deadline of its guard, or without a deadline.
func TestARestoredLeaseEndsNothing(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		lease := func(a *model.Assignment) {
			a.Lease = &model.Lease{IsDeadline: true, GrantNumber: 1, GrantedMS: 600_000}
		}
		c.configure(func() { c.grants = true })
		d := h.startRun(t, lease)
		waitIdle()
		pid, end := h.pid(t, "run-1"), h.guardedEnd("run-1").Kill
		if end == 0 {
			t.Fatal("the guard holds no end")
		}
		c.applyEntry(func() {
			c.at.Incarnation++
			c.runs["run-1"].Lease = &model.Lease{IsDeadline: true, GrantNumber: 1, GrantedMS: 600_000} // not granted in this boot, like in the state
		})
		advance(20 * time.Minute)
		if now := h.pid(t, "run-1"); now != pid || h.guardedEnd("run-1").Kill <= end {
			t.Errorf("process %d after %d, the guard's end %d after %d", now, pid, h.guardedEnd("run-1").Kill, end)
		}
		d.stop(t)
		c.check(t)
	})
}
