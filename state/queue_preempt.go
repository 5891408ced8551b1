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

// A pending run can preempt active runs, which are then called its "victims". model/queue_preempt.go defines the
// reasons for doing so: to claim a workspace's GPU guarantee, for a higher priority, to stop runs that overtook it, or
// to let an interactive run start ahead of the same user's array tasks. A gang (a job whose runs, called ranks, start
// and stop together) preempts and is preempted as a whole.
//
// Preemption takes two steps, each of which the scheduler suggests in a log entry. The first suggestion warns the
// victims. The second, sent once the warning has run out, stops them. Both steps check every condition (see
// checkPreemption). If nobody needs the resources anymore, the second suggestion never comes, and the Tick command
// withdraws the warning. If the reason for the preemption requires no warning, the first step is skipped.

// MightPreemptForLimit reports whether preempting active runs might unblock a pending run that is held back by a limit.
func MightPreemptForLimit(in memdb.Reader, waiting *model.Run) bool {
	const limited = true
	for reason := model.PreemptForGuarantee; reason.IsValid(); reason++ { // every reason, in order
		if HasPreemptReason(in, waiting, reason, limited) {
			return true
		}
	}
	return false
}

// HasPreemptReason is a cheap test of whether a search for victims could succeed for the given reason. limited says
// whether the waiting run is held back by a limit.
//
// If limited is false, it never reports that a new preemption for a guarantee could start. The caller must check for
// that itself, with GuaranteeLeft.
func HasPreemptReason(in memdb.Reader, waiting *model.Run, reason model.PreemptReason, limited bool) bool {
	// hasVictimIn reports whether the named index lists a run that waiting can preempt for this reason.
	hasVictimIn := func(index string) bool {
		isVictim := func(r *model.Run) bool { return reason.Against(r, waiting) == reason }
		return memdb.First(memdb.Filter(runs.Scan(in, index), isVictim)) != nil
	}

	switch reason {
	case waiting.ActivePreemptReason(): // the run is already preempting for this reason
		return true
	case model.PreemptForGuarantee:
		needs := waiting.Resources.GPUMilli() * int64(max(1, waiting.Size))
		return limited && needs > 0 && hasClusterLimit(in) && needs <= GuaranteeLeft(in, waiting.Workspace)
	case model.PreemptForPriority:
		lowest := memdb.First(runs.Scan(in, "preemptible"))
		if lowest == nil || lowest.HoldingPriority() >= waiting.Priority {
			return false
		}
		return !limited || limitsHavePreemptibleRuns(in, waiting)
	case model.PreemptOvertakers:
		return isBound(waiting) && hasVictimIn("overtaking")
	case model.PreemptOwnArray:
		// The "node" index includes all active runs.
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

	// Keys are unsigned, so count up from the lowest possible value. An idle service can be one below MinPriority.
	const lowest = model.MinPriority - 1
	return memdb.Key(uint64(max(0, r.HoldingPriority()-lowest)), r.ID) // #nosec G115 -- not negative
}

// limitsHavePreemptibleRuns reports whether every limit that holds back the waiting run has at least one preemptible
// run counting against it.
func limitsHavePreemptibleRuns(in memdb.Reader, waiting *model.Run) bool {
	needs := runTotalsOf(&waiting.Resources)
	workspace := workspaces.Get(in, "id", waiting.Workspace)
	for _, limit := range activeLimitsOf(in, workspace, waiting.User) {
		held := CountRuns(in, limit.scope, RunsActive)
		exceeded := needs.milli(limit.Limit) > 0 && held.plus(needs).milli(limit.Limit) > limit.value*1000
		if exceeded && held.Preemptible == 0 {
			return false
		}
	}
	return true
}

// preempt warns or stops the victims of one pending run, or of all the ranks of a gang. It is all or nothing: if any
// victim can't be preempted, none of them is warned or stopped.
func (t placer) preempt(ranks []Placement) {
	t.runs.applyGuarantees() // account for the placements earlier in this entry
	victims, refusal, refusalMessage := t.checkPreemption(ranks)
	waiting := runs.Get(t, "id", ranks[0].Run)
	reason := ranks[0].Suggestion.PreemptReason

	// Record on each rank why it is waiting.
	for i := range ranks {
		t.setBlockers(ranks[i].Run, nil)
		run := runs.Get(t, "id", ranks[i].Run)
		if refusal != "" {
			t.runs.setWaiting(run, refusal, refusalMessage)
		} else {
			t.markAsPreempting(run, reason, message.Plain(ranks[i].Suggestion.Message))
		}
	}

	// If the preemption was refused, there are no victims.
	t.warnOrStopVictims(victims, waiting, reason)
}

// markAsPreempting records that a pending run has a place reserved, and is waiting for its victims to leave it.
func (t placer) markAsPreempting(run *model.Run, reason model.PreemptReason, why message.Text) {
	const placeReserved = true
	t.runs.setWaitingReason(run, model.ReasonWaitingForBorrowedGPUs, why, placeReserved)

	updated := *runs.Get(t, "id", run.ID)
	guaranteed := reason == model.PreemptForGuarantee
	if updated.PreemptReason != reason || updated.Guaranteed != guaranteed {
		updated.PreemptReason = reason
		updated.Guaranteed = guaranteed
		t.runs.put(&updated)
	}
}

// warnOrStopVictims warns the victims of the waiting run, or stops them if their warning has run out.
func (t placer) warnOrStopVictims(victims []*model.Run, waiting *model.Run, reason model.PreemptReason) {
	end, allWarned := PreemptionEnd(reason, victims, t.at)
	timeIsUp := !end.After(t.at)
	rule := reason.Rule()
	for _, victim := range victims {
		inst := instances.Get(t, "id", victim.Instance)
		why := t.runs.explainPreemption(victim, waiting, reason)

		// The victims are stopped together. So if one still needs a warning, the others' warnings move to the same end.
		warning := victim.Warnings.Of(rule.StopReason)
		warnedOfThisEnd := warning != nil && warning.EndsAt.Equal(end)
		if !allWarned && !warnedOfThisEnd {
			t.runs.warn(victim, model.Warning{Reason: rule.StopReason, EndsAt: end, Text: message.Plain(why)})
			continue
		}
		if !timeIsUp {
			continue
		}

		switch {
		case reason == model.PreemptForPriority && victim.IsIdleService():
			t.runs.stop(victim, model.ReasonIdle, "preempted by another run while idle")
		case rule.Requeues(inst) || victim.Spec.IsService():
			// Stop only the run, so that the instance starts again.
			t.runs.stop(victim, rule.StopReason, why)
		default:
			// Stop the instance, which then stays stopped until its owner starts it.
			t.instances.stop(inst, rule.StopReason, why)
		}
	}

	if len(victims) > 0 && timeIsUp {
		t.restarter.notePreemption(waiting)
	}
}

// leadingPreemptionSize returns how many placements at the start of the list make up one preemption: one for a single
// pending run, or one per rank for a gang. It returns 0 if the list doesn't start with a preemption.
func (t placer) leadingPreemptionSize(placements []Placement) int {
	group := ""
	for i := range placements {
		if placements[i].Suggestion.Kind != SuggestPreempt {
			return i
		}
		run := t.pendingRun(&placements[i])
		if run == nil {
			return i
		}
		sameGang := group != "" && run.Group == group
		if i > 0 && !sameGang {
			return i
		}
		group = run.Group
	}
	return len(placements)
}

// PreemptionEnd returns when the victims will be stopped, and whether all of them have received the required warning.
// The victims are stopped together, so that none is stopped needlessly if the preemption is later canceled.
func PreemptionEnd(reason model.PreemptReason, victims []*model.Run, now time.Time) (end time.Time, allWarned bool) {
	rule := reason.Rule()
	for _, victim := range victims {
		warning := victim.Warnings.Of(rule.StopReason)
		if warning == nil {
			// This victim is owed the full warning time, so all of them wait that long.
			return now.Add(rule.WarningTime), rule.WarningTime == 0
		}
		if warning.EndsAt.After(end) {
			end = warning.EndsAt
		}
	}
	return end, true
}

const reasonPreemptionRefused = "reclaim_refused"

// checkPreemption returns the victims of a run or gang, including every rank of a victim's own gang. If the
// preemption isn't allowed, it returns a refusal (a code for why the run keeps waiting) and a message instead.
func (t placer) checkPreemption(ranks []Placement) (victims []*model.Run, refusal, message string) {
	added := int64(0) // what these ranks would add to the workspace's guaranteed usage, in thousandths of a GPU
	for i := range ranks {
		run := runs.Get(t, "id", ranks[i].Run)
		s := &ranks[i].Suggestion

		// A gang preempts as a whole, so each of its ranks must be listed exactly once.
		duplicate := slices.ContainsFunc(ranks[:i], func(p Placement) bool { return p.Run == run.ID })
		if len(ranks) != max(1, run.Size) || duplicate {
			return nil, "waiting_for_gang", fmt.Sprintf("waiting for resources for %d ranks", run.Size)
		}
		if !s.PreemptReason.IsValid() || s.PreemptReason != ranks[0].Suggestion.PreemptReason {
			return nil, reasonPreemptionRefused,
				"can't preempt: all ranks in a gang must have the same reason for preempting other runs"
		}

		// A preemption for a guarantee must fit within what is left of the guarantee.
		if !run.Guaranteed {
			added += run.Resources.GPUMilli()
		}
		forGuarantee := s.PreemptReason == model.PreemptForGuarantee
		if forGuarantee && (run.Resources.GPUCount == 0 || added > GuaranteeLeft(t, run.Workspace)) {
			return nil, reasonPreemptionRefused, "can't preempt: the run isn't covered by the workspace's GPU guarantee"
		}

		named, allowed := t.victimsOf(run, s)
		if !allowed {
			return nil, reasonPreemptionRefused, "the blocking runs can't be preempted"
		}

		victims = WithGangs(t, append(victims, named...))

		// A run that keeps crashing must not keep stopping the runs that start in its place.
		if !SparedUntil(t, run, victims, t.at).IsZero() {
			return nil, model.ReasonCrashLoop, "can't preempt newly started runs after a crash"
		}
	}

	refusal, message = t.checkStartWithout(ranks, t.leavingRuns(victims))
	if refusal != "" {
		return nil, refusal, message
	}
	return victims, "", ""
}

// checkStartWithout returns why a run or gang still couldn't start once the leaving runs are gone. refusal is empty if
// it could start.
func (t placer) checkStartWithout(ranks []Placement, leaving []*model.Run) (refusal, message string) {
	t.flushBooks() // so that the view includes this entry's charges
	books := t.view().booksWithout(leaving, t.at)

	var planned []*model.Run // the ranks checked so far, as if they had been placed
	for i := range ranks {
		run := *runs.Get(t, "id", ranks[i].Run)
		s := &ranks[i].Suggestion

		request := newAdmissionRequest(t, &run, s, t.at)
		request.needs.Add(&run.Resources, int64(i)) // add the i earlier ranks
		request.gangSize = 0                        // request.needs already includes the earlier ranks of the gang
		request.leaving = leaving
		if denial := checkAdmission(t, books, request); denial != nil {
			return string(denial.Code), denial.Message
		}

		run.Node = s.Node
		run.Devices = s.Devices
		run.Resources = GrantOn(t, s.Node, run.Resources)
		if !t.fitsWithout(&run, leaving, planned) {
			return reasonPreemptionRefused, "preempting other runs wouldn't free enough resources"
		}
		refusal, message = t.calendar.check(&run, nodes.Get(t, "id", s.Node), s.Devices, leaving...)
		if refusal != "" {
			return refusal, message
		}
		planned = append(planned, &run)
	}
	return "", ""
}

// victimsOf returns the victims that a suggestion names, leaving out those that have finished or are already being
// stopped. It also reports whether run is allowed to preempt them.
func (t placer) victimsOf(run *model.Run, s *Suggestion) (victims []*model.Run, allowed bool) {
	for _, id := range s.Victims {
		v := runs.Get(t, "id", id)
		if v == nil || v.Phase.IsTerminal() || v.Desired == model.RunDesiredStopped {
			continue
		}
		// Against returns zero if the reason doesn't let run preempt v.
		if s.PreemptReason.Against(v, run) == 0 {
			return nil, false
		}
		victims = append(victims, v)
	}

	if s.PreemptReason != model.PreemptForGuarantee {
		return victims, true
	}
	return victims, t.canPreemptForGuarantee(run, s.Node, victims)
}

// canPreemptForGuarantee reports whether stopping each of the victims would help run to claim its guarantee. A victim
// must either count against a cluster limit that is full, or hold GPUs on nodeID, the node where run will go.
func (t placer) canPreemptForGuarantee(run *model.Run, nodeID string, victims []*model.Run) bool {
	fullLimits := t.fullClusterLimits(run)
	var onNode []*model.Run
	for _, v := range victims {
		fillsLimit := slices.ContainsFunc(fullLimits, func(limit activeLimit) bool {
			return limit.scope.includes(v) && runTotalsOf(&v.Resources).milli(limit.Limit) > 0
		})
		if fillsLimit {
			continue
		}
		if v.Node != nodeID || v.Resources.GPUCount == 0 {
			return false
		}
		onNode = append(onNode, v)
	}
	if len(onNode) == 0 {
		return true
	}

	node := nodes.Get(t, "id", nodeID)
	return gpuPartOf(t, node).CanPreemptFrom(&run.Resources, onNode)
}

// fullClusterLimits returns the cluster-wide limits that run and its gang would exceed, counting both the active runs
// and the pending runs that have a reserved place.
func (t placer) fullClusterLimits(run *model.Run) []activeLimit {
	limits := activeLimitsOf(t, t.workspace(run.Workspace), run.User)

	// Drop the limits that aren't cluster-wide, and those that wouldn't be exceeded.
	return slices.DeleteFunc(limits, func(limit activeLimit) bool {
		clusterWide := limit.scope.Workspace == ""
		if !clusterWide {
			return true
		}

		held := CountRuns(t, limit.scope, RunsActive).RunTotals
		held.Add(&run.Resources, int64(max(1, run.Size)))
		for pending := range t.view().PendingRuns() {
			alreadyCounted := cmp.Or(pending.Group, pending.ID) == cmp.Or(run.Group, run.ID) // same run or gang
			if pending.PlaceReserved && limit.scope.includes(pending) && !alreadyCounted {
				held.Add(&pending.Resources, 1)
			}
		}
		withinLimit := held.milli(limit.Limit) <= limit.value*1000
		return withinLimit
	})
}

// leavingRuns returns the active runs that will be gone before a preempting run starts: its own victims, the runs
// that are already being stopped, and the warned victims of other runs.
func (t placer) leavingRuns(victims []*model.Run) []*model.Run {
	var leaving []*model.Run
	for run := range runs.Scan(t, "node") {
		if !run.Phase.IsActive() {
			continue
		}
		warned := run.Warnings.Of(model.ReasonGPUsReclaimed) != nil
		if run.Desired == model.RunDesiredStopped || warned || slices.Contains(victims, run) {
			leaving = append(leaving, run)
		}
	}
	return leaving
}

// fitsWithout reports whether run will fit on its node and devices, alongside the planned runs, once the leaving runs
// are gone.
func (t placer) fitsWithout(run *model.Run, leaving, planned []*model.Run) bool {
	node := nodes.Get(t, "id", run.Node)
	if node == nil || fit.NodeStatus(node) != 0 || !canRunOn(t, run, node) || !matchesRequest(run, run.Devices) {
		return false
	}

	// Add up what would be on the node, including run itself.
	freeCPU := node.Facts.CPUMilli
	freeMemory := node.Facts.MemoryMiB
	heldMilli := map[string]int{} // keyed by device UUID
	current := slices.Collect(runs.Scan(t, "node", node.ID))
	for _, r := range slices.Concat(current, planned, []*model.Run{run}) {
		if r.Node != node.ID || r.Phase.IsTerminal() || slices.Contains(leaving, r) {
			continue
		}
		freeCPU -= r.Resources.CPUMilli
		freeMemory -= r.Resources.MemoryMiB
		for _, a := range r.Devices {
			heldMilli[a.UUID] += a.Milli
		}
	}
	if freeCPU < 0 || freeMemory < 0 {
		return false
	}

	for _, a := range run.Devices {
		d := devices.Get(t, "id", a.UUID)
		if d == nil || d.Node != node.ID {
			return false
		}
		if heldMilli[a.UUID] > gpu.MilliPerDevice || fit.IsKeptOff(d, run, node.Facts.OnFault) {
			return false
		}

		// Two problems are tolerated here. A device that is being released will be free soon. And IsKeptOff, above, has
		// already rejected a device whose fault matters to this run.
		const tolerated = fit.DeviceReleasing | fit.DeviceFaulty
		problems := fit.DeviceStatus(d) | fit.CheckHardware(&d.Info, &run.Resources)
		if problems&^tolerated != 0 {
			return false
		}
	}
	return true
}

// explainPreemption returns the message that tells a victim's owner why the run is being stopped and what happens next.
func (t runRules) explainPreemption(victim, waiting *model.Run, reason model.PreemptReason) string {
	// One reason can cover several kinds of victim, so use the message for the kind that this victim is.
	victimReason := cmp.Or(reason.Against(victim, waiting), reason)
	why := strings.ReplaceAll(victimReason.Rule().StopMessage, "{run}", instanceName(t, waiting))
	if reason == model.PreemptForGuarantee && victim.Resources.GPUCount == 0 {
		why = "preempted for another workspace's GPU guarantee (cluster run limit reached)"
	}

	inst := instances.Get(t, "id", victim.Instance)
	switch {
	case victim.Spec.IsService():
		return why
	case reason.Rule().Requeues(inst):
		return why + "; will be requeued"
	case inst.Volume != "":
		return why + "; files are kept. To restart: berth start " + inst.Name
	default:
		return why + "; files aren't kept (no volume). To restart: berth start " + inst.Name
	}
}

// preemptionSlack is how long a warning stays valid after it runs out. Until then, the scheduler can stop the victim
// without warning it again.
const preemptionSlack = 30 * time.Second

// preemptionExpiresAt returns when Tick withdraws the warning of a victim that was never stopped, or the zero time if
// there is no warning to withdraw.
func preemptionExpiresAt(r *model.Run) time.Time {
	warning := r.Warnings.Of(model.ReasonGPUsReclaimed)
	if warning == nil || !r.Phase.IsActive() || r.Desired == model.RunDesiredStopped {
		return time.Time{}
	}
	return warning.EndsAt.Add(preemptionSlack)
}

// tickPreemption withdraws a preemption warning that has expired without the run being stopped.
func (t runRules) tickPreemption(r *model.Run) {
	t.withdrawWarning(r, model.ReasonGPUsReclaimed, "preemption canceled")
}

// NextPreemptionEnd returns when the next preemption warning runs out, counting only times later than after. It returns
// the zero time if there is none.
func NextPreemptionEnd(in memdb.Reader, after time.Time) time.Time {
	for r := range runs.Scan(in, "reclaimed") {
		if end := r.Warnings.Of(model.ReasonGPUsReclaimed).EndsAt; end.After(after) {
			return end
		}
	}
	return time.Time{}
}
