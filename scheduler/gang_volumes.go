package scheduler

import (
	"cmp"
	"slices"
	"time"

	"berth/model"
	"berth/state"
)

// A gang is a group of runs, called ranks, that start together. Each rank may have a volume, which is stored on one
// node (the rank's home). This file decides which ranks stay at home and which move their volumes.

// rankRequests decides which volumes move, and returns a request for each rank. The ranks start together, so they are
// all delayed by the longest transfer.
func (r *round) rankRequests(ranks []*model.Run) []Request {
	requests := make([]Request, len(ranks))
	decided := make([]*Request, len(ranks)) // each request, either bound to its home or delayed by a transfer
	var delay time.Duration
	for i, rank := range ranks {
		requests[i] = requestAt(r.view, rank, r.now)
		decided[i] = r.decideMove(&requests[i], decided[:i]...)
		delay = max(delay, decided[i].delay)
	}

	for i := range requests {
		requests[i] = *decided[i]
		requests[i].delay = delay
	}
	return requests
}

// placementOrder returns the indexes of a gang's ranks, sorted by compareChoices.
func placementOrder(requests []Request) []int {
	order := make([]int, len(requests))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int { return compareChoices(&requests[a], &requests[b]) })
	return order
}

// compareChoices orders two ranks so that the one whose volume allows fewer nodes comes first. That keeps the other
// rank from taking those nodes.
func compareChoices(a, b *Request) int {
	return cmp.Or(
		trueFirst(a.isBound(), b.isBound()),
		trueFirst(a.volume.needsWorker, b.volume.needsWorker),
		cmp.Compare(b.Node, a.Node), // descending, which puts ranks without a home last
	)
}

// hasFiles reports whether run's instance has a volume or starts from a backup.
func (r *round) hasFiles(run *model.Run) bool {
	inst := r.view.Instance(run.Instance)
	return inst != nil && (inst.Volume != "" || inst.FromBackup != "")
}

// slotsForRanks returns the earliest slots for all ranks. It compares moving the ranks' volumes with leaving them where
// they are, and picks the better option.
func (r *round) slotsForRanks(ranks []*model.Run, startOn startFinder) []gangSlot {
	// Build two sets of requests: one that lets volumes move wherever possible, and one that keeps them at home.
	moving := r.rankRequests(ranks)
	staying := slices.Clone(moving)
	var slowest Request // the rank whose volume takes longest to move
	for i, request := range moving {
		staying[i] = request.boundToNode()
		if request.volume.canMove && request.maxHomeWait() > slowest.maxHomeWait() {
			slowest = request
		}

		if !request.volume.fitsOnOtherNode && state.CanFollowGang(r.view, ranks[i]) {
			moving[i] = request.withFailover()
		} else if request.volume.canMove {
			moving[i] = request.withoutNode()
		}
	}

	slots := r.slotsForRequests(moving, startOn)
	if !slowest.volume.canMove { // no volume can move, so there is nothing to compare
		return slots
	}

	home := r.slotsForRequests(staying, startOn)
	if slots == nil {
		return home
	}
	if home != nil && r.isWorthStaying(r.startOfAll(home), r.startOfAll(slots), &slowest) {
		return home
	}
	return slots
}

// startOfAll summarizes slots as a single start: when all ranks can start, and how many of their GPUs are free now.
func (r *round) startOfAll(slots []gangSlot) *earliestStart {
	combined := &earliestStart{}
	for _, res := range r.placesForSlots(slices.Clone(slots)) {
		combined.start = res.earliest.start // the same for every place
		combined.free.devices += res.earliest.free.devices
	}
	return combined
}
