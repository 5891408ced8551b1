package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"berth/gpu"
	"berth/internal/message"
	"berth/model"
	"berth/state/fit"
	"berth/state/memdb"
)

// A pending run reclaims resources from active runs on one of the grounds in model/queue_preempt.go.
//
// A reclaim has two steps. Each step is a suggestion, which the scheduler sends in a log entry. The first suggestion warns
// the runs that hold the needed resources, the victims. A suggestion after the end of the warning stops the victims. Both
// steps check all conditions (checkPreemption). If no run needs the GPUs any more, the second suggestion doesn't come, and a
// Tick (the command that does all work that is due) removes the warning. A ground without a warning time skips the first step.

// MayMakeRoom reports whether active runs might make room for a pending run that a limit holds back.
func MayMakeRoom(in memdb.Reader, waiting *model.Run) bool {
	for g := model.PreemptForGuarantee; g.IsValid(); g++ {
		if HasPreemptReason(in, waiting, g, true) {
			return true
		}
	}
	return false
}

// HasPreemptReason is a cheap test of whether a search for victims could succeed. limited says that a limit holds the run back.
// For a new claim to a guarantee when no limit is in the way, use GuaranteeLeft.
func HasPreemptReason(in memdb.Reader, waiting *model.Run, g model.PreemptReason, limited bool) bool {
	hasVictimIn := func(index string) bool {
		return memdb.First(memdb.Filter(runs.Scan(in, index), func(r *model.Run) bool { return g.Against(r, waiting) == g })) != nil
	}

	switch g {
	case waiting.ActivePreemptReason():
		return true
	case model.PreemptForGuarantee:
		needs := waiting.Resources.GPUMilli() * int64(max(1, waiting.Size))
		return limited && needs > 0 && hasClusterLimit(in) && needs <= GuaranteeLeft(in, waiting.Workspace)
	case model.PreemptForPriority:
		lowest := memdb.First(runs.Scan(in, "preemptible"))
		return lowest != nil && lowest.HoldingPriority() < waiting.Priority && (!limited || arePreemptibleUnderLimits(in, waiting))
	case model.PreemptOvertakers:
		return isBound(waiting) && hasVictimIn("overtaking")
	case model.PreemptOwnArray:
		return limited && waiting.Kind == model.KindInteractive && hasVictimIn("node")
	default:
		return false
	}
}

func preemptibleKey(r *model.Run) []byte {
	if !r.Preemptible || !r.Phase.IsActive() {
		return nil
	}
	return memdb.Key(uint64(max(0, r.HoldingPriority()+1-model.MinPriority)), r.ID) // #nosec G115 -- not negative
}

// arePreemptibleUnderLimits reports whether each limit that holds a run back counts some preemptible runs.
func arePreemptibleUnderLimits(in memdb.Reader, waiting *model.Run) bool {
	needs := runTotalsOf(&waiting.Resources)
	return !slices.ContainsFunc(activeLimitsOf(in, workspaces.Get(in, "id", waiting.Workspace), waiting.User), func(l activeLimit) bool {
		held := CountRuns(in, l.scope, RunsActive)
		return held.Preemptible == 0 && needs.milli(l.Limit) > 0 && held.plus(needs).milli(l.Limit) > l.value*1000
	})
}

