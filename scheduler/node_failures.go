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

// avoidance says which nodes and GPUs a search skips because runs have failed there. A GPU or node on which every
// program fails at once is always free, so it would otherwise get most runs and all their restarts.
type avoidance int

const (
	avoidNothing avoidance = iota
	// avoidGPUs skips GPUs on which earlier runs of the instance have failed. If the run won't be restarted after a
	// failure, avoidGPUs also skips GPUs on which several runs in a row have failed. A run that will be restarted may use
	// these GPUs: its restart elsewhere shows whether the GPU is the cause.
	avoidGPUs
	avoidNodes // like avoidGPUs, and also skips nodes by the same rules
)

// findBest returns the best node and the devices that a run gets there; nil: the run fits on no node. Nodes and GPUs on
// which runs have failed are the last choice, except for nodes on which a job would lose its volume.
func findBest(nodes []nodeState, scores *score.Scorer, d *demand) (best *nodeState, chosen []int) {
	if d.request.volume.prefersWorker {
		onWorker := *d.request
		onWorker.volume = volumeInput{needsWorker: true}
		if best, chosen = findBest(nodes, scores, newDemand(&onWorker)); best != nil {
			return best, chosen
		}
	}

	best, chosen = findUnbroken(nodes, scores, d)
	if best == nil || !d.haveRunsFailed(best, chosen) {
		return best, chosen
	}
	defer func() { d.avoids = avoidNothing }()

	for _, avoids := range []avoidance{avoidNodes, avoidGPUs} {
		d.avoids = avoids
		if n, devices := findUnbroken(nodes, scores, d); n != nil {
			return n, devices
		}
	}
	return best, chosen
}

// haveRunsFailed reports whether runs have failed on a node or on some of its devices, so that a run prefers others.
func (d *demand) haveRunsFailed(n *nodeState, devices []int) bool {
	return d.haveRunsFailedOnNode(n) || slices.ContainsFunc(devices, func(i int) bool { return d.haveRunsFailedOnGPU(n, i) })
}

func (d *demand) haveRunsFailedOnNode(n *nodeState) bool {
	return n.info.RunsFail && !d.request.HasRetry || d.request.Failed != nil && slices.Contains(d.request.Failed.Nodes, n.info.ID)
}

func (d *demand) haveRunsFailedOnGPU(n *nodeState, i int) bool {
	return n.info.Devices[i].RunFailures.AreSuspicious() && !d.request.HasRetry || d.hasInstanceFailedOnGPU(n, i)
}

// hasInstanceFailedOnGPU reports whether an earlier run of the instance has failed on a device of a node, or on a slice of the
// same GPU.
func (d *demand) hasInstanceFailedOnGPU(n *nodeState, i int) bool {
	failed := d.request.Failed
	info := &n.info.Devices[i].Info
	return failed != nil && (slices.Contains(failed.Devices, info.UUID) || info.Parent != "" && slices.Contains(failed.Devices, info.Parent))
}

// checkFailures makes a node that the current search avoids look cordoned, so that the search skips it.
func (d *demand) checkFailures(n *nodeState) fit.Problems {
	if d.avoids == avoidNodes && d.haveRunsFailedOnNode(n) {
		return fit.NodeCordoned
	}
	return 0
}

// waitForOtherPlace returns the reason why a restart waits although it fits on h with the chosen devices: the instance
// has just failed there, and the restart will fit on another node or GPU when other runs have ended. nil: the restart
// doesn't wait.
func (r *round) waitForOtherPlace(d *demand, n *nodeState, chosen []int) *Reason {
	failed := d.request.Failed
	if failed == nil || r.claimantOf(d.request).IsPreempting() { // other runs must not have been stopped in vain
		return nil
	}

	where := "node " + n.info.Name
	until := time.Time{}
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

// fitsElsewhere reports whether a run would fit on a node or on GPUs where its instance hasn't failed, if no other runs
// were there.
func (r *round) fitsElsewhere(d *demand) bool {
	d.avoids = avoidGPUs
	if d.count == 0 {
		d.avoids = avoidNodes
	}
	defer func() { d.avoids = avoidNothing }()

	return slices.ContainsFunc(r.nodes, func(n nodeState) bool {
		if n.info.Status != 0 || !canEverFit(d.candidateOn(&n)) {
			return false
		}
		idle := n.withoutRuns(d)
		return d.fitsOn(&idle)
	})
}

// timeUntilRetry returns the time until a run may again use one of the nodes or GPUs on which its instance has failed;
// 0: none is blocked.
func timeUntilRetry(failed *state.FailedPlaces, now time.Time) (left time.Duration) {
	if failed != nil {
		for _, until := range failed.WaitUntil {
			if until.After(now) && (left == 0 || until.Sub(now) < left) {
				left = until.Sub(now)
			}
		}
	}
	return left
}
