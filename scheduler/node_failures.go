package scheduler

import (
	"fmt"
	"slices"
	"time"

	"berth/internal/words"
	"berth/scheduler/score"
	"berth/state"
	"berth/state/fit"
)

// This file steers runs away from nodes and GPUs where runs have failed. It looks at two kinds of failures: those of
// the earlier runs of the same instance (a notebook, job or service), and several failures in a row by any runs.

// avoidance says which nodes and GPUs a search skips because runs have failed there. A GPU or node on which every run
// fails immediately is always free, so it would otherwise attract most runs and all of their restarts.
type avoidance int

const (
	avoidNothing avoidance = iota
	// avoidGPUs skips two kinds of GPUs:
	//   - Those on which the instance's earlier runs have failed.
	//   - Those on which several runs in a row have failed, unless this run would be retried after a failure
	//     (Request.HasRetry). Such a run may use them, because retrying it elsewhere shows whether the GPU is at fault.
	avoidGPUs
	// avoidNodes is like avoidGPUs, but applies the same rules to whole nodes too.
	avoidNodes
)

// findBest returns the best node for a run and the indexes of its devices there. best is nil if the run fits nowhere.
// Nodes and GPUs where runs have failed are used only if the run fits nowhere else. But keeping the run's volume comes
// first: a worker node where runs have failed beats a node where the run would lose its volume.
func findBest(nodes []nodeState, scores *score.Scorer, d *demand) (best *nodeState, chosen []int) {
	// If the run can only keep its volume on a worker node, try the workers first.
	if d.request.volume.prefersWorker {
		onWorker := *d.request
		onWorker.volume = volumeInput{needsWorker: true}
		best, chosen = findBest(nodes, scores, newDemand(&onWorker))
		if best != nil {
			return best, chosen
		}
	}

	// Start with a search that ignores where runs have failed. "Unbroken" isn't about failures: findUnbroken prefers
	// places where no reservation will interrupt the run.
	best, chosen = findUnbroken(nodes, scores, d)
	if best == nil || !d.haveRunsFailed(best, chosen) {
		return best, chosen
	}

	// Runs have failed at the best place. Look for an alternative, first on another node and then on other GPUs.
	defer func() { d.avoids = avoidNothing }()
	for _, avoids := range []avoidance{avoidNodes, avoidGPUs} {
		d.avoids = avoids
		if n, devices := findUnbroken(nodes, scores, d); n != nil {
			return n, devices
		}
	}
	return best, chosen
}

// haveRunsFailed reports whether the run should prefer another place because runs have failed on node n or on one of
// the given devices.
func (d *demand) haveRunsFailed(n *nodeState, devices []int) bool {
	if d.haveRunsFailedOnNode(n) {
		return true
	}
	return slices.ContainsFunc(devices, func(i int) bool { return d.haveRunsFailedOnGPU(n, i) })
}

func (d *demand) haveRunsFailedOnNode(n *nodeState) bool {
	if n.info.RunsFail && !d.request.HasRetry {
		return true
	}
	return d.request.Failed != nil && slices.Contains(d.request.Failed.Nodes, n.info.ID)
}

func (d *demand) haveRunsFailedOnGPU(n *nodeState, i int) bool {
	if n.info.Devices[i].RunFailures.AreSuspicious() && !d.request.HasRetry {
		return true
	}
	return d.hasInstanceFailedOnGPU(n, i)
}

// hasInstanceFailedOnGPU reports whether one of the instance's earlier runs has failed on device i, or on a MIG slice
// of the same GPU.
func (d *demand) hasInstanceFailedOnGPU(n *nodeState, i int) bool {
	failed := d.request.Failed
	if failed == nil {
		return false
	}

	info := &n.info.Devices[i].Info
	if slices.Contains(failed.Devices, info.UUID) {
		return true
	}
	return info.Parent != "" && slices.Contains(failed.Devices, info.Parent)
}

// checkFailures reports node n as cordoned if the current search avoids it, so that the search skips it.
func (d *demand) checkFailures(n *nodeState) fit.Problems {
	if d.avoids == avoidNodes && d.haveRunsFailedOnNode(n) {
		return fit.NodeCordoned
	}
	return 0
}

// waitForOtherPlace returns a reason if a restarting run should wait even though it fits on the chosen devices of node
// n. The run waits only if both of these hold: its instance has just failed there, and it would fit on another node or
// GPU once other runs have finished.
func (r *round) waitForOtherPlace(d *demand, n *nodeState, chosen []int) *Reason {
	// A run that is preempting others takes its place regardless, so that they weren't stopped for nothing.
	failed := d.request.Failed
	if failed == nil || r.claimantOf(d.request).IsPreempting() {
		return nil
	}

	// Find how long to avoid the place. For a CPU-only run, that's the node. For a GPU run, it's the chosen device with
	// the longest wait.
	where := "node " + n.info.Name
	var until time.Time
	if len(chosen) == 0 {
		until = failed.WaitUntil[n.info.ID]
	}
	for _, i := range chosen {
		if at := failed.WaitUntil[n.info.Devices[i].UUID]; at.After(until) {
			where = n.deviceName(i)
			until = at
		}
	}

	if !until.After(r.now) || !r.fitsElsewhere(d) {
		return nil
	}

	return &Reason{
		Code: CodeWaitingForOtherPlace,
		Message: fmt.Sprintf(
			"avoiding %s until %s because run %d failed there", where, words.Time(until), failed.Latest.Attempt),
		AdviceFormat: ". To retry now: berth start %s",
	}
}

// fitsElsewhere reports whether, in an idle cluster, the run would fit on a node or GPUs where its instance hasn't
// failed.
func (r *round) fitsElsewhere(d *demand) bool {
	d.avoids = avoidGPUs
	if d.count == 0 { // a CPU-only run
		d.avoids = avoidNodes
	}
	defer func() { d.avoids = avoidNothing }()

	return slices.ContainsFunc(r.nodes, func(n nodeState) bool {
		acceptsRuns := n.info.Status == 0
		if !acceptsRuns || !canEverFit(d.candidateOn(&n)) {
			return false
		}
		idle := n.withoutRuns(d)
		return d.fitsOn(&idle)
	})
}

// timeUntilRetry returns how long it will be until a run may again use one of the nodes or GPUs where its instance has
// failed. It returns 0 if none is blocked.
func timeUntilRetry(failed *state.FailedPlaces, now time.Time) (left time.Duration) {
	if failed == nil {
		return 0
	}

	for _, until := range failed.WaitUntil {
		if until.After(now) && (left == 0 || until.Sub(now) < left) {
			left = until.Sub(now)
		}
	}
	return left
}