// preempt warns or stops the victims of a run, or of all ranks of a gang. If one of the victims may not be stopped, no
// victim is warned or stopped.
func (t placer) preempt(ranks []Placement) {
	t.runs.applyGuarantees() // earlier placements of the entry count
	victims, reason, why := t.checkPreemption(ranks)
	waiting := runs.Get(t, "id", ranks[0].Run)
	ground := ranks[0].Suggestion.PreemptReason
	for i := range ranks {
		t.setBlockers(ranks[i].Run, nil)
		run := runs.Get(t, "id", ranks[i].Run)
		if reason != "" {
			t.runs.setWaiting(run, reason, why)
			continue
		}

		t.runs.setWaitingReason(run, model.ReasonWaitingForBorrowedGPUs, message.Plain(ranks[i].Suggestion.Message), true)
		if n := *runs.Get(t, "id", run.ID); n.PreemptReason != ground || n.Guaranteed != (ground == model.PreemptForGuarantee) {
			n.PreemptReason = ground
			n.Guaranteed = ground == model.PreemptForGuarantee
			t.runs.put(&n)
		}
	}

	end, areWarned := PreemptionEnd(ground, victims, t.at)
	for _, v := range victims {
		rule := ground.Rule()
		inst := instances.Get(t, "id", v.Instance)
		why := t.runs.explainPreemption(v, waiting, ground)
		switch w := v.Warnings.Of(rule.StopReason); {
		case !areWarned && (w == nil || !w.EndsAt.Equal(end)):
			t.runs.warn(v, model.Warning{Reason: rule.StopReason, EndsAt: end, Text: message.Plain(why)})
		case end.After(t.at):
		case ground == model.PreemptForPriority && v.IsIdleService():
			t.runs.stop(v, model.ReasonIdle, "preempted by another run while idle")
		case rule.Requeues(inst) || v.Spec.IsService():
			t.runs.stop(v, rule.StopReason, why)
		default:
			t.instances.stop(inst, rule.StopReason, why)
		}
	}

	if len(victims) > 0 && !end.After(t.at) {
		t.restarter.notePreemption(waiting)
	}
}

// leadingPreemptionSize returns how many of the first placements reclaim GPUs for one pending run or one gang.
func (t placer) leadingPreemptionSize(placements []Placement) (n int) {
	for group := ""; n < len(placements) && placements[n].Suggestion.Kind == SuggestMakeRoom; n++ {
		run := t.pendingRun(&placements[n])
		if run == nil || n > 0 && (group == "" || run.Group != group) {
			break
		}
		group = run.Group
	}
	return n
}

// PreemptionEnd returns when the victims of a run are stopped, and whether all victims have a warning already. All
// victims are stopped together, so that no run is stopped in vain.
func PreemptionEnd(g model.PreemptReason, victims []*model.Run, now time.Time) (end time.Time, areWarned bool) {
	for _, v := range victims {
		w := v.Warnings.Of(g.Rule().StopReason)
		if w == nil {
			return now.Add(g.Rule().WarningTime), g.Rule().WarningTime == 0
		}
		if w.EndsAt.After(end) {
			end = w.EndsAt
		}
	}
	return end, true
}

const reasonPreemptionRefused = "reclaim_refused"

// checkPreemption returns the victims of a run or a gang, with all ranks of their gangs, or why the run may stop no run.
func (t placer) checkPreemption(ranks []Placement) (victims []*model.Run, reason, message string) {
	added := int64(0) // thousandths of GPUs that don't count for the guarantee yet
	for i := range ranks {
		run := runs.Get(t, "id", ranks[i].Run)
		s := &ranks[i].Suggestion
		if len(ranks) != max(1, run.Size) || slices.ContainsFunc(ranks[:i], func(p Placement) bool { return p.Run == run.ID }) {
			return nil, "waiting_for_gang", fmt.Sprintf("waiting for resources for %d ranks", run.Size)
		}
		if !s.PreemptReason.IsValid() || s.PreemptReason != ranks[0].Suggestion.PreemptReason {
			return nil, reasonPreemptionRefused, "can't preempt: all ranks in a gang must have the same reason for preempting other runs"
		}

		if !run.Guaranteed {
			added += run.Resources.GPUMilli()
		}
		if s.PreemptReason == model.PreemptForGuarantee && (run.Resources.GPUCount == 0 || added > GuaranteeLeft(t, run.Workspace)) {
			return nil, reasonPreemptionRefused, "can't preempt: the run isn't covered by the workspace's GPU guarantee"
		}

		named, allowed := t.victimsOf(run, s)
		if !allowed {
			return nil, reasonPreemptionRefused, "the blocking runs can't be preempted"
		}

		victims = WithGangs(t, append(victims, named...))
		if !SparedUntil(t, run, victims, t.at).IsZero() {
			return nil, model.ReasonCrashLoop, "can't preempt newly started runs after a crash"
		}
	}

	if reason, message = t.checkStartWithout(ranks, t.leavingRuns(victims)); reason != "" {
		return nil, reason, message
	}
	return victims, "", ""
}

