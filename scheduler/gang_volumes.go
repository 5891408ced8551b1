package scheduler

import (
	"cmp"
	"slices"
	"time"

	"berth/model"
	"berth/state"
)

// rankRequests returns the requests of a gang's ranks after decideMove. All ranks wait for the longest transfer.
func (r *round) rankRequests(ranks []*model.Run) []Request {
	requests := make([]Request, len(ranks))
	decided := make([]*Request, len(ranks))
	delay := time.Duration(0)
	for i, m := range ranks {
		requests[i] = requestAt(r.view, m, r.now)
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

// compareChoices puts the ranks first whose volumes allow fewer nodes, so that other ranks don't take these nodes.
func compareChoices(a, b *Request) int {
	return cmp.Or(cmp.Compare(boolToInt(b.isBound()), boolToInt(a.isBound())),
		cmp.Compare(boolToInt(b.volume.needsWorker), boolToInt(a.volume.needsWorker)), cmp.Compare(b.Node, a.Node))
}

// hasFiles reports whether the instance of a run has a volume, or starts from a backup.
func (r *round) hasFiles(run *model.Run) bool {
	inst := r.view.Instance(run.Instance)
	return inst != nil && (inst.Volume != "" || inst.FromBackup != "")
}

// slotsForRanks returns the earliest slots for all ranks, with or without moves of their volumes.
func (r *round) slotsForRanks(ranks []*model.Run, startOn func(*nodeState, *demand) *earliestStart) []gangSlot {
	moving := r.rankRequests(ranks)
	staying := slices.Clone(moving)
	slowest := Request{}
	for i, request := range moving {
		staying[i] = request.boundToNode()
		if request.volume.mayMove && request.maxHomeWait() > slowest.maxHomeWait() {
			slowest = request
		}
		if !request.volume.hasFreeNode && state.MayFollowGang(r.view, ranks[i]) {
			moving[i] = request.withFailover()
		} else if request.volume.mayMove {
			moving[i] = request.withoutNode()
		}
	}

	slots := r.slotsForRequests(moving, startOn)
	if !slowest.volume.mayMove {
		return slots
	}
	if home := r.slotsForRequests(staying, startOn); slots == nil || home != nil && r.isWorthStaying(r.startOfAll(home), r.startOfAll(slots), &slowest) {
		return home
	}
	return slots
}

// startOfAll returns when all ranks start in their slots, with the sum of the free GPUs.
func (r *round) startOfAll(slots []gangSlot) *earliestStart {
	all := &earliestStart{}
	for _, res := range r.placesForSlots(slices.Clone(slots)) {
		all.start = res.earliest.start
		all.free.devices += res.earliest.free.devices
	}
	return all
}
