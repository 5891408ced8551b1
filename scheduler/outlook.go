package scheduler

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"sync"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/scheduler/queue"
	"berth/state"
)

// berth queue and berth get show when and where each waiting run will probably start. The answers come from simulating
// the scheduler's future rounds, or passes over the queue (outlook_simulation.go). The user who asks may not be allowed
// to see every workspace. Runs in such workspaces are "hidden", and appear without names.

// outlook predicts the starts of the waiting runs. It holds two simulations: present stays at the current time and
// shows what's in a run's way now, and future runs ahead to find the start times.
type outlook struct {
	present    *simulation         // the starting point, with no queue and no steps taken
	queue      []*model.Run        // the sorted queue, or only its beginning if it's long
	rest       func() []*model.Run // returns the runs that follow queue
	future     *simulation         // advanced on demand, only as far as an entry needs
	mu         *sync.Mutex         // guards future, which copies of the outlook share
	finalRound *round              // a round on future's nodes once future has run to its end; nil until needed
	nameOf     RunNamer            // specific to the user who asks
	causes     map[Request]string  // cached results of explainUnknownStart
}

// RunNamer returns the name and owner of a run's instance. Both are empty if the user who asks isn't allowed to see the
// run's workspace.
type RunNamer = func(*model.Run) (name, owner string)

// maxSimulatedRuns is the number of runs at the front of the queue whose starts are predicted.
const maxSimulatedRuns = 400

func (p *Planner) newOutlook(view state.View, now time.Time, nameOf RunNamer) *outlook {
	beginning, isWholeQueue := queue.Beginning(view, now, maxSimulatedRuns)
	o := &outlook{
		present: p.newSimulation(view, now),
		queue:   beginning,
		nameOf:  nameOf,
		causes:  map[Request]string{},
		mu:      new(sync.Mutex),
	}

	o.rest = sync.OnceValue(func() []*model.Run {
		if isWholeQueue {
			return nil
		}
		eligible := queue.Whole(view).Eligible(view, now, nil)
		return without(queue.Sort(view, eligible), beginning)
	})

	o.future = o.present.withQueue(o.simulatedQueue())
	return o
}

// without removes the unwanted runs from runs, in place, and returns the shortened slice.
func without(runs, unwanted []*model.Run) []*model.Run {
	removed := make(map[*model.Run]bool, len(unwanted))
	for _, run := range unwanted {
		removed[run] = true
	}
	return slices.DeleteFunc(runs, func(run *model.Run) bool { return removed[run] })
}

// positions yields the queued runs with their positions, starting at 1. It then yields the pending runs that aren't in
// the queue, with position 0.
func (o *outlook) positions(yield func(run *model.Run, position int) bool) {
	for i, run := range o.queue {
		if !yield(run, i+1) {
			return
		}
	}

	for i, run := range o.rest() {
		if !yield(run, len(o.queue)+i+1) {
			return
		}
	}

	pending := queue.Whole(o.present.view).Runs
	queued := slices.Concat(o.queue, o.rest())
	for _, run := range without(pending, queued) {
		if !yield(run, 0) {
			return
		}
	}
}

func (o *outlook) simulatedQueue() []*model.Run { return o.queue[:min(len(o.queue), maxSimulatedRuns)] }

// simulateUntilStart advances the simulation until run starts or it's clear that it won't. complete is false if the run
// is too far back in the queue to tell.
func (o *outlook) simulateUntilStart(run *model.Run, position int) (complete bool) {
	if position <= 0 || position > maxSimulatedRuns {
		return false
	}
	return o.future.run(func(time.Time) bool { return !o.future.starts[run.ID].IsZero() })
}

// sharedOutlook returns an outlook, reusing the previous one if it was for the same view and time.
func (p *Planner) sharedOutlook(view state.View, now time.Time) *outlook {
	o := p.latestOutlook.Load()
	if o == nil || o.present.view != view || !o.present.now.Equal(now) {
		o = p.newOutlook(view, now, nil)
		p.latestOutlook.Store(o)
	}
	return o
}

