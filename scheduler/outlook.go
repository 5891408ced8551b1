package scheduler

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
	"berth/scheduler/queue"
	"berth/state"
)

// RunNamer returns the name and the owner of a run's instance; both are empty if the reader may not see the run.
type RunNamer = func(*model.Run) (name, owner string)

// maxSimulatedRuns is the length of the part of the queue that gets expected starts.
const maxSimulatedRuns = 400

// outlook has the expected starts of the waiting runs, from a simulation.
type outlook struct {
	present    *simulation  // before the first step, without a queue
	queue      []*model.Run // in order
	future     *simulation  // after the last step
	final      *round       // on the hosts of future; nil: not needed so far
	isComplete bool         // the simulation didn't stop at maxWork
	nameOf     RunNamer
	causes     map[Request]string // cache of explainUnknownStart
}

func (p *Planner) newOutlook(view state.View, now time.Time, nameOf RunNamer) *outlook {
	o := &outlook{present: p.newSimulation(view, now), queue: queue.Sort(view, queue.Eligible(view, now, nil)), nameOf: nameOf, causes: map[Request]string{}}
	o.future = o.present.withQueue(o.simulatedQueue())
	return o
}

func (o *outlook) simulatedQueue() []*model.Run { return o.queue[:min(len(o.queue), maxSimulatedRuns)] }

// wholeOutlook simulates the whole queue, unless the previous call had the same view and the same time.
func (p *Planner) wholeOutlook(view state.View, now time.Time) *outlook {
	o := p.latestOutlook.Load()
	if o == nil || o.present.view != view || !o.present.now.Equal(now) {
		o = p.newOutlook(view, now, nil)
		o.isComplete = o.future.run(func(time.Time) bool { return false })
		p.latestOutlook.Store(o)
	}
	return o
}

// Queue returns the waiting runs with their expected starts: first the queue in its order, then the pending runs that
// aren't eligible, for example because of a limit. A run that the reader may not see has a hidden entry if the run is
// in the queue, and else no entry.
func (p *Planner) Queue(view state.View, now time.Time, nameOf RunNamer) (entries []*model.QueueEntry) {
	o := *p.wholeOutlook(view, now)
	o.nameOf, o.causes = nameOf, map[Request]string{} // the causes contain names
	isListed := map[string]bool{}
	add := func(run *model.Run, position int) {
		if name, _ := nameOf(run); name != "" && !isListed[run.ID] {
			entries, isListed[run.ID] = append(entries, o.entryOf(run, position)), true
		} else if name == "" && position > 0 {
			entries = append(entries, o.hiddenEntryOf(run, position))
		}
	}
	for i, run := range o.queue {
		add(run, i+1)
	}
	for run := range view.PendingRuns() {
		add(run, 0)
	}
	return entries
}

// QueueEntry returns the entry of a pending run, with the runs in its way and with advice.
func (p *Planner) QueueEntry(view state.View, now time.Time, run *model.Run, nameOf RunNamer) *model.QueueEntry {
	o := p.newOutlook(view, now, nameOf)
	at := slices.IndexFunc(o.queue, func(r *model.Run) bool { return r.ID == run.ID })
	if at < 0 || at >= maxSimulatedRuns {
		return o.entryOf(run, at+1)
	}
	o.isComplete = o.future.run(func(time.Time) bool { return !o.future.starts[run.ID].IsZero() })
	entry := o.entryOf(run, at+1)
	entry.InTheWay = o.listBlockers(at)
	if run.Group == "" && (entry.StartsAt.IsZero() || entry.StartsAt.After(now)) {
		entry.Advice = o.advise(at, entry.StartsAt)
	}
	return entry
}

// entryOf returns the entry of a run for a list. position is 0 for a run that isn't in the queue.
func (o *outlook) entryOf(run *model.Run, position int) *model.QueueEntry {
	e := o.hiddenEntryOf(run, position)
	e.Name, _ = o.nameOf(run)
	e.IsHidden, e.Run, e.Instance, e.Workspace, e.User = false, run.ID, run.Instance, run.Workspace, run.User
	e.Resources, e.Reason, e.OnWait = run.Resources, run.Reason, state.WaitPolicyOf(o.present.view, run)
	if run.Array != "" {
		if array := o.present.view.Instance(run.Array); array != nil {
			e.Array = array.Name
		}
	}
	switch {
	case !e.StartsAt.IsZero():
		e.Why = o.explainStart(run)
	case position == 0:
		e.UnknownBecause = "it isn't in the queue yet: " + run.Message
	case position > maxSimulatedRuns || !o.isComplete:
		e.UnknownBecause = "too many runs start or end before it"
	default:
		e.UnknownBecause = o.explainUnknownStart(run)
	}
	e.Why = cmp.Or(e.Why, e.UnknownBecause)
	return e
}

