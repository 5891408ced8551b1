package agent

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/gpu"
	"berth/internal/message"
	"berth/model"
)

// asRank makes a run rank 0 of a gang whose containers aren't all created yet. Rank 1 is on another node.
func asRank(a *model.Assignment) {
	a.GangWait, a.Gang = model.GangAwaitsContainers, &model.AssignedGang{Ranks: []model.AssignedRank{
		{Name: "train-0", Node: "alpha", Address: "10.0.0.1", VNI: 7, MTU: 9000},
		{Name: "train-1", Node: "beta", Address: "10.0.0.2", VNI: 8, MTU: 4000}}}
}

func (c *fakeCluster) setGangWait(run string, wait model.GangWait) {
	c.edit(run, func(r *clusterRun) { r.GangWait = wait })
	advance(time.Second)
}

func (c *fakeCluster) wantWaiting(t *testing.T, run, reason string) {
	t.Helper()
	if r := c.runState(run); r.Phase != model.PhasePulling || r.reason != reason || len(r.starts) > 0 || !c.hasContainer(run) {
		t.Fatalf("%s is %s (%s: %s) after %d starts; want a created container, and the reason %s", run, r.Phase, r.reason, r.message, len(r.starts), reason)
	}
}

// A rank waits with a created container, also over a restart of berthd. The wait is no part of its max duration.
func TestRankWaitsForItsGang(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c, d := h.cluster, h.startDaemon("")
		c.configure(func() { c.grants = true })
		c.place("run-1", func(a *model.Assignment) {
			asRank(a)
			a.Spec.MaxDuration, a.Lease = 120, &model.Lease{GrantedMS: 60_000, IsDeadline: true}
		}, uuid(0))
		advance(10 * time.Minute)
		c.wantWaiting(t, "run-1", model.ReasonWaitingForGang)
		if spec, _ := h.networks.Attached("run-1"); spec.Gang == nil || fmt.Sprint(spec.Gang.Ranks) != "[{train-0 10.0.0.1 7} {train-1 10.0.0.2 8}]" {
			t.Errorf("the network has the gang %+v", spec.Gang)
		}
		c.setGangWait("run-1", model.GangAwaitsPings)
		c.wantWaiting(t, "run-1", model.ReasonGangConnected)
		d.stop(t)
		d = h.startDaemon("")
		advance(time.Minute)
		c.wantWaiting(t, "run-1", model.ReasonGangConnected)

		c.setGangWait("run-1", "")
		if got := c.phases("run-1"); got != "pulling, starting, running" || len(h.createdSpecs()) != 1 {
			t.Fatalf("a second after the end of the wait: %s, %d containers", got, len(h.createdSpecs()))
		}
		advance(5 * time.Minute)
		if end := c.runState("run-1").end; end.Reason != model.ReasonMaxDuration || end.LivedMS < 60_000 || end.LivedMS > 121_000 {
			t.Errorf("the end: %+v", end)
		}
		d.stop(t)
		c.check(t)
	})
}

// A waiting rank holds no start slot, and doesn't need one to start its process.
func TestRanksAndStartSlots(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c, d := h.cluster, h.startDaemon("")
		advance(time.Second)
		runs := make([]string, d.startLimiter.maxStarts+1)
		for i := range runs {
			runs[i] = fmt.Sprint("run-", i)
			c.place(runs[i], asRank)
		}
		advance(time.Second)
		for _, run := range runs {
			c.wantWaiting(t, run, model.ReasonWaitingForGang)
			d.startLimiter.tryAcquire(&runner{}, "", h.boottime()) // a slow start of another run
		}
		c.setGangWait(runs[0], "")
		if r := c.runState(runs[0]); r.Phase != model.PhaseRunning {
			t.Errorf("the member is %s while other runs hold all start slots", r.Phase)
		}
		d.stop(t)
		c.check(t)
	})
}

// A rank that can't start goes back to the queue, and its container is deleted.
func TestWaitingRankGivesUp(t *testing.T) {
	for name, test := range map[string]struct {
		change          func(h *host)
		reason, message string
		ranks           []int
		droppedMTU      int
	}{
		"no answer": {func(h *host) {
			h.networks.SetUnreachable(1)
			h.cluster.setGangWait("run-1", model.GangAwaitsPings)
		}, model.ReasonGangUnreachable,
			"train-0 can't reach train-1: no response from node beta (10.0.0.2) on UDP port 7182 when pinged from node alpha (10.0.0.1)", []int{1}, 0},
		"no answer to full-size packets": {func(h *host) {
			h.networks.SetPathMTU(1500)
			h.cluster.setGangWait("run-1", model.GangAwaitsPings)
		}, model.ReasonGangUnreachable,
			"full-size packets (MTU 4000) are dropped between node alpha (10.0.0.1) and node beta (10.0.0.2)", []int{1}, 4000},
		"no CUDA any more": {func(h *host) {
			inventory, _ := h.gpus.Inventory(h.t.Context())
			inventory.Faults = map[string]gpu.Fault{uuid(0): {Reason: "cuda_unavailable", Text: message.New("/dev/nvidia-uvm is missing")}}
			h.gpus.Set(inventory)
		}, model.ReasonGPUNotReady, "/dev/nvidia-uvm is missing", nil, 0},
		"stopped": {func(h *host) { h.cluster.stop("run-1", model.ReasonGangRankEnded) }, model.ReasonGangRankEnded, "", nil, 0},
	} {
		t.Run(name, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				h.conf = func(c *Config) { c.GangPort = 7182 }
				c, d := h.cluster, h.startDaemon("")
				c.place("run-1", asRank, uuid(0))
				advance(time.Minute)
				test.change(h)
				advance(time.Minute)
				r := c.runState("run-1")
				if r.Phase != model.PhaseStopped || r.reason != test.reason ||
					!strings.Contains(r.message, test.message) || !slices.Equal(r.end.UnreachableRanks, test.ranks) ||
					r.end.DroppedMTU != test.droppedMTU ||
					len(r.starts) > 0 || r.end.ExitCode != nil || r.end.LivedMS != 0 || c.hasContainer("run-1") {
					t.Errorf("the end after %d starts: %+v", len(r.starts), r.end)
				}
				d.stop(t)
				c.check(t)
			})
		})
	}
}

// The leader, and not the rank's node, decides what the wait for another rank costs.
func TestRankDoesntCountTheWaitForAnother(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c, d := h.cluster, h.startDaemon("")
		defer d.stop(t)
		c.place("run-1", asRank, uuid(0))
		for _, wait := range []model.GangWait{model.GangAwaitsVolumes, model.GangAwaitsContainers} {
			c.setGangWait("run-1", wait)
			advance(3 * time.Minute)
			if last, _ := c.lastHeartbeat("run-1"); last.Unused.StartupMS != 0 {
				t.Errorf("the wait for %s costs %+v", wait, last.Unused)
			}
		}
	})
}