// Queue returns the waiting runs. The queue comes first, in order. It's followed by the pending runs that aren't
// eligible, for example because of a limit, oldest first. A run that the user isn't allowed to see gets a hidden row if
// it's in the queue, and no row otherwise.
func (p *Planner) Queue(view state.View, now time.Time, nameOf RunNamer) iter.Seq[*model.QueueRow] {
	o := *p.sharedOutlook(view, now)
	o.nameOf = nameOf
	o.causes = map[Request]string{} // causes contain names, so users can't share them

	describe := o.entryOf
	describeHidden := o.hiddenEntryOf
	visible := map[string]bool{} // keyed by workspace
	return func(yield func(*model.QueueRow) bool) {
		for run, position := range o.positions {
			if _, known := visible[run.Workspace]; !known {
				name, _ := nameOf(run)
				visible[run.Workspace] = name != ""
			}

			row := &model.QueueRow{Run: run, Position: position, Describe: describe}
			if !visible[run.Workspace] {
				row.IsHidden = true
				row.Describe = describeHidden
			}

			if row.IsHidden && position == 0 {
				continue
			}
			if !yield(row) {
				return
			}
		}
	}
}

// QueueEntry returns the full entry for a pending run, including the runs in its way and advice on how to start sooner.
func (p *Planner) QueueEntry(view state.View, now time.Time, run *model.Run, nameOf RunNamer) *model.QueueEntry {
	o := p.newOutlook(view, now, nameOf)
	position := 0
	for other, otherPosition := range o.positions {
		if other.ID == run.ID {
			position = otherPosition
			break
		}
	}

	simulated := position > 0 && position <= maxSimulatedRuns
	entry := o.entryOf(run, position)
	entry.MaxRate = state.MaxRate(view, run.Workspace, &run.Resources) * int64(max(1, run.Size))
	if !simulated {
		return entry
	}

	at := position - 1
	entry.InTheWay = o.listBlockers(at)
	startsLater := entry.StartsAt.IsZero() || entry.StartsAt.After(now)
	if run.Group == "" && startsLater { // there is no advice for gangs, whose runs start together
		entry.Advice = o.advise(at, entry.StartsAt)
	}
	return entry
}

// entryOf returns a run's entry as it appears in a list. position is 0 for a run that isn't in the queue.
func (o *outlook) entryOf(run *model.Run, position int) *model.QueueEntry {
	e := o.hiddenEntryOf(run, position)

	o.mu.Lock()
	defer o.mu.Unlock()

	e.Name, _ = o.nameOf(run)
	e.IsHidden = false
	e.Run = run.ID
	e.Instance = run.Instance
	e.Workspace = run.Workspace
	e.User = run.User
	e.Resources = run.Resources
	e.Reason = run.Reason
	e.Gang = run.Group
	if run.Array != "" {
		if array := o.present.view.Instance(run.Array); array != nil {
			e.Array = array.Name
		}
	}

	if e.StartsAt.IsZero() {
		e.UnknownBecause = o.whyNoStartTime(run, position)
		e.Why = e.UnknownBecause
		return e
	}

	e.Why = o.explainStart(run)
	if delay := o.future.places[run.ID].delay; delay > 0 {
		e.Why += ", plus about " + describeTransfer(delay) + " to transfer its files"
	}
	return e
}

// whyNoStartTime says why a run has no expected start time. The caller must hold o.mu.
func (o *outlook) whyNoStartTime(run *model.Run, position int) string {
	if position == 0 {
		return "not queued yet: " + run.Message
	}
	if complete := o.simulateUntilStart(run, position); !complete {
		return "too many runs ahead to estimate"
	}
	return o.explainUnknownStart(run)
}

// hiddenEntryOf returns the part of a run's entry that anyone may see.
func (o *outlook) hiddenEntryOf(run *model.Run, position int) *model.QueueEntry {
	o.mu.Lock()
	defer o.mu.Unlock()

	o.simulateUntilStart(run, position) // fills in o.future.starts and o.future.places
	view := o.present.view
	place := o.future.places[run.ID]
	needs := &run.Resources
	e := &model.QueueEntry{
		IsHidden:  true,
		Position:  position,
		Since:     run.Since,
		StartsAt:  o.future.starts[run.ID].UTC(),
		EndsAt:    place.endsBy.UTC(),
		Resources: model.Resources{GPUCount: needs.GPUCount, GPUFraction: needs.GPUFraction},
		Node:      place.Node,
		Devices:   place.Devices,
	}

	if n := view.Node(place.Node); n != nil {
		e.NodeName = n.Name
	}

	// List the index of each GPU once, counting a MIG slice as its GPU.
	for _, held := range place.Devices {
		d := view.Device(held.UUID)
		if d != nil && d.Parent != "" {
			d = view.Device(d.Parent)
		}
		if d != nil {
			e.GPUs = append(e.GPUs, d.Index)
		}
	}
	slices.Sort(e.GPUs)
	e.GPUs = slices.Compact(e.GPUs)
	return e
}

