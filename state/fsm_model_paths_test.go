package state

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"berth/model"
	"berth/state/billing"
)

// paths counts how often TestModel has reached certain situations. A situation that never
// occurs isn't tested.
type paths struct {
	mu *sync.Mutex
	n  map[string]int
}

// wanted has the names of all situations.
var wanted = []string{
	"placed with a rate", "charged", "renewed", "denied renewal: " + billing.WorkspaceDaily, "denied renewal: " + billing.UserDaily,
	"denied renewal: " + billing.SpendingLimit, "denied renewal: " + billing.ClusterDaily, "renewed after a denial", "soft became hard", "hard became soft",
	"soft grant topped up", "granted an end late", "lease expired", "lost with a charge", "ended by its lease", "split at midnight",
	"split at a generation", "generation begun", "limit lowered below what is taken", "downgraded", "kill switch with runs", "cluster kill switch with runs",
	"archived with runs", "workspace deleted", "default moved", "start given up", "lifetime warned",
	"lifetime over", "lifetime moved", "max duration warned", "results expired", "results deleted",
	"history folded", "history folded with a cost", "external admitted", "external denied", "external renewed", "external lost", "external ended",
	"denied external forgotten", "step allowed", "step denied by a budget",
	"step ended above its estimate", "step with too high a cost",
	"reservation of a step expired", "last step reported after the end", "steps of an ended run expired",
	"unpaid time", "restarted",
	"failover granted", "max duration reached", "answered again", "key reused",
	"dependencies met", "dependency failed", "dependency failed up a chain", "failed dependency started again",
	"array ended", "array ended by its budget", "array started again", "array deleted",
	"gang placed", "gang kept whole", "gang renewed", "gang stopped for a member", "gang stopped for its launcher", "gang started again",
	"node drained with runs", "GPU drained with runs", "replaced after a drain", "preempted",
	"waits anew after a preemption", "evicted from a GPU",
	"replaced after the failure of a GPU", "node fenced with runs",
	"node fenced and heard again", "node removed", "node joined anew",
	"data lost with its node", "quarantined container ended", "token refused",
	"became guaranteed", "warned about lent GPUs", "keeps lent GPUs after a warning", "gave GPUs back", "made room for a passed run", "waits anew after giving GPUs back",
	"placed on a slice", "slice destroyed",
	"reserved", "reservation moved", "reservation ended", "kept off a reservation",
	"placed before a reservation", "placed in an own reservation", "stopped for a reservation",
	"member added", "role changed", "member removed", "last owner kept", "project in use", "project deleted", "started in a project",
	"clock went back", "day turned", "month turned", "refused for want of authority", "price set", "price removed",
	"restored", "restored with runs that have ended",
	"restored with containers it doesn't know", "adopted", "adopted with a rate", "clock reset",
	"clock reset with a day opened early",
	"denied: " + string(model.CodeWorkspaceArchived), "denied: " + string(model.CodeKillSwitch), "denied: " + string(model.CodeUserBlocked),
	"denied: " + string(model.CodeWorkspaceBudget), "denied: " + string(model.CodeUserBudget), "denied: " + string(model.CodeSpendingLimit),
	"denied: " + string(model.CodeMonthlyBudget), "denied: " + string(model.CodeMonthlyRuns),
	"denied: " + string(model.CodeConcurrency), "denied: " + string(model.CodeMissingPrice),
}

func newPaths() paths { return paths{mu: new(sync.Mutex), n: map[string]int{}} }

func (p paths) merge(o paths) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for name, n := range o.n {
		p.n[name] += n
	}
}

func (p paths) log(t *testing.T) {
	for _, name := range slices.Sorted(maps.Keys(p.n)) {
		t.Logf("%8d %s", p.n[name], name)
	}
}

// missing returns the wanted situations that haven't occurred.
func (p paths) missing() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(wanted), func(name string) bool { return p.n[name] > 0 })
}

func (p paths) count(is bool, name string) {
	if is {
		p.n[name]++
	}
}

