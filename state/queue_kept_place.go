package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/billing"
	"berth/state/fit"
	"berth/state/memdb"
)

// When a user restarts an instance, it keeps its "place": its node, GPUs, CPUs and memory, and its share of the limits.
// That way a restart doesn't send it to the back of the queue. This file decides which instances qualify and sets
// Instance.KeptPlace to the ID of the old run. The scheduler then gives that run's place to nobody else.
//
// The next run isn't created until the old one has ended. Until then it is "promised": Instance.NextRun holds its ID.
// A gang is a job whose members, called ranks, restart together. Any other instance is treated as a gang of one.

// keptPlaceSlack is how long a node has to release and test the GPUs during a restart.
const keptPlaceSlack = 3 * time.Minute

// The first part of each run's startup isn't charged, so repeated restarts could hold a place without paying for it.
// A series of restarts loses its place once its uncharged ("free") time exceeds its charged time by maxFreeHold. Each
// restart counts as at least minFreeHold of free time.
const (
	maxFreeHold = 3 * time.Minute
	minFreeHold = 5 * time.Second
)

// freeHoldAfter returns the Run.FreeHoldMS for the run that replaces old: the total free time in the series of restarts
// so far, minus the total charged time.
func freeHoldAfter(old *model.Run) int64 {
	// The old run's free time is however long it held the place without being charged, within fixed bounds.
	held := old.Times.Ended.Sub(old.Times.Assigned)
	charged := time.Duration(old.ChargedMS) * time.Millisecond
	free := max(held-charged, minFreeHold)
	free = min(free, model.FreeStartupTime)

	// Its free time adds to the balance from earlier restarts, and its charged time pays the balance down.
	return max(0, old.FreeHoldMS+free.Milliseconds()-old.ChargedMS)
}

// restartInPlace stops an instance's run, or all the runs of its gang, and promises the next ones. named is the
// instance that the user asked to restart, runID is the ID for its next run, and digest identifies the image to use.
func (t instanceRules) restartInPlace(named *model.Instance, runID, digest string) error {
	ranks := gangRanks(t, named)

	// A gang keeps its place only if every rank can. obstacle is the first reason why one can't.
	obstacle := ""
	err := t.eachRank(named, runID, func(rank *model.Instance, id string) error {
		obstacle = cmp.Or(obstacle, t.whyPlaceIsLost(rank, t.latestRun(rank)))
		return t.promiseNextRun(rank, id, digest)
	})
	if err != nil {
		return err
	}

	keepsPlace := obstacle == ""
	if !keepsPlace && isActiveAndNotStopping(t.latestRun(named)) {
		t.result.Notice = named.TaskName() + " will be requeued and may have to wait: " + obstacle
	}

	for _, rank := range ranks {
		if keepsPlace {
			updated := *instances.Get(t, "id", rank.ID) // read again, since promiseNextRun has changed it
			updated.KeptPlace = rank.Run
			t.put(&updated)
		}
		t.runs.stop(t.latestRun(rank), model.ReasonRestartRequested, "restart requested by "+t.env.Principal)
	}
	return nil
}

// whyPlaceIsLost returns why an instance's next run can't keep the place of its current run, or "" if it can.
func (t instanceRules) whyPlaceIsLost(inst *model.Instance, run *model.Run) string {
	if !isActiveAndNotStopping(run) {
		return "not all ranks are running"
	}

	w := t.workspace(inst.Workspace)
	inst = inst.WithTimeLimits(w) // the settings that the next run will get
	node := nodes.Get(t, "id", run.Node)
	maxSeconds := w.Limits.MaxDuration
	switch {
	case needsMoreGPUs(inst, run):
		return "it now needs more GPUs"
	case !hasCapacityToGrow(t, node, run, GrantOn(t, node.ID, inst.Resources)):
		return "node " + node.Name + " doesn't have enough free CPU or memory for the new settings"
	case fit.NodeStatus(node) != 0 || drainedGPUOf(t, run) != nil || len(faultyDevicesOf(t, run)) > 0:
		// NodeStatus is zero only for a node that can take new runs.
		return "its node or GPU isn't accepting new runs"
	case run.Warnings.Of(model.ReasonGPUsReclaimed) != nil:
		return "it's using borrowed GPUs that a queued run needs"
	case t.exceedsFreeHold(run):
		return "it was restarted too many times in quick succession"
	case maxSeconds != nil && heldTime(run, t.at) >= time.Duration(*maxSeconds)*time.Second:
		// heldTime includes the earlier runs that held the same place.
		return "it reached the workspace's max duration (" + words.Seconds(*maxSeconds) + ")"
	}
	return t.whyRestartCannotExtend(inst, run)
}

// exceedsFreeHold reports whether the restarts that led to an active run have had too much free time, even after
// subtracting the time that the run has been charged for so far.
func (t instanceRules) exceedsFreeHold(run *model.Run) bool {
	chargedMS := billing.Meters.Get(t, run.ID).ChargedMS
	return run.FreeHoldMS-chargedMS > maxFreeHold.Milliseconds()
}