// explainUnknownStart says why a run is still waiting after every run with a known end has finished.
func (o *outlook) explainUnknownStart(run *model.Run) string {
	at := slices.IndexFunc(o.future.waiting, func(w *waitingRun) bool { return w.run.ID == run.ID })
	w := o.future.waiting[at]
	if waitsForRuns := slices.Contains(shortfallWaits, w.reason.Code); !waitsForRuns {
		return w.reason.shortText()
	}

	if o.finalRound == nil {
		o.finalRound = o.future.newRound()
	}

	// Requests that fit on the same nodes have the same cause, so look it up only once.
	key := w.request.fitKey()
	key.Gang = w.request.Gang
	if _, known := o.causes[key]; !known {
		blockers := o.finalRound.findBlockers(&w.request)
		o.causes[key] = cmp.Or(o.describeEndless(blockers), o.describeEndlessDrain(w))
	}
	return cmp.Or(o.causes[key], w.reason.shortText())
}

// describeEndlessDrain returns a message if the run is waiting for a GPU that is out of service (drained) indefinitely.
// Otherwise, it returns "".
func (o *outlook) describeEndlessDrain(w *waitingRun) string {
	drains := describeDrainsInTheWay(o.future.nodes, newDemand(&w.request))
	if drains == "" || w.reason.Code != CodeWaitingForGPU {
		return ""
	}
	return w.reason.shortText() + drains
}

// describeEndless says that the blockers have no known end, as in "nb (anna) has no time limit". It returns "" if there
// are no blockers.
func (o *outlook) describeEndless(blockers []*allocation) string {
	if len(blockers) == 0 {
		return ""
	}

	// Name the run that will probably stay the longest: interactive runs first, and then the oldest.
	longest := slices.MinFunc(blockers, func(a, b *allocation) int {
		return cmp.Or(
			trueFirst(a.run.Kind == model.KindInteractive, b.run.Kind == model.KindInteractive),
			a.run.Times.Assigned.Compare(b.run.Times.Assigned),
		)
	}).run

	who := "a run in another workspace"
	if name, owner := o.nameOf(longest); name != "" {
		who = fmt.Sprintf("%s (%s)", name, owner)
	}
	if startsInSimulation := !o.future.starts[longest.ID].IsZero(); startsInSimulation {
		who += ", which starts first,"
	}

	switch {
	case len(blockers) > 1:
		return fmt.Sprintf("%s and %s have no known end time", who, words.Count(len(blockers)-1, "other run"))
	case isEnding(longest):
		return who + " is taking too long to stop"
	case longest.IsEndPostponed:
		return who + " has been extended and may be extended again"
	}
	return who + " has no time limit"
}

// listBlockers returns the active runs that must finish before o.queue[at] fits. If that run would fit now, but the
// resources are reserved for a run ahead of it in the queue, listBlockers returns the earlier run instead.
func (o *outlook) listBlockers(at int) (list []model.Blocker) {
	view := o.present.view
	r := o.present.newRound()
	add := func(run *model.Run, node, holds string, end time.Time) {
		name, owner := o.nameOf(run)
		list = append(list, model.Blocker{
			Run:    run.ID,
			Name:   name,
			Owner:  owner,
			Node:   node,
			Holds:  holds,
			EndsBy: end.UTC(),
		})
	}

	request := requestAt(view, o.queue[at], r.now)
	for _, a := range r.findBlockers(&request) {
		add(a.run, view.Node(a.run.Node).Name, describeNeeds(&a.run.Resources), a.endsBy)
	}
	if list != nil {
		return list[:min(len(list), state.MaxBlockers)]
	}

	// No active run is in the way, so replay the queue to see whether an earlier run reserves the place.
	for _, earlier := range o.queue[:at] {
		earlierRequest := requestAt(view, earlier, r.now)
		r.placeNext(&earlierRequest)
	}

	// Some reserved places only keep out the runs of one user. Put this user's into effect.
	liftOwnPlaces := r.imposeOwnPlaces(request.User)
	defer liftOwnPlaces()

	res := r.findBlockingPlace(newDemand(&request))
	if res != nil && Code(o.queue[at].Reason) == CodeWaitingForTurn {
		add(view.Run(res.request.Run), res.unreserved.info.Name, "reserved resources", time.Time{})
	}
	return list
}

// describeNeeds describes the GPUs in r, or its CPUs and memory if it has no GPUs.
func describeNeeds(r *model.Resources) string {
	switch {
	case r.IsShared():
		return words.GPUs(int64(r.GPUFraction))
	case r.GPUCount > 0:
		return words.Count(r.GPUCount, "GPU")
	}
	return words.Cores(r.AtLeast().CPUMilli) + " and " + memory(r.AtLeast().MemoryMiB)
}
