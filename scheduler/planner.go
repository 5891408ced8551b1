package scheduler

import (
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"berth/model"
	"berth/scheduler/score"
	"berth/state"
)

// Planner suggests a node and GPUs for each pending run. The cluster's replicated state checks each suggestion again
// before applying it. A Planner caches the nodes between calls, and is safe for concurrent use.
type Planner struct {
	mu       sync.Mutex
	cache    nodeCache
	scores   score.Scorer
	mixIndex uint64    // log index at which scores.Mix was computed
	waits    waitCache // for DescribeWait

	// latestOutlook caches the simulation behind Queue. All users share it, so each call works on a copy.
	latestOutlook atomic.Pointer[outlook]
}

// NewPlanner returns a Planner with empty caches.
func NewPlanner() *Planner { return &Planner{} }

// Suggest yields a suggestion for each waiting run, in queue order. It stops after placing maxRoundPlacements runs.
// The view passed to the next call must include the Raft log entries for these suggestions, or that call will suggest
// the same nodes and GPUs again. The planner is locked during the iteration, so the loop body must not wait for the
// log.
func (p *Planner) Suggest(
	view state.View, now time.Time, waiting []*model.Run,
) iter.Seq2[*model.Run, state.Suggestion] {
	return func(yield func(*model.Run, state.Suggestion) bool) {
		if len(waiting) == 0 {
			return
		}

		p.mu.Lock()
		defer p.mu.Unlock()

		p.cache.update(view, &p.scores)
		p.updateMix(view)
		r := newRound(view, now, p.cache.nodes, &p.scores)
		defer p.markNodesStale(r)

		// Two kinds of runs go ahead of the queue: a restarting instance keeps its node and GPUs, and the holder of a
		// reservation gets the reserved GPUs.
		r.holdKeptPlaces()
		r.placeReservationHolders(waiting)

		placed := 0
		placedByArray := map[string]int{}   // runs placed so far, keyed by job array
		priorityCutoff := model.MinPriority // the round ends at the first run with a lower priority
		for i, run := range waiting {
			if placed >= maxRoundPlacements || run.Priority < priorityCutoff {
				// Never stop in the middle of a gang, which is a group of runs that start together.
				midGang := run.Group != "" && run.Group == waiting[i-1].Group
				if !midGang {
					return
				}
			}

			request := requestAt(view, run, now)
			d := r.placeNext(&request)
			if d.Node != "" {
				placed++
				placedByArray[run.Array]++

				// Only ArrayWindow tasks of an array are queued at a time, and the next ones join once this round's
				// placements are applied. So after placing a whole window, don't go on to lower priorities: those runs
				// would take the next tasks' GPUs and be preempted right away.
				runsPerTask := max(1, run.Size) // more than 1 if each task is a gang
				if run.Array != "" && placedByArray[run.Array] == state.ArrayWindow*runsPerTask {
					priorityCutoff = max(priorityCutoff, run.Priority)
				}
			}

			s := newSuggestion(d)
			s.Blockers = r.blockersToTell(run, &request, &d)
			if !yield(run, s) {
				return
			}
		}
	}
}

// markNodesStale marks the nodes that round r has changed as stale, so that the next cache update discards the round's
// placements and reserved places.
func (p *Planner) markNodesStale(r *round) {
	for _, id := range r.changedNodes {
		p.cache.stale[id] = true
	}
}

// updateMix recomputes the mix, which is the statistics about requests that are used to score nodes. To save time, it
// only does so once the log has grown by about as many entries as there are requests.
func (p *Planner) updateMix(view state.View) {
	// The statistics only help to choose between nodes.
	if len(p.cache.nodes) < 2 {
		return
	}

	index := view.Index()
	if p.scores.Mix != nil && index >= p.mixIndex {
		interval := uint64(score.MinRequests + p.scores.Mix.Total())
		if index-p.mixIndex < interval {
			return
		}
	}

	p.scores.Mix = countRequests(view)
	p.mixIndex = index
}

// countRequests counts the resource requests of all active and pending runs. A long run shows up in more calls than a
// short one, which matches how much each uses the nodes.
func countRequests(view state.View) *score.Mix {
	m := &score.Mix{}
	for n := range view.Nodes() {
		for r := range view.NodeRuns(n.ID) {
			if r.Phase.IsActive() {
				m.Add(*r.RequestedResources())
			}
		}
	}

	for r := range view.PendingRuns() {
		m.Add(r.Resources)
	}
	return m
}

// CanMove reports whether the cluster could hold run, or its whole gang, once other runs have finished. Faulty GPUs and
// nodes that aren't accepting runs don't count. Neither do nodes that can't get a run's volume, unless the run may fail
// over without it.
func (p *Planner) CanMove(view state.View, run *model.Run) bool {
	byRequest := countRanksByRequest(view, run)

	p.mu.Lock()
	defer p.mu.Unlock()

	// Each request must fit on the idle nodes once for every rank that makes it.
	p.cache.update(view, &p.scores)
	for request, unplaced := range byRequest {
		d := newDemand(&request)
		for i := 0; i < len(p.cache.nodes) && unplaced > 0; i++ {
			n := &p.cache.nodes[i]
			acceptsRuns := n.info.Status == 0
			if acceptsRuns && d.volumeAllows(n) {
				idle := n.withoutRuns(d)
				unplaced -= d.maxRunsOn(&idle)
			}
		}

		if unplaced > 0 {
			return false
		}
	}
	return true
}

// countRanksByRequest counts how many of the runs (ranks) in run's gang make each request. Ranks only differ in their
// volumes. Every rank counts toward the request that can go on any node. A rank whose volume limits its nodes counts a
// second time, toward a request with that limit. For example, four ranks of which one is tied to node A give
// {any node: 4, node A: 1}.
func countRanksByRequest(view state.View, run *model.Run) map[Request]int {
	byRequest := map[Request]int{}
	for _, rank := range view.StartsWith(run) {
		request := RequestForRun(view, rank)
		anywhere := request.withoutNode()
		anywhere.volume = volumeInput{}
		byRequest[anywhere.fitKey()]++

		if state.FailsOver(view, rank) {
			continue // the rank can leave its volume behind
		}

		restricted := anywhere.fitKey()
		switch {
		case request.isBound(): // the volume can't leave its node
			restricted.Node = request.Node
			byRequest[restricted]++
		case request.volume.needsWorker: // servers refuse the volume
			restricted.volume.needsWorker = true
			byRequest[restricted]++
		}
	}
	return byRequest
}
