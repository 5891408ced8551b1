package lab

import (
	"slices"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// This file checks that berth keeps its four promises to users (see docs/internals/rules):
//
//  1. Saved files survive until the next start, and nothing is deleted without notice.
//  2. Healthy work isn't stopped unnecessarily or without warning.
//  3. Budgets and GPUs buy finished work.
//  4. Removed users lose all access.
//
// A broken promise is recorded as a violation. A near miss is a borderline case that is only counted.

// promiseWatch holds the records that the checks need.
type promiseWatch struct {
	people map[string]*person // keyed by name
	// told holds the events that warned an owner of a stop or a loss, keyed by run or volume ID.
	told  map[string][]model.Event
	spent map[model.Day]float64 // the paid workspace's spending, in USD
}

func newPromiseWatch() promiseWatch {
	return promiseWatch{people: map[string]*person{}, told: map[string][]model.Event{}, spent: map[model.Day]float64{}}
}

// readEvents is called with the events of each log entry. It records the warnings that users received.
func (l *lab) readEvents(_ uint64, events []state.EventRecord) {
	for i := range events {
		e := &events[i]
		l.trace(&e.Event)
		if e.Type != "run.waiting" && e.Type != "instance.in_the_way" {
			l.mayUnblockQueue = true
		}

		switch e.Type {
		case "run.ends_soon", "run.stop_requested", "run.volume_replaced", "volume.purge_soon":
			l.promises.told[e.Object] = append(l.promises.told[e.Object], e.Event)
		case "volume.purged":
			delete(l.promises.told, e.Object)
		case "instance.expires_soon":
			if p := l.promises.people[e.User]; p != nil {
				p.notices = append(p.notices, e.At)
			}
		}
	}
}

// wasTold reports whether there was an event of the given type about object. If match isn't nil, the event must also
// satisfy it.
func (l *lab) wasTold(object, event string, match func(model.Event) bool) bool {
	return slices.ContainsFunc(l.promises.told[object], func(e model.Event) bool {
		return e.Type == event && (match == nil || match(e))
	})
}

// checkStart checks that a starting run still has the disk from its earlier attempts, a retry left, and an owner.
func (l *lab) checkStart(n *node, c *container) {
	t := c.task
	v := l.View().Volume(c.run.Volume)
	hasSameDisk := v != nil && v.ID == t.volume && n.disks[v.FileID()] != nil
	if t.volume != "" && !hasSameDisk {
		t.done = 0 // the checkpoints were on that disk
		if !l.wasTold(c.run.ID, "run.volume_replaced", nil) {
			l.violate("saved files are gone", c.run,
				"it had volume %s, and starts on %s with volume %q", t.volume, n.name, c.run.Volume)
		}
	}

	t.volume = c.run.Volume
	if t.failed > t.job.retries {
		l.violate("too many retries", c.run, "it starts after %d failures, with %d retries", t.failed, t.job.retries)
	}
	if !t.job.owner.removedAt.IsZero() {
		l.violate("work of a removed person", c.run,
			"it starts after the removal at %s", words.Time(t.job.owner.removedAt))
	}
}

// checkDeletion checks that the owner either deleted the job or was warned in time that its files would be deleted.
// what describes the deleted files. volume is their volume's ID, or empty for a log.
func (l *lab) checkDeletion(j *job, what, volume string) {
	if j.deleted {
		return
	}

	isInTime := func(at time.Time) bool { return at.After(j.endedAt) && l.now.Sub(at) >= model.PurgeWarning }
	warnedOfVolume := l.wasTold(volume, "volume.purge_soon", func(e model.Event) bool { return isInTime(e.At) })
	warnedOfJob := !j.endedAt.IsZero() && slices.ContainsFunc(j.owner.notices, isInTime)
	if !warnedOfVolume && !warnedOfJob {
		l.violate("deleted without notice", nil, "%s (%s %s of %s)", what, j.kind, j.id, j.owner.name)
	}
}

// unforeseeableStops are the stop reasons that need an event but no advance warning.
var unforeseeableStops = []string{model.ReasonGPUFailed, model.ReasonGangRankEnded}

// checkWarned checks that the owner hears about a stop before the process gets SIGTERM.
func (l *lab) checkWarned(run *model.Run, reason string) {
	j := l.jobOf(run)
	if run.StoppedBy != "" || j.deleted || !j.owner.removedAt.IsZero() {
		return // a person asked for the stop, or there is no owner left to warn
	}

	// The warning must have come before now. One about the max duration doesn't cover a stop for any other reason.
	isWarning := func(e model.Event) bool {
		coversStop := e.Reason != model.ReasonMaxDuration || reason == model.ReasonMaxDuration
		return e.At.Before(l.now) && coversStop
	}
	if l.wasTold(run.ID, "run.ends_soon", isWarning) {
		return
	}

	needsNoWarning := slices.Contains(unforeseeableStops, reason) ||
		(reason == model.ReasonPreempted && run.Preemptible) ||
		(reason == model.ReasonIdle && j.isService)
	if needsNoWarning && l.wasTold(run.ID, "run.stop_requested", nil) {
		return
	}

	l.violate("stopped without a warning", run, "stopped for %s, placed at %s", reason, words.Time(run.Times.Assigned))
}

// checkQuickStop finds work that the cluster places and stops again and again. A stop is quick if it comes within a
// tick of the placement. Three quick stops in a row are a near miss: they can happen to a preemptible job that fills
// the gaps between an array's tasks. Eight in a row are a violation.
func (l *lab) checkQuickStop(c *container) {
	t := c.task
	if l.now.Sub(c.run.Times.Assigned) > tick {
		t.quickStops = 0
		t.loopStops = 0
		return
	}

	t.quickStops++
	if t.quickStops == 3 {
		l.result.NearMisses[quickStops]++
	}

	// A stop that makes way for another job's retry doesn't count toward the eight. That job's GPU really was free
	// between its failure and its retry.
	for run := range l.View().PendingRuns() {
		freshRetry := run.Restarts > 0 && l.now.Sub(run.Times.Created) <= tick
		if freshRetry && (run.Priority > c.run.Priority || run.Guaranteed) {
			return
		}
	}

	t.loopStops++
	if t.loopStops == 8 {
		l.violate("placed and stopped again and again", c.run,
			"the eighth stop in a row soon after the placement on %s", c.run.Node)
	}
}

// countMoney adds what the paid workspace's processes cost during the next interval, which never spans midnight.
func (l *lab) countMoney(elapsed time.Duration) {
	for c := range l.containers() {
		j := c.task.job
		if j.owner.workspace != paidWorkspace || c.startedAt.IsZero() {
			continue
		}

		isBroken := func(d model.DeviceAllocation) bool { return l.node(c.run.Node).brokenGPUs[d.UUID] }
		if slices.ContainsFunc(c.run.Devices, isBroken) {
			continue // time with a broken GPU is free
		}

		// Whatever part of the interval was prepaid is charged to the day of the placement, and the rest to today.
		rate := gpuPrice * float64(j.gpus)
		prepaidLeft := max(c.prepaid-c.age(l.now), 0)
		prepaid := min(prepaidLeft, elapsed)
		l.spend(c.run.Times.Assigned, rate*prepaid.Hours())
		l.spend(l.now, rate*(elapsed-prepaid).Hours())
	}
}

// spend charges usd to the day that contains at, and checks that day's budget.
func (l *lab) spend(at time.Time, usd float64) {
	date := model.DayOf(at)
	limit := float64(paidWorkspace.dailyBudget) + 0.01 // allow one cent over
	before := l.promises.spent[date]
	l.promises.spent[date] += usd
	if before <= limit && before+usd > limit {
		l.violate("a budget is overrun", nil,
			"processes have cost $%.2f of the $%d for %s", before+usd, paidWorkspace.dailyBudget, date)
	}
}

// checkGone checks that a removed person has no containers left.
func (l *lab) checkGone(p *person) {
	for c := range l.containers() {
		if c.task.job.owner == p {
			l.violate("work of a removed person", c.run, "it still runs a minute after the removal")
		}
	}
}

// checkNotebookRefusal checks that a notebook wasn't refused because its owner's sweeps (job arrays) used up the GPU
// limit. code is the error code from opening the notebook, or "" if it was accepted.
func (l *lab) checkNotebookRefusal(p *person, code model.Code) {
	var sweeps, others int64 // GPU counts
	for run := range l.View().ActiveRuns(p.workspace.id) {
		if run.User != p.name {
			continue
		}
		if run.Array != "" {
			sweeps += int64(len(run.Devices))
		} else {
			others += int64(len(run.Devices))
		}
	}

	for run := range l.View().PendingRuns() {
		if run.User == p.name && l.jobOf(run).isNotebook {
			others += int64(run.Resources.GPUCount)
		}
	}

	if code == model.CodeConcurrency && sweeps > 0 && others < p.workspace.userGPUs {
		l.violate("own sweep blocks a notebook", nil,
			"the notebook of %s is refused while her sweeps have %d GPUs", p.name, sweeps)
	}
}

// checkVictims checks the scheduler's choice of victims: the runs that it's about to preempt so that a workspace can
// have its guaranteed GPUs. It's a violation if some node has cheaper victims (see hasCheaperVictims).
//
// That is only a near miss if a rival may need the node. A rival is a run with an older claim, or one that the same
// scheduler round places there.
//
// Only the simple case is judged: the round has a single claim, it's for a run's first attempt, and no run has been
// warned yet that its GPUs are being reclaimed.
func (l *lab) checkVictims(placements []state.Placement) {
	// A claim is a preemption for any reason other than priority.
	claims := slices.DeleteFunc(slices.Clone(placements), func(p state.Placement) bool {
		isClaim := p.Suggestion.Kind == state.SuggestPreempt && p.Suggestion.PreemptReason != model.PreemptForPriority
		return !isClaim
	})
	if len(claims) != 1 || claims[0].Suggestion.PreemptReason != model.PreemptForGuarantee {
		return
	}

	view := l.View()
	run := view.Run(claims[0].Run)
	var victims []*model.Run
	for _, id := range claims[0].Suggestion.Victims {
		victims = append(victims, view.Run(id))
	}

	isWarned := func(r *model.Run) bool { return r.Warnings.Of(model.ReasonGPUsReclaimed) != nil }
	hasWarnedRun := func(n *node) bool { return slices.ContainsFunc(n.runs, isWarned) }
	if run.Attempt > 1 || len(victims) == 0 || slices.ContainsFunc(l.nodes, hasWarnedRun) {
		return
	}

	nearMiss := false
	for i, n := range l.nodes {
		if !l.hasCheaperVictims(i, run, victims, placedGPUs(placements, n)) {
			continue
		}

		isRival := func(p state.Placement) bool { return p.Run != run.ID && p.Suggestion.Node == n.name }
		if l.hasOlderClaimQueued(run) || slices.ContainsFunc(placements, isRival) {
			nearMiss = true
			continue
		}

		gpus, _ := l.costOfStop(victims)
		l.violate("a guarantee takes too much", run,
			"it stops runs with %d GPUs, where fewer on %s would do", gpus, n.name)
		return
	}

	if nearMiss {
		l.result.NearMisses[costlyVictims]++
	}
}

// hasCheaperVictims reports whether run would fit on a node by stopping runs that, compared with victims, hold fewer
// GPUs and lose at most half as much work. taken is the number of the node's GPUs that still look free, but that the
// same scheduler round gives to other runs.
func (l *lab) hasCheaperVictims(nodeIndex int, run *model.Run, victims []*model.Run, taken int) bool {
	gpus, work := l.costOfStop(victims)
	borrowed := slices.DeleteFunc(slices.Clone(l.nodes[nodeIndex].runs), func(r *model.Run) bool {
		return !r.MustYieldGPUsTo(run.Workspace)
	})

	// Try every non-empty subset of the runs on borrowed GPUs. set is a bit mask of indexes in borrowed.
	for set := 1; set < 1<<len(borrowed); set++ {
		var others []*model.Run
		for bit, r := range borrowed {
			if set>>bit&1 == 1 {
				others = append(others, r)
			}
		}

		otherGPUs, otherWork := l.costOfStop(others)
		cheaper := otherGPUs < gpus && 2*otherWork <= work
		if !cheaper {
			continue
		}

		isStopped := func(r *model.Run) bool { return slices.Contains(others, r) }
		free := l.findFreeGPUs("", l.now.Add(2*week), isStopped)
		if free[nodeIndex]-taken >= run.Resources.GPUCount {
			return true
		}
	}
	return false
}

// placedGPUs returns how many of a node's free GPUs the placements use.
func placedGPUs(placements []state.Placement, n *node) (gpus int) {
	for _, p := range placements {
		if s := p.Suggestion; s.Node == n.name && s.Kind == state.SuggestPlace {
			gpus += len(s.Devices)
		}
	}
	return gpus
}

// costOfStop returns how many GPUs the runs hold, counting whole gangs, and how much work stopping them would lose.
func (l *lab) costOfStop(runs []*model.Run) (gpus int, work int64) {
	for _, r := range runs {
		gpus += len(r.Devices) * max(1, r.Size)
		work += r.LostWork(l.now)
	}
	return gpus, work
}