// checkStartWithout returns why a run or a gang still couldn't start after some runs have left; empty: it could.
func (t placer) checkStartWithout(ranks []Placement, leaving []*model.Run) (reason, message string) {
	t.flushBooks()
	books := t.view().booksWithout(leaving, t.at)
	var planned []*model.Run // the ranks so far, as if they were placed
	for i := range ranks {
		run := *runs.Get(t, "id", ranks[i].Run)
		s := &ranks[i].Suggestion
		request := newAdmissionRequest(t, &run, s, t.at)
		request.needs.Add(&run.Resources, int64(i))
		request.gangSize = 0 // request.needs already includes the earlier ranks of the gang
		request.leaving = leaving
		if denial := checkAdmission(t, books, request); denial != nil {
			return string(denial.Code), denial.Message
		}

		run.Node, run.Devices, run.Resources = s.Node, s.Devices, GrantOn(t, s.Node, run.Resources)
		if !t.fitsWithout(&run, leaving, planned) {
			return reasonPreemptionRefused, "preempting other runs wouldn't free enough resources"
		}
		if reason, message = t.calendar.check(&run, nodes.Get(t, "id", s.Node), s.Devices, leaving...); reason != "" {
			return reason, message
		}
		planned = append(planned, &run)
	}
	return "", ""
}

// victimsOf returns the runs that a suggestion names, except for runs that end anyway, and whether the pending run
// may stop these victims.
func (t placer) victimsOf(run *model.Run, s *Suggestion) (victims []*model.Run, allowed bool) {
	for _, id := range s.Victims {
		switch v := runs.Get(t, "id", id); {
		case v == nil || v.Phase.IsTerminal() || v.Desired == model.RunDesiredStopped:
		case s.PreemptReason.Against(v, run) == 0:
			return nil, false
		default:
			victims = append(victims, v)
		}
	}

	if s.PreemptReason != model.PreemptForGuarantee {
		return victims, true
	}

	// A victim that isn't filling a cluster limit must be holding GPUs on the run's node.
	full := t.fullClusterLimits(run)
	local := slices.DeleteFunc(slices.Clone(victims), func(v *model.Run) bool {
		return slices.ContainsFunc(full, func(l activeLimit) bool { return l.scope.includes(v) && runTotalsOf(&v.Resources).milli(l.Limit) > 0 })
	})

	if slices.ContainsFunc(local, func(v *model.Run) bool { return v.Node != s.Node || v.Resources.GPUCount == 0 }) {
		return nil, false
	}
	return victims, len(local) == 0 || gpuPartOf(t, nodes.Get(t, "id", s.Node)).CanPreemptFrom(&run.Resources, local)
}

// fullClusterLimits returns the cluster's limits that have no room for a run and its gang, beside the active runs and
// those with reserved places.
func (t placer) fullClusterLimits(run *model.Run) []activeLimit {
	return slices.DeleteFunc(activeLimitsOf(t, t.workspace(run.Workspace), run.User), func(l activeLimit) bool {
		if l.scope.Workspace != "" {
			return true
		}

		held := CountRuns(t, l.scope, RunsActive).RunTotals
		held.Add(&run.Resources, int64(max(1, run.Size)))
		for r := range t.view().PendingRuns() {
			if r.PlaceReserved && l.scope.includes(r) && cmp.Or(r.Group, r.ID) != cmp.Or(run.Group, run.ID) {
				held.Add(&r.Resources, 1)
			}
		}
		return held.milli(l.Limit) <= l.value*1000
	})
}