// explainUnknownStart says why a run still waits when all runs with a known end have ended.
func (o *outlook) explainUnknownStart(run *model.Run) string {
	w := &o.future.waiting[slices.IndexFunc(o.future.waiting, func(w waitingRun) bool { return w.run.ID == run.ID })]
	if !slices.Contains(shortageWaits, w.reason.Code) {
		return cmp.Or(w.reason.Summary, w.reason.Message)
	}
	key := w.request.withoutOwner()
	key.Gang = w.request.Gang
	if o.final == nil {
		o.final = o.future.newRound()
	}
	if _, known := o.causes[key]; !known {
		o.causes[key] = cmp.Or(o.describeEndless(o.final.findBlockers(&w.request)), o.describeEndlessDrain(w))
	}
	return cmp.Or(o.causes[key], w.reason.Summary, w.reason.Message)
}

// describeEndlessDrain returns a message if a run waits for a GPU whose drain has no end; otherwise the result is empty.
func (o *outlook) describeEndlessDrain(w *waitingRun) string {
	if drains := describeDrainsInTheWay(o.future.hosts, newDemand(&w.request)); drains != "" && w.reason.Code == CodeWaitingForGPU {
		return cmp.Or(w.reason.Summary, w.reason.Message) + drains
	}
	return ""
}

// describeEndless says that runs have no known end, as in "nb (anna) has no end"; empty: there are no such runs.
func (o *outlook) describeEndless(blockers []*allocation) string {
	if len(blockers) == 0 {
		return ""
	}
	first := slices.MaxFunc(blockers, func(a, b *allocation) int { // the run that will probably stay longest
		return cmp.Or(cmp.Compare(boolToInt(a.run.Kind == model.KindInteractive), boolToInt(b.run.Kind == model.KindInteractive)),
			b.run.Times.Assigned.Compare(a.run.Times.Assigned))
	}).run
	who := "a run of another workspace"
	if name, owner := o.nameOf(first); name != "" {
		who = fmt.Sprintf("%s (%s)", name, owner)
	}
	if !o.future.starts[first.ID].IsZero() {
		who += ", which starts first,"
	}
	switch {
	case len(blockers) > 1:
		return fmt.Sprintf("%s and %s have no end", who, words.Count(len(blockers)-1, "other run"))
	case isEnding(first):
		return who + " takes too long to stop"
	case first.IsEndPostponed:
		return "the end of " + strings.TrimSuffix(who, ",") + " was postponed before"
	}
	return who + " has no end"
}

// listBlockers returns the active runs that must end before the run at an index of the queue fits. If the run would fit
// now, the result has the run for which the place is reserved.
func (o *outlook) listBlockers(at int) (list []model.Blocker) {
	view, r := o.present.view, o.present.newRound()
	add := func(run *model.Run, node, holds string, end time.Time) {
		name, owner := o.nameOf(run)
		list = append(list, model.Blocker{Name: name, Owner: owner, Node: node, Holds: holds, EndsBy: end.UTC()})
	}
	request := RequestForRun(view, o.queue[at])
	for _, a := range r.findBlockers(&request) {
		add(a.run, view.Node(a.run.Node).Name, describeNeeds(&a.run.Resources), a.endsBy)
	}
	if list != nil {
		return list[:min(len(list), state.MaxBlockers)]
	}
	for _, earlier := range o.queue[:at] {
		r.placeNext(new(RequestForRun(view, earlier)))
	}
	defer r.imposeOwnPlaces(request.User)()
	if res := r.findBlocking(newDemand(&request)); res != nil && Code(o.queue[at].Reason) == CodeWaitingForTurn {
		add(view.Run(res.request.Run), res.unreserved.node.Name, "a reserved place", time.Time{})
	}
	return list
}

func describeNeeds(r *model.Resources) string {
	switch {
	case r.IsShared():
		return words.GPUs(int64(r.GPUShare))
	case r.GPUCount > 0:
		return words.Count(r.GPUCount, "GPU")
	}
	return words.Cores(r.CPUMilli) + " and " + memory(r.MemoryMiB)
}

// change is a setting that the owner of a waiting run could choose.
type change struct {
	flags string
	apply func(*model.Run)
}

