package agent

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"berth/agent/gc"
	"berth/model"
	"berth/runtime"
)

// daemonLife is one start of the daemon and an event during it.
type daemonLife struct {
	crashAt string        // crash point; "": a normal stop
	event   string        // "stop" or "exit" of the run, or "nothing"
	after   time.Duration // time of the event
	lasts   time.Duration
}

// After any sequence of crashes, stops and exits, each run was started at most
// once, no invariant is violated, and the host has exactly the wanted containers.
func TestManyCrashes(t *testing.T) {
	points := slices.Concat([]string{""}, CrashPoints(), limitedRunCrashPoints)
	rapid.Check(t, func(rt *rapid.T) {
		lives := rapid.SliceOfN(rapid.Custom(func(rt *rapid.T) daemonLife {
			return daemonLife{
				crashAt: rapid.SampledFrom(points).Draw(rt, "crash at"),
				event:   rapid.SampledFrom([]string{"nothing", "nothing", "stop", "exit"}).Draw(rt, "event"),
				after:   rapid.SampledFrom([]time.Duration{0, time.Millisecond, time.Second, 20 * time.Second}).Draw(rt, "after"),
				lasts:   rapid.SampledFrom([]time.Duration{0, time.Millisecond, time.Second, time.Minute}).Draw(rt, "lasts"),
			}
		}), 1, 8).Draw(rt, "lives")
		var problems []string
		inSynctest(t, func(t *testing.T, h *host) { problems = h.runLives(t, lives) })
		if len(problems) > 0 {
			rt.Fatalf("%s", strings.Join(problems, "\n"))
		}
	})
}

// runLives starts the daemons in order, and then a daemon without a crash. The
// result is a list of all remaining problems.
func (h *host) runLives(t *testing.T, lives []daemonLife) (problems []string) {
	c, n := h.cluster, 0
	c.setGrants(true)
	next := func() { // the next run, after the end of the current one
		if n > 0 {
			if r := c.runState(fmt.Sprintf("run-%d", n)); !r.Phase.IsTerminal() {
				return
			}
		}
		n++
		run := fmt.Sprintf("run-%d", n)
		h.networks.Serve(run, 8888, answerStatus(200))
		made := c.volumeMade()
		c.place(run, all(withEverything, command("ignore-term"), func(a *model.Assignment) {
			a.Instance = "instance-1"
			a.Volume.OnDisk = made
			if n%2 == 0 {
				withLease(2 * time.Minute)(a)
			}
		}), uuid(n%2))
	}
	for _, l := range lives {
		next()
		d := h.startDaemon(l.crashAt)
		advance(l.after)
		h.injectEvent(fmt.Sprintf("run-%d", n), l.event)
		advance(l.lasts)
		d.stop(t)
		advance(3 * time.Second) // all go-aheads have expired
	}
	next()
	run := fmt.Sprintf("run-%d", n)
	d := h.startDaemon("")
	advance(3 * time.Minute)
	if r := c.runState(run); !r.Phase.IsTerminal() {
		if r.Phase != model.PhaseRunning || fmt.Sprint(h.containers()) != fmt.Sprint(map[string]runtime.State{run: runtime.StateRunning}) {
			problems = append(problems, fmt.Sprintf("%s is %s (%s: %s), containers %v", run, r.Phase, r.reason, r.message, h.containers()))
		}
		if left := strings.Join(h.leftovers(), ", "); left != "network "+run+", volume volume-1" {
			problems = append(problems, "there: "+left)
		}
		c.stop(run, "user_stop")
		advance(time.Minute)
	}
	if len(h.containers())+len(h.leftovers()) > 0 {
		problems = append(problems, fmt.Sprintf("left: %v, %v", h.containers(), h.leftovers()))
	}
	for i := range n {
		if r := c.runState(fmt.Sprintf("run-%d", i+1)); r.listed() || len(r.starts) > 1 {
			problems = append(problems, fmt.Sprintf("%s is %s, holds %v, was started %d times", r.Run, r.Phase, r.held, len(r.starts)))
		}
	}
	d.stop(t)
	if list, _ := h.volumes.List(t.Context()); len(list) > 1 || len(list) == 0 && c.volumeMade() {
		problems = append(problems, fmt.Sprintf("volumes: %v", list))
	}
	return append(problems, c.broken...)
}

func (h *host) injectEvent(run, event string) {
	switch event {
	case "stop":
		if r := h.cluster.runState(run); !r.Phase.IsTerminal() {
			h.cluster.stop(run, "user_stop")
		}
	case "exit":
		if h.containers()[run] == runtime.StateRunning {
			h.Exit(run, 3)
		}
	}
}

// volumeMade reports whether the cluster knows that the volume exists.
func (c *fakeCluster) volumeMade() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, v := range c.volumes {
		if v.OnDisk {
			return true
		}
	}
	return false
}

// limitedRunCrashPoints lists the crash points of runs with a time limit and of the deletion of results.
var limitedRunCrashPoints = []string{crashAfterDeadlineSet, crashAfterDeadlineSaved, crashBeforeExpiry, gc.CrashAfterLogs}