// whyRestartCannotExtend treats a restart as a request to extend the current run, because it resets the clock on the
// max duration. It returns why the caller wouldn't be allowed that extension, or "" if they would.
func (t instanceRules) whyRestartCannotExtend(inst *model.Instance, run *model.Run) string {
	if run.Spec.MaxDuration == 0 {
		return "" // the run is already unlimited
	}

	// The extended run would last for the time so far, plus the next run's max duration.
	var extended int64 // in seconds; zero means unlimited
	if inst.Spec.MaxDuration != 0 {
		elapsed := int64(t.at.Sub(run.Times.Assigned) / time.Second)
		extended = elapsed + inst.Spec.MaxDuration

		// Even if the next run is much shorter, make the result longer than the current run's max duration, so that
		// it's checked as an extension.
		extended = max(extended, run.Spec.MaxDuration+1)
	}
	return t.view().MaxDurationBlocker(run, extended, t.env.Caller, t.at)
}

// hasCapacityToGrow reports whether a node has enough CPU and memory to restart an active run with the resources in
// next.
func hasCapacityToGrow(in memdb.Reader, node *model.Node, run *model.Run, next model.Resources) bool {
	free := fit.NodeCapacity(&node.Facts).Minus(UsedCapacity(in, node))
	free = free.Plus(fit.CapacityOf(&run.Resources)) // the restart frees what the run has now

	// A run without GPUs can't use the CPU and memory set aside for GPUs, including the GPUs that it's giving up.
	if next.GPUCount == 0 {
		setAside := keptFrom(in, node, &next, run)
		givenUp := gpuPartOf(in, node).UsedBy(&run.Resources)
		free = free.Minus(setAside).Minus(givenUp)
	}
	return next.CPUMilli <= free.CPUMilli && next.MemoryMiB <= free.MemoryMiB
}

func needsMoreGPUs(inst *model.Instance, run *model.Run) bool {
	old := &run.Resources
	next := &inst.Resources
	return next.GPUCount > old.GPUCount || (next.GPUCount > 0 && next.MilliPerGPU() > old.MilliPerGPU())
}

// stillKeepsPlace reports whether an instance should still have KeptPlace set. inst is the version that is about to be
// written, and latest is its latest run.
func (t instanceRules) stillKeepsPlace(inst *model.Instance, latest *model.Run) bool {
	kept := runs.Get(t, "id", inst.KeptPlace)
	stored := instances.Get(t, "id", inst.ID)
	if kept == nil || stored == nil {
		return false
	}

	// whyPlaceIsLost checked only the settings at the time of the restart, so later changes can forfeit the place.
	if needsMoreGPUs(inst, kept) || inst.Spec.MaxDuration != stored.Spec.MaxDuration {
		return false
	}

	if inst.NextRun != "" { // the next run is still only promised
		return true
	}
	if latest.Phase != model.PhasePending { // the next run has been placed or canceled
		return false
	}

	// The next run keeps the place only while it waits for the scheduler, or for its GPUs and volume to be released.
	switch latest.Reason {
	case model.ReasonWaitingForPlacement, model.ReasonWaitingForKeptPlace, reasonVolume:
		return true
	}
	return false
}

// startPromisedRuns creates the promised runs of an instance or gang, once all the old runs have ended. If any rank's
// promise has been canceled, no rank starts.
func (t instanceRules) startPromisedRuns(ranks []*model.Instance) {
	hasPromise := func(rank *model.Instance) bool { return rank.NextRun != "" }
	if !slices.ContainsFunc(ranks, hasPromise) || slices.ContainsFunc(ranks, t.isLive) {
		return
	}

	canceled := slices.ContainsFunc(ranks, func(rank *model.Instance) bool {
		return rank.NextRun == "" || t.runs.checkNewID(rank.NextRun) != nil // another run may have taken the ID
	})

	for _, rank := range ranks {
		next := *rank
		next.NextRun = "" // the promise is used up, whether or not the run starts
		next.NextUser = ""
		if canceled {
			t.put(&next)
			continue
		}

		run := t.runs.next(&next, rank.NextRun)
		run.User = cmp.Or(rank.NextUser, run.User)

		old := t.latestRun(rank)
		// A run that keeps its place is a continuation of the old one. Carry over the fields that limit how long it can
		// hold the place, so that restarting doesn't get around them.
		if rank.KeptPlace != "" {
			// Each restart resets the max duration, and the owner can keep restarting, so the scheduler can't rely on
			// when the run will end.
			run.IsEndPostponed = old.IsEndPostponed || old.Spec.MaxDuration > 0
			run.FreeHoldMS = freeHoldAfter(old)
			run.OvertookAt = old.OvertookAt
			if t.workspace(rank.Workspace).Limits.MaxDuration != nil {
				run.EarlierHoldMS = heldTime(old, t.at).Milliseconds()
			}
		}

		neverPlaced := old.Node == ""
		if neverPlaced { // the new run takes over the old one's position in the queue
			run.QueueKey = cmp.Or(old.QueueKey, old.ID)
		}

		t.dependencies.hold(&next, run) // wait for any jobs that it depends on
		t.runs.add(&next, run, fmt.Sprintf("run %d of %s created", run.Attempt, next.Name))
	}
}

// KeptPlaces returns the finished runs whose places are being kept for their instances' next runs. A place is kept for
// keptPlaceSlack plus the stop grace period, because the other ranks of a gang may take that long to stop.
func (v View) KeptPlaces(now time.Time) (ended []*model.Run) {
	for inst := range instances.Scan(v, "keptplace") {
		run := runs.Get(v, "id", inst.KeptPlace)
		if run == nil || !run.Phase.IsTerminal() {
			continue
		}
		if now.Sub(run.EndReportedAt()).Abs() < stopGrace(run)+keptPlaceSlack {
			ended = append(ended, run)
		}
	}
	return ended
}