// note counts the situations of one entry.
func (p paths) note(before, after View, cmd Command, res Result) {
	p.count(res.Replay && (res.Err == nil || res.Err.Code != model.CodeIdempotencyKeyReused), "answered again")
	p.count(res.Err != nil && res.Err.Code == model.CodeIdempotencyKeyReused, "key reused")
	p.count(res.Err != nil && res.Err.Code == model.CodeDenied, "refused for want of authority")
	if before.Cluster() == nil {
		return
	}
	if p.noteRecovery(before, after, cmd, res) {
		return
	}
	was, is := model.DayOf(before.At()), model.DayOf(after.At())
	p.count(was != is, "day turned")
	p.count(model.Month(before.At()) != model.Month(after.At()), "month turned")
	p.count(before.At().Equal(after.At()), "clock went back")
	for old, m := range meterChanges(before, after) {
		p.noteMeter(before, old, m, cmd)
	}
	for old, r := range changes(before, after, runs) {
		p.noteRun(before, after, old, r, cmd)
	}
	for _, d := range changes(before, after, denials) {
		if d != nil {
			p.count(d.Day != 0, "denied: "+string(d.Code))
			p.count(d.Day == 0, "denials folded")
		}
	}
	for old, w := range changes(before, after, workspaces) {
		p.noteWorkspace(before, after, old, w)
	}
	for old, i := range changes(before, after, instances) {
		p.count(i != nil && i.Warning != nil && (old == nil || old.Warning == nil), "lifetime warned")
		_, ticked := cmd.(*Tick)
		p.count(ticked && old != nil && i != nil && !i.ToBeDeletedAt.Equal(old.ToBeDeletedAt), "lifetime moved")
		p.count(ticked && old != nil && (i == nil || i.Desired == model.DesiredDeleted && old.Desired != i.Desired), "lifetime over")
	}
	_, asks := cmd.(*StartStep)
	p.count(asks && res.Err != nil && res.Err.Code.IsAdmission() && res.Err.Code != model.CodeKillSwitch, "step denied by a budget")
	p.count(res.Err != nil && res.Err.Code == model.CodeCostTooHigh, "step with too high a cost")
	p.noteNodes(before, after, cmd, res)
	p.noteReservations(before, after, cmd)
	p.noteSlices(before, after)
	p.noteArrays(before, after)
	p.noteTeam(cmd, res)
	for _, x := range changes(before, after, billing.Prices) {
		p.count(x == nil, "price removed")
		p.count(x != nil, "price set")
	}
	on := after.Cluster().KillSwitch && !before.Cluster().KillSwitch
	p.count(on && runCountOf(before.txn, "", RunsActive) > 0, "cluster kill switch with runs")
}

func (p paths) noteMeter(before View, old, m *billing.Meter, cmd Command) {
	if m == nil {
		_, reported := cmd.(*EndStep)
		p.count(reported, "last step reported after the end")
		p.count(len(old.Steps) > 0 && !reported, "steps of an ended run expired")
		return
	}
	if old == nil {
		p.count(m.Rate > 0, "placed with a rate")
		p.count(m.FailoverMS > 0, "failover granted")
		old = &billing.Meter{Run: m.Run}
	}
	p.count(m.Rate > 0 && m.ChargedMS > old.ChargedMS, "charged")
	p.count(len(m.Steps) > len(old.Steps), "step allowed")
	p.count(len(m.Steps) < len(old.Steps) && m.StepCost+m.Reserved() > old.StepCost+old.Reserved(), "step ended above its estimate")
	for i := range m.Steps {
		p.count(m.Steps[i].Released > 0, "reservation of a step expired")
	}
	for i := 1; i < len(m.Reservations); i++ {
		p.count(m.Reservations[i].Day != m.Reservations[i-1].Day && m.Rate > 0, "split at midnight")
		p.count(m.Reservations[i].Generation != m.Reservations[i-1].Generation, "split at a generation")
	}
	renewed := old.Lease.GrantNumber > 0 && m.Lease.GrantNumber > old.Lease.GrantNumber
	p.count(renewed, "renewed")
	p.count(renewed && old.DenialCode != "" && m.DenialCode == "", "renewed after a denial")
	p.count(renewed && m.Gang != "" && m.Lease.IsDeadline, "gang renewed")
	p.count(renewed && old.Lease.End.BootID == "", "granted an end late")
	p.count(old.Lease.GrantNumber > 0 && m.Lease.IsDeadline && !old.Lease.IsDeadline, "soft became hard")
	p.count(old.Lease.GrantNumber > 0 && !m.Lease.IsDeadline && old.Lease.IsDeadline, "hard became soft")
	p.count(!renewed && old.Lease.GrantNumber > 0 && m.GrantedMS > old.GrantedMS, "soft grant topped up")
	p.count(m.MaxDurationMS > 0 && m.ChargedMS >= m.MaxDurationMS, "max duration reached")
	if m.DenialCode != "" && m.DenialCode != old.DenialCode {
		kind := map[model.Code]string{model.CodeWorkspaceBudget: billing.WorkspaceDaily, model.CodeUserBudget: billing.UserDaily,
			model.CodeSpendingLimit: billing.SpendingLimit, model.CodeMonthlyBudget: "monthly"}[m.DenialCode]
		if strings.Contains(m.DenialMessage, "the cluster has") && strings.Contains(m.DenialMessage, "left today") {
			kind = billing.ClusterDaily
		}
		p.count(true, "denied renewal: "+kind)
	}
}

