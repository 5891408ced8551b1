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

// A pending run can preempt active runs for one of the reasons in model/queue_preempt.go. The runs that it preempts
// are called its victims.
//
// Preemption takes two steps, each of which the scheduler suggests in a log entry. The first suggestion warns the
// victims. The second, sent once the warning has run out, stops them. Both steps check every condition (see
// checkPreemption). If nobody needs the resources anymore, the second suggestion never comes, and the Tick command
// withdraws the warning. A reason that has no warning time skips the first step.

// MayMakeRoom reports whether preempting active runs might unblock a pending run that is held back by a limit.
func MayMakeRoom(in memdb.Reader, waiting *model.Run) bool {
	for g := model.PreemptForGuarantee; g.IsValid(); g++ {
		if HasPreemptReason(in, waiting, g, true) {
			return true
		}
	}
	return false
}

// HasPreemptReason is a cheap test of whether a search for victims could succeed for the given reason. Set limited if
// the waiting run is held back by a limit. To test a new claim on a guarantee when no limit is in the way, use
// GuaranteeLeft instead.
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

// preemptibleKey is a run's key in the "preemptible" index, which sorts the lowest priority first.
func preemptibleKey(r *model.Run) []byte {
	if !r.Preemptible || !r.Phase.IsActive() {
		return nil
	}
	return memdb.Key(uint64(max(0, r.HoldingPriority()+1-model.MinPriority)), r.ID) // #nosec G115 -- not negative
}

// arePreemptibleUnderLimits reports whether every limit that holds back the waiting run has at least one preemptible
// run counting against it.
func arePreemptibleUnderLimits(in memdb.Reader, waiting *model.Run) bool {
	needs := runTotalsOf(&waiting.Resources)
	return !slices.ContainsFunc(activeLimitsOf(in, workspaces.Get(in, "id", waiting.Workspace), waiting.User), func(l activeLimit) bool {
		held := CountRuns(in, l.scope, RunsActive)
		return held.Preemptible == 0 && needs.milli(l.Limit) > 0 && held.plus(needs).milli(l.Limit) > l.value*1000
	})
}

// preempt warns or stops the victims of one pending run, or of all the ranks of a gang. It is all or nothing: if any
// victim can't be preempted, none of them is warned or stopped.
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

// leadingPreemptionSize returns how many placements at the start of the list make up one preemption: one for a single
// pending run, or one per rank for a gang. It returns 0 if the list doesn't start with a preemption.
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

// PreemptionEnd returns when the victims will be stopped, and whether all of them have had the warning they're due.
// The victims are stopped together, so that none is stopped for nothing.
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

// checkPreemption returns the victims of a run or gang, including every rank of a victim's own gang. If the
// preemption isn't allowed, it returns a reason and a message instead.
func (t placer) checkPreemption(ranks []Placement) (victims []*model.Run, reason, message string) {
	added := int64(0) // milli-GPUs that these ranks would add to the workspace's guaranteed usage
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

// checkStartWithout returns why a run or gang still couldn't start once the leaving runs are gone. The reason is
// empty if it could start.
func (t placer) checkStartWithout(ranks []Placement, leaving []*model.Run) (reason, message string) {
	t.flushBooks()
	books := t.view().booksWithout(leaving, t.at)

	var planned []*model.Run // the ranks checked so far, as if they had been placed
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

// victimsOf returns the victims that a suggestion names, leaving out those that have finished or are already being
// stopped. It also reports whether run is allowed to preempt them.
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

// fullClusterLimits returns the cluster-wide limits that run and its gang would exceed, counting both the active runs
// and the pending runs that have a reserved place.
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

// leavingRuns returns the active runs that will be gone before a preempting run starts: its own victims, the runs
// that are already being stopped, and the warned victims of other runs.
func (t placer) leavingRuns(victims []*model.Run) []*model.Run {
	return slices.Collect(memdb.Filter(runs.Scan(t, "node"), func(r *model.Run) bool {
		return r.Phase.IsActive() && (r.Desired == model.RunDesiredStopped || r.Warnings.Of(model.ReasonGPUsReclaimed) != nil || slices.Contains(victims, r))
	}))
}

// fitsWithout reports whether run will fit on its node and devices, alongside the planned runs, once the leaving runs
// are gone.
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

// explainPreemption returns the message that tells a victim's owner why the run is being stopped and what happens next.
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

// preemptionSlack is how long after a warning runs out the scheduler can still stop the run without warning it again.
const preemptionSlack = 30 * time.Second

// preemptionExpiresAt returns when Tick withdraws the warning of a victim that was never stopped, or the zero time if
// there is no warning to withdraw.
func preemptionExpiresAt(r *model.Run) time.Time {
	if r.Warnings.Of(model.ReasonGPUsReclaimed) == nil || !r.Phase.IsActive() || r.Desired == model.RunDesiredStopped {
		return time.Time{}
	}
	return r.Warnings.Of(model.ReasonGPUsReclaimed).EndsAt.Add(preemptionSlack)
}

func (t runRules) tickPreemption(r *model.Run) {
	t.withdrawWarning(r, model.ReasonGPUsReclaimed, "preemption canceled")
}

// NextPreemptionEnd returns the first time later than after at which a preemption warning runs out, or the zero time
// if there is none.
func NextPreemptionEnd(in memdb.Reader, after time.Time) time.Time {
	for r := range runs.Scan(in, "reclaimed") {
		if end := r.Warnings.Of(model.ReasonGPUsReclaimed).EndsAt; end.After(after) {
			return end
		}
	}
	return time.Time{}
}
