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
		earlierRanks := decided[:i] // those that stay at home compete with this rank for room there
		decided[i] = r.decideMove(&requests[i], earlierRanks...)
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
	requests := r.rankRequests(ranks)
	movingSlots := r.slotsForRequests(r.withRanksFreeToMove(ranks, requests), startOn)

	slowest := slowestMovableRank(requests)
	if !slowest.volume.canMove { // no volume can move, so there is nothing to compare
		return movingSlots
	}

	staying := make([]Request, len(requests))
	for i, request := range requests {
		staying[i] = request.boundToNode()
	}
	homeSlots := r.slotsForRequests(staying, startOn)
	if movingSlots == nil {
		return homeSlots
	}
	if homeSlots != nil && r.isWorthStaying(r.startOfAll(homeSlots), r.startOfAll(movingSlots), &slowest) {
		return homeSlots
	}
	return movingSlots
}

// withRanksFreeToMove returns a copy of the ranks' requests in which every rank that is able to leave its home may
// start on any node.
func (r *round) withRanksFreeToMove(ranks []*model.Run, requests []Request) []Request {
	moving := slices.Clone(requests)
	for i, request := range requests {
		// When one rank gives up its volume to restart elsewhere, the others may do the same. That doesn't apply to a
		// rank that is waiting for its home although it would fit on another node.
		mayGiveUpVolume := !request.volume.fitsOnOtherNode && state.CanFollowGang(r.view, ranks[i])
		if mayGiveUpVolume {
			moving[i] = request.withFailover()
		} else if request.volume.canMove {
			moving[i] = request.withoutNode()
		}
	}
	return moving
}

// slowestMovableRank returns the request whose volume takes longest to move, and which is therefore willing to wait
// longest for its home. It returns the zero Request if no volume can move.
func slowestMovableRank(requests []Request) (slowest Request) {
	for _, request := range requests {
		if request.volume.canMove && request.maxHomeWait() > slowest.maxHomeWait() {
			slowest = request
		}
	}
	return slowest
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