func (p paths) noteRun(before, after View, old, r *model.Run, cmd Command) {
	if r == nil {
		_, folds := cmd.(*FoldHistory)
		p.count(folds, "history folded")
		p.count(folds && old.Cost > 0, "history folded with a cost")
		p.count(!folds, "denied external forgotten")
		return
	}
	p.noteGang(old, r)
	p.count(old != nil && old.ReplacedVolume != r.ReplacedVolume, "volume replaced")
	p.noteDependencies(after, old, r)
	p.noteGuarantee(before, old, r)
	if old == nil {
		p.count(r.Restarts > 0, "restarted")
		ended := before.Run(r.Replaces)
		_, reported := cmd.(*Report)
		p.count(reported && ended != nil && ended.StopReason == model.ReasonNodeDrained, "replaced after a drain")
		p.count(reported && ended != nil && ended.StopReason == model.ReasonPreempted, "waits anew after a preemption")
		p.count(ended != nil && r.GPUFailures > ended.GPUFailures, "replaced after the failure of a GPU")
		p.count(r.Kind == model.KindExternal && r.Phase == model.PhaseRunning, "external admitted")
		p.count(r.Kind == model.KindExternal && r.Phase == model.PhaseFailed, "external denied")
		return
	}
	ended := r.Phase.IsTerminal() && !old.Phase.IsTerminal()
	_, expires := cmd.(*ExpireLeases)
	p.count(ended && expires, "lease expired")
	p.count(ended && r.Phase == model.PhaseLost && r.Cost > 0, "lost with a charge")
	p.count(ended && r.Phase == model.PhaseStopped && model.Code(r.Reason).IsAdmission(), "ended by its lease")
	p.count(ended && r.Reason == "start_timeout", "start given up")
	p.count(ended && r.UnpaidMS > 0, "unpaid time")
	p.count(r.Warnings.Of(model.ReasonMaxDuration) != nil && old.Warnings.Of(model.ReasonMaxDuration) == nil, "max duration warned")
	if r.Kind == model.KindExternal {
		p.count(ended && r.Phase == model.PhaseLost, "external lost")
		p.count(ended && r.Phase != model.PhaseLost, "external ended")
		p.count(!ended && !r.ExpiresAt.Equal(old.ExpiresAt), "external renewed")
	}
	stopping := r.Desired == model.RunDesiredStopped && old.Desired != r.Desired
	p.count(stopping && r.StopReason == "kill_switch" &&
		before.Workspace(r.Workspace).KillSwitch != after.Workspace(r.Workspace).KillSwitch, "kill switch with runs")
	p.count(stopping && r.StopReason == "workspace_archived", "archived with runs")
	p.count(stopping && r.StopReason == model.ReasonPreempted, "preempted")
	p.count(stopping && r.StopReason == model.ReasonGPUFailed, "evicted from a GPU")
	p.count(r.Log == model.LogDeleting && old.Log != r.Log, "results expired")
	p.count(r.Log == model.LogDeleted && old.Log != r.Log, "results deleted")
}

func (p paths) noteWorkspace(before, after View, old, w *model.Workspace) {
	if old == nil {
		return
	}
	p.count(w.Generation > old.Generation, "generation begun")
	p.count(!w.DeletedAt.IsZero() && old.DeletedAt.IsZero(), "workspace deleted")
	p.count(w.IsDefault && !old.IsDefault, "default moved")
	p.count(!w.Plan.Includes(old.Plan), "downgraded")
	s := before.Costs(before.At()).DailyTotals(billing.WorkspaceLevel, w.ID, "", model.DayOf(after.At()))
	p.count(w.Limits.DailyBudget != nil && *w.Limits.DailyBudget < s.Spent+s.Reserved &&
		(old.Limits.DailyBudget == nil || *old.Limits.DailyBudget > *w.Limits.DailyBudget), "limit lowered below what is taken")
}