// advise returns changes with which the run at an index of the queue starts before the expected time (zero: unknown).
// Each piece of advice is the result of a simulation. Of each kind of change, advise returns the smallest change with
// which the run starts now, or else the smallest change that helps.
func (o *outlook) advise(at int, expected time.Time) (all []model.Advice) {
	now, work := o.present.now, 0
	startWith := func(c change, before time.Time) time.Time {
		run, queue := o.queue[at], slices.Clone(o.simulatedQueue())
		for i, other := range queue {
			if other == run || run.Array != "" && other.Array == run.Array { // the members of an array change together
				queue[i] = new(*other)
				c.apply(queue[i])
			}
		}
		s := o.present.withQueue(queue)
		s.work = work
		s.run(func(next time.Time) bool {
			return !s.starts[run.ID].IsZero() || !before.IsZero() && !next.Before(before)
		})
		work = s.work
		if start := s.starts[run.ID]; expected.IsZero() || start.Before(expected) {
			return start
		}
		return time.Time{} // for example, lent GPUs come back no sooner for a smaller run
	}
	for _, kind := range possibleChanges(o.queue[at], o.present.hosts) {
		best, before := startWith(kind[len(kind)-1], expected), expected
		if best.IsZero() {
			continue
		}
		if best.Equal(now) {
			before = now
		}
		advice := model.Advice{Flags: kind[len(kind)-1].flags, StartsAt: best.UTC()}
		for _, c := range kind[:len(kind)-1] {
			if start := startWith(c, before); !start.IsZero() {
				advice = model.Advice{Flags: c.flags, StartsAt: start.UTC()}
				break
			}
		}
		if advice.StartsAt.Equal(now) {
			advice.StartsAt = time.Time{}
		}
		all = append(all, advice)
	}
	return all
}

const (
	// adviceLifetime is added to an advised max duration in the simulation, so that the advice is still true when the user
	// follows the advice.
	adviceLifetime  = 5 * time.Minute
	maxAdvisedGPUs  = 15
	maxAdvisedTypes = 4
)

// possibleChanges returns a list for each kind of change, the smallest change first. No list is empty.
func possibleChanges(run *model.Run, hosts []host) (kinds [][]change) {
	var durations, counts, fewerCores, lessMemory []change
	// The message of a run that waits for a reservation already suggests a max duration (describeObstacle).
	hasHint := strings.Contains(run.Message, "with --max-duration ")
	for _, text := range strings.Fields("24h 12h 8h 6h 4h 3h 2h 1h 30m 15m") {
		d, _ := time.ParseDuration(text) // the texts are valid
		if seconds := int64((d + adviceLifetime).Seconds()); !hasHint && (run.Spec.MaxDuration == 0 || seconds < run.Spec.MaxDuration) {
			durations = append(durations, change{"--max-duration " + text, func(r *model.Run) { r.Spec.MaxDuration = seconds }})
		}
	}
	needs := &run.Resources
	for n := min(needs.GPUCount-1, maxAdvisedGPUs); n > 0; n-- {
		counts = append(counts, change{fmt.Sprint("--gpus ", n), func(r *model.Run) { r.Resources.GPUCount = n }})
	}
	for eighths := int64(7); eighths > 0; eighths-- {
		if n := needs.CPUMilli * eighths / 8 / 1000; n > 0 && Code(run.Reason) == CodeWaitingForCPU {
			fewerCores = append(fewerCores, change{fmt.Sprint("--cpus ", n), func(r *model.Run) { r.Resources.CPUMilli = 1000 * n }})
		}
		if n := needs.MemoryMiB * eighths / 8 / 1024; n > 0 && Code(run.Reason) == CodeWaitingForMemory {
			lessMemory = append(lessMemory, change{fmt.Sprintf("--memory %dGiB", n), func(r *model.Run) { r.Resources.MemoryMiB = 1024 * n }})
		}
	}
	kinds = [][]change{durations, counts, fewerCores, lessMemory}
	if needs.NodeSelector != "" {
		kinds = append(kinds, []change{{"--on any", func(r *model.Run) { r.Resources.NodeSelector = "" }}})
	}
	for _, name := range otherTypes(needs, hosts) {
		kinds = append(kinds, []change{{"--gpu-type " + model.ShellWord(name), func(r *model.Run) { r.Resources.GPUType = name }}})
	}
	return slices.DeleteFunc(kinds, func(kind []change) bool { return len(kind) == 0 })
}

// otherTypes returns types of whole GPUs in the cluster that a request for certain types doesn't accept.
func otherTypes(needs *model.Resources, hosts []host) (types []string) {
	if needs.GPUType == "" || needs.GPUCount == 0 {
		return nil
	}
	d := newDemand(&Request{Resources: model.Resources{GPUCount: 1, GPUType: needs.GPUType}})
	for i := range hosts {
		for j := range hosts[i].devices {
			info := &hosts[i].node.Devices[j].Info
			if hosts[i].devices[j].isUsable() && !gpu.NamesMIG(info.Type) && !d.matches(info) && !slices.Contains(types, info.Type) {
				types = append(types, info.Type)
			}
		}
	}
	slices.Sort(types)
	return types[:min(len(types), maxAdvisedTypes)]
}