// leavingRuns returns the active runs that end before a reclaiming run starts: its victims, the stopping runs, and the
// warned victims of other runs.
func (t placer) leavingRuns(victims []*model.Run) []*model.Run {
	return slices.Collect(memdb.Filter(runs.Scan(t, "node"), func(r *model.Run) bool {
		return r.Phase.IsActive() && (r.Desired == model.RunDesiredStopped || r.Warnings.Of(model.ReasonGPUsReclaimed) != nil || slices.Contains(victims, r))
	}))
}

// fitsWithout reports whether a run will fit on its node and devices beside the planned runs, when some runs have left.
func (t placer) fitsWithout(run *model.Run, leaving, planned []*model.Run) bool {
	node := nodes.Get(t, "id", run.Node)
	if node == nil || fit.NodeStatus(node) != 0 || !mayRunOn(t, run, node) || !matchesRequest(run, run.Devices) {
		return false
	}

	cpu := node.Facts.CPUMilli
	memory := node.Facts.MemoryMiB
	held := map[string]int{}
	for _, r := range slices.Concat(slices.Collect(runs.Scan(t, "node", node.ID)), planned, []*model.Run{run}) {
		if r.Node != node.ID || r.Phase.IsTerminal() || slices.Contains(leaving, r) {
			continue
		}
		cpu = cpu - r.Resources.CPUMilli
		memory = memory - r.Resources.MemoryMiB
		for _, a := range r.Devices {
			held[a.UUID] += a.Milli
		}
	}

	return cpu >= 0 && memory >= 0 && !slices.ContainsFunc(run.Devices, func(a model.DeviceAllocation) bool {
		d := devices.Get(t, "id", a.UUID)
		return d == nil || d.Node != node.ID || held[a.UUID] > gpu.MilliPerDevice || fit.IsKeptOff(d, run, node.Facts.OnFault) ||
			(fit.DeviceStatus(d)|fit.CheckHardware(&d.Info, &run.Resources))&^(fit.DeviceReleasing|fit.DeviceFaulty) != 0
	})
}

// explainPreemption tells the owner of a victim why the run is stopped, and what follows.
func (t runRules) explainPreemption(victim, waiting *model.Run, g model.PreemptReason) string {
	why := strings.ReplaceAll(cmp.Or(g.Against(victim, waiting), g).Rule().StopMessage, "{run}", instanceName(t, waiting))
	if g == model.PreemptForGuarantee && victim.Resources.GPUCount == 0 {
		why = "preempted for another workspace's GPU guarantee (cluster run limit reached)"
	}

	switch inst := instances.Get(t, "id", victim.Instance); {
	case victim.Spec.IsService():
		return why
	case g.Rule().Requeues(inst):
		return why + "; will be requeued"
	case inst.Volume != "":
		return why + "; files are kept. To restart: berth start " + inst.Name
	default:
		return why + "; files aren't kept (no volume). To restart: berth start " + inst.Name
	}
}

// preemptionSlack is how long after the end of a warning the scheduler can still stop a run without a new warning.
const preemptionSlack = 30 * time.Second

// preemptionExpiresAt returns when a Tick removes the warning of a victim that wasn't stopped; zero: never.
func preemptionExpiresAt(r *model.Run) time.Time {
	if r.Warnings.Of(model.ReasonGPUsReclaimed) == nil || !r.Phase.IsActive() || r.Desired == model.RunDesiredStopped {
		return time.Time{}
	}
	return r.Warnings.Of(model.ReasonGPUsReclaimed).EndsAt.Add(preemptionSlack)
}

func (t runRules) tickPreemption(r *model.Run) {
	t.withdrawWarning(r, model.ReasonGPUsReclaimed, "preemption canceled")
}

// NextPreemptionEnd returns the first end of a warning about borrowed GPUs after a time; zero: there is none.
func NextPreemptionEnd(in memdb.Reader, after time.Time) time.Time {
	for r := range runs.Scan(in, "reclaimed") {
		if end := r.Warnings.Of(model.ReasonGPUsReclaimed).EndsAt; end.After(after) {
			return end
		}
	}
	return time.Time{}
}
