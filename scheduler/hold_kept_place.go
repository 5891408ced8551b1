package scheduler

import (
	"slices"

	"berth/model"
	"berth/state/fit"
)

// keptPlace is the node and GPUs that an instance keeps while it restarts, from the end of one run to the start of the
// next (state.KeptPlaces). Otherwise, a waiting run would take the GPUs in between. To all other runs, the finished run
// appears to still be active.
type keptPlace struct {
	allocation
	nodeIndex int
}

// holdKeptPlaces counts the kept places as used, both on the nodes and toward limits. Call it at the start of a round.
func (r *round) holdKeptPlaces() {
	for _, ended := range r.view.KeptPlaces(r.now) {
		i, known := findNode(r.nodes, ended.Node)
		if !known {
			continue
		}

		a := newAllocation(r.view, &r.nodes[i], ended, ended.Devices, r.now, 0)
		lostDevice := slices.ContainsFunc(a.devices, func(d heldDevice) bool { return d.index < 0 })
		if lostDevice {
			continue
		}

		// a.run is a copy, so it's safe to make it look active.
		a.run.Desired = model.RunDesiredRunning
		a.run.Times.Starting = r.now
		a.endsBy = latestEnd(r.view, a.run)
		if v := r.view.Volume(ended.Volume); v != nil {
			a.usage.StorageMiB = v.SizeMiB - v.PromisedMiB()
		}

		r.changeNode(i, func(n *nodeState) { n.occupy(&a) })
		r.countPlaced(ended.Workspace, ended.User, &ended.Resources, 1)
		r.keptPlaces = append(r.keptPlaces, &keptPlace{a, i})
	}
}

// keptPlaceOf returns the place that is kept for run's instance, or nil if there is none.
func (r *round) keptPlaceOf(run *model.Run) *keptPlace {
	i := slices.IndexFunc(r.keptPlaces, func(k *keptPlace) bool { return k.run.Instance == run.Instance })
	if i >= 0 {
		return r.keptPlaces[i]
	}
	return nil
}

// placeRestart puts a restarting run back on its kept place, along with any runs that start together with it (the ranks
// of its gang). ok is false unless they all have kept places.
//
// The decision may be to wait. With ReasonWaitingForKeptPlace, the places stay kept. With any other reason, the cluster
// state gives them up, and the next round treats the runs like any others.
func (r *round) placeRestart(request *Request) (decision Decision, ok bool) {
	if len(r.keptPlaces) == 0 || r.runOf(request) == nil {
		return Decision{}, false
	}

	// All ranks are decided when the first of them gets here.
	if earlier, decided := r.restartDecisions[request.Run]; decided {
		return earlier, true
	}

	ranks := r.view.StartsWith(r.runOf(request))
	lacksPlace := func(rank *model.Run) bool { return r.keptPlaceOf(rank) == nil }
	if slices.ContainsFunc(ranks, lacksPlace) {
		return Decision{}, false
	}

	for _, rank := range ranks {
		bound := requestAt(r.view, rank, r.now).boundToNode()
		d := r.fillKeptPlace(r.keptPlaceOf(rank), newDemand(&bound))
		r.restartDecisions[rank.ID] = d
		if d.Reason != nil {
			// If one rank has to wait, they all do.
			for _, waiting := range ranks {
				r.restartDecisions[waiting.ID] = Decision{Run: waiting.ID, Reason: d.Reason}
			}
			break
		}
	}
	return r.restartDecisions[request.Run], true
}

// nodeSeenFromKeptPlace returns a copy of k's node as the restarting run sees it, with the kept place released.
//
// The node may also have a reserved place, which holds resources for a waiting run. The reserved CPUs, memory and
// storage count as free only if the waiting run has to wait for the kept place to free up anyway.
func (r *round) nodeSeenFromKeptPlace(k *keptPlace) nodeState {
	n := &r.nodes[k.nodeIndex]
	trial := n.clone()
	if reserved := r.reservedPlaceOn(n); reserved != nil {
		trial = reserved.unreserved.clone()

		isKept := func(a *allocation) bool { return a.run == k.run }
		waitsForKeptPlace := slices.ContainsFunc(reserved.earliest.blockers, isKept)
		if !waitsForKeptPlace {
			// Go back to n's free capacity, which excludes what is reserved.
			trial.free = n.free
			trial.freeRest = n.freeRest
		}
	}

	trial.free = trial.free.AtLeastZero()
	trial.freeRest = trial.freeRest.AtLeastZero()
	trial.release(&k.allocation)
	return trial
}

// fillKeptPlace gives a kept place to the run whose demand is d, or returns a decision to wait. If the run needs more
// CPUs, memory or storage than before, the extra must be free.
func (r *round) fillKeptPlace(k *keptPlace, d *demand) Decision {
	n := &r.nodes[k.nodeIndex]
	trial := r.nodeSeenFromKeptPlace(k)

	// The run may only use the devices that it had before.
	free := d.candidateOn(&trial).freeDevices
	var chosen []int
	for _, held := range k.devices {
		if n.devices[held.index].status == fit.DeviceReleasing {
			return Decision{Reason: &Reason{
				Code:    model.ReasonWaitingForKeptPlace,
				Message: "restarting: waiting for its GPUs to be released",
			}}
		}
		if len(chosen) < d.count && slices.Contains(free, held.index) {
			chosen = append(chosen, held.index)
		}
	}

	if len(chosen) < d.count || !d.fitsOn(&trial) {
		return Decision{Reason: &Reason{
			Code:    CodeWaitingForTurn,
			Message: "waiting to be rescheduled: no longer fits on its previous node",
		}}
	}

	// The kept place already counts as used, so only take what the new run needs on top of it.
	added := d.addsTo(n).Minus(k.usage).AtLeastZero()
	r.changeNode(k.nodeIndex, func(n *nodeState) { n.take(added, fit.Capacity{}) })
	return newDecision(d, n, chosen)
}
