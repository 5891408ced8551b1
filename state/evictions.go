package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
	"berth/state/fit"
	"berth/state/memdb"
)

// EvictRuns stops runs because their GPUs are broken. The runs start again on other GPUs. The leader proposes runs that
// other GPUs could hold. A run stays if the fault policy, the state of its GPUs or the rate limit (evictionLimit)
// doesn't allow the eviction.
type EvictRuns struct {
	Runs []string `cbor:"1,keyasint"`
}

func (c *EvictRuns) apply(t *entryTx) error {
	limit := newEvictionLimit(t, t.at)
	for _, id := range c.Runs {
		run := runs.Get(t, "id", id)
		if run == nil || !wantsEviction(t, run) {
			continue
		}
		gpus := emptiedGPUs(t, run)
		if !limit.allowedAt(gpus).IsZero() {
			continue
		}
		limit.count(gpus, t.at)
		t.devices.markEmptied(gpus)
		t.runs.stop(run, model.ReasonGPUFailed, describeFault(t, faultyGPUs(t, run)[0])+"; it starts again on another GPU")
	}
	return nil
}

// maxGPUFailures is how many runs of an instance in a row may end because of a GPU without using up a restart. After
// that the program may be the cause of the faults.
const maxGPUFailures = 3

// wantsEviction reports whether the fault policy moves a run from its faulty GPUs.
func wantsEviction(in memdb.Reader, run *model.Run) bool {
	inst, node := instanceOfLatest(in, run), nodes.Get(in, "id", run.Node)
	if inst == nil || inst.Desired != model.DesiredRunning || inst.NextRun != "" ||
		run.Desired != model.RunDesiredRunning || !run.Phase.IsActive() || run.Phase == model.PhaseStopping ||
		node == nil || !node.Reachable {
		return false
	}
	gpus := faultyDevicesOf(in, run)
	own, host := run.Spec.OnFault, node.Facts.OnFault
	switch {
	case len(gpus) == 0 || hasFailingGPUs(run, gpus) || host.AcceptsFaults(own) || !mayRunAgain(inst, run):
		return false
	case !hasStarted(run): // no new run starts on a faulty GPU
		return true
	case !gpus[0].Problem().Severity.IsBroken():
		return false
	case own != "":
		return own == model.FaultEvict
	case host != "":
		return host == model.FaultEvict
	}
	return run.Kind == model.KindJob && gpus[0].IsLost()
}

// hasFailingGPUs reports whether so many runs in a row had a broken GPU that the program may be the cause. gpus has the
// faulty GPUs of the run.
func hasFailingGPUs(run *model.Run, gpus []*gpu.Device) bool {
	return gpuFailuresUntil(run, gpus[0].FaultySince) >= maxGPUFailures
}

// hasStarted reports whether the process of a run may have started.
func hasStarted(run *model.Run) bool {
	return !run.Times.Starting.IsZero() || !run.Times.Running.IsZero()
}

// mayRunAgain reports whether a run may start again after the failure of its GPU, which the restart policy treats like
// the loss of a node. Only the run's own fault policy overrides the restart policy.
func mayRunAgain(inst *model.Instance, run *model.Run) bool {
	return !hasStarted(run) || run.Spec.OnFault == model.FaultEvict && !run.InheritsOnFault || inst.RestartPolicy.WithDefault(inst.Kind).ShouldRestart(model.PhaseLost)
}

// faultyGPUs returns the faulty GPUs of a run, or of all runs of its gang, the most serious fault first.
func faultyGPUs(in memdb.Reader, run *model.Run) (gpus []*gpu.Device) {
	inst := instances.Get(in, "id", run.Instance)
	if inst == nil || inst.Group == "" {
		return faultyDevicesOf(in, run)
	}
	for _, member := range gangMembers(in, inst) {
		run := runs.Get(in, "id", member.Run)
		if !run.Phase.IsActive() { // the GPUs may belong to another run already
			continue
		}
		for _, d := range faultyDevicesOf(in, run) {
			if !slices.ContainsFunc(gpus, isSameDevice(d)) {
				gpus = append(gpus, d)
			}
		}
	}
	slices.SortStableFunc(gpus, compareFaults)
	return gpus
}

// faultyDevicesOf returns the GPUs of a run whose hardware or driver has a fault, the most serious fault first. For a
// MIG slice it returns the GPU.
func faultyDevicesOf(in memdb.Reader, run *model.Run) (faulty []*gpu.Device) {
	for _, a := range run.Devices {
		d := devices.Get(in, "id", a.UUID)
		if d == nil || d.Node != run.Node {
			continue
		}
		if parent := devices.Get(in, "id", d.Parent); parent != nil && parent.Node == d.Node && parent.Problem().Severity != "" {
			d = parent
		}
		if d.Problem().Severity != "" && !slices.Contains(faulty, d) {
			faulty = append(faulty, d)
		}
	}
	slices.SortStableFunc(faulty, compareFaults)
	return faulty
}

// compareFaults puts the most serious fault first.
func compareFaults(a, b *gpu.Device) int {
	rank := func(d *gpu.Device) int {
		switch {
		case d.IsLost():
			return 0
		case d.Problem().Severity.IsBroken():
			return 1
		}
		return 2
	}
	return cmp.Compare(rank(a), rank(b))
}

// runsOnFaultyGPUs returns the active runs that use faulty GPUs, in the order of their ids.
func runsOnFaultyGPUs(in memdb.Reader) (all []*model.Run) {
	for d := range devices.Scan(in, "faulty") {
		for _, h := range holdersOf(in, d) {
			if run := runs.Get(in, "id", h.Run); run != nil && run.Phase.IsActive() {
				all = append(all, run)
			}
		}
	}
	slices.SortFunc(all, func(a, b *model.Run) int { return strings.Compare(a.ID, b.ID) })
	return slices.Compact(all)
}

// holdersOf returns the holders of a GPU and of its slices.
func holdersOf(in memdb.Reader, d *gpu.Device) []gpu.Holder {
	holders := slices.Clone(d.Holders)
	for slice := range devices.Scan(in, "parent", d.UUID) {
		holders = append(holders, slice.Holders...)
	}
	return holders
}

// EvictionPlan has the runs that leave their broken GPUs.
type EvictionPlan struct {
	Now     []string  // ids of the runs to evict now, one of each gang
	Waiting int       // number of runs that the limit delays
	Next    time.Time // when the limit allows the next eviction; zero: no run waits
}

// PlanEvictions returns the runs that leave their broken GPUs. canMove reports whether another place could hold a run.
func PlanEvictions(v View, now time.Time, canMove func(*model.Run) bool) (plan EvictionPlan) {
	var limit *evictionLimit
	isPlanned := map[string]bool{} // by gang
	for _, run := range runsOnFaultyGPUs(v.txn) {
		if isPlanned[run.Group] || !wantsEviction(v.txn, run) || !canMove(run) {
			continue
		}
		isPlanned[run.Group] = run.Group != ""
		if limit == nil {
			limit = newEvictionLimit(v.txn, now)
		}
		gpus := emptiedGPUs(v.txn, run)
		if at := limit.allowedAt(gpus); !at.IsZero() {
			plan.Waiting++
			plan.Next = earliestKnown(plan.Next, at)
			continue
		}
		limit.count(gpus, now)
		plan.Now = append(plan.Now, run.ID)
	}
	return plan
}

// evictionLimit bounds the number of GPUs whose runs are evicted within evictionWindow. A bug of a driver that
// reports all GPUs as broken can't empty a cluster.
type evictionLimit struct {
	most   int
	recent []*gpu.Device // GPUs with an eviction within the window, the earliest first
}

const (
	evictionWindow  = 5 * time.Minute
	evictionDivisor = 4 // a quarter of the GPUs, at least one
	// EvictionLimitMessage describes this limit to users.
	EvictionLimitMessage = "only a quarter of all GPUs is emptied within 5 minutes"
)

func newEvictionLimit(in memdb.Reader, at time.Time) *evictionLimit {
	l, total := &evictionLimit{}, 0
	for d := range devices.Scan(in, "id") {
		if d.Parent == "" && !d.LeftHost && !d.Unaccepted {
			total++
		}
		if !d.EvictedAt.IsZero() && at.Sub(d.EvictedAt) < evictionWindow {
			l.recent = append(l.recent, d)
		}
	}
	slices.SortStableFunc(l.recent, func(a, b *gpu.Device) int { return a.EvictedAt.Compare(b.EvictedAt) })
	l.most = max(1, total/evictionDivisor)
	return l
}

// allowedAt returns from when on the runs of some GPUs may be evicted; zero: now. If there was no eviction within the
// window, the runs of any number of GPUs may be evicted together: otherwise a run with many GPUs could never move.
func (l *evictionLimit) allowedAt(gpus []*gpu.Device) time.Time {
	added := memdb.Count(slices.Values(gpus), func(d *gpu.Device) bool { return !slices.ContainsFunc(l.recent, isSameDevice(d)) })
	excess := len(l.recent) + added - l.most
	if len(l.recent) == 0 || added == 0 || excess <= 0 {
		return time.Time{}
	}
	return l.recent[min(excess, len(l.recent))-1].EvictedAt.Add(evictionWindow)
}

// emptiedGPUs returns all GPUs that lose a run if some runs are stopped, with the GPUs of the runs' gangs. For a MIG
// slice it returns the GPU.
func emptiedGPUs(in memdb.Reader, stopped ...*model.Run) (gpus []*gpu.Device) {
	for _, run := range stopped {
		for _, member := range gangMembers(in, instances.Get(in, "id", run.Instance)) {
			r := runs.Get(in, "id", member.Run)
			if !r.Phase.IsActive() {
				continue
			}
			for _, a := range r.Devices {
				d := devices.Get(in, "id", a.UUID)
				if d = cmp.Or(devices.Get(in, "id", d.Parent), d); !slices.Contains(gpus, d) {
					gpus = append(gpus, d)
				}
			}
		}
	}
	return gpus
}

// markEmptied makes GPUs count for evictionLimit from now on.
func (t deviceRules) markEmptied(gpus []*gpu.Device) {
	for _, d := range gpus {
		n := *d
		n.EvictedAt = t.at
		t.put(&n)
	}
}

func isSameDevice(d *gpu.Device) func(*gpu.Device) bool {
	return func(o *gpu.Device) bool { return o.UUID == d.UUID }
}

// count counts GPUs whose runs are evicted at a time.
func (l *evictionLimit) count(gpus []*gpu.Device, at time.Time) {
	for _, d := range gpus {
		n := *d
		n.EvictedAt = at
		l.recent = slices.DeleteFunc(l.recent, isSameDevice(d))
		l.recent = append(l.recent, &n)
	}
}

// describeFault says since when a GPU has a fault, for the users of its runs.
func describeFault(in memdb.Reader, d *gpu.Device) string {
	name, since, problem := d.NameOn(nodeName(in, d.Node)), d.FaultySince.Format(model.TimeLayout), d.ShownProblem()
	switch {
	case problem.Reason == gpu.ReasonDriverUnresponsive:
		return fmt.Sprintf("the driver of its %s doesn't answer since %s", name, since)
	case d.FaultySince.IsZero(): // the fault concerns only runs with several GPUs
		return fmt.Sprintf("its %s needs a repair (%s)", name, words.Reason(problem.Reason))
	case d.IsLost():
		return fmt.Sprintf("its %s is lost since %s", name, since)
	case problem.Severity.IsBroken():
		return fmt.Sprintf("its %s is broken since %s (%s)", name, since, words.Reason(problem.Reason))
	}
	return fmt.Sprintf("its %s needs a repair since %s (%s)", name, since, words.Reason(problem.Reason))
}

// describeSharedGPU returns which GPU of a run a process outside of berth uses too; empty: none.
func describeSharedGPU(in memdb.Reader, run *model.Run) string {
	for _, a := range run.Devices {
		if d := devices.Get(in, "id", a.UUID); d != nil && d.Node == run.Node && d.Problem().Reason == gpu.ReasonHeldByOther {
			return fmt.Sprintf("a process that no run has started also uses its %s since %s, so the run may lack GPU memory or speed: ask an admin of the cluster to stop the process",
				d.NameOn(nodeName(in, d.Node)), d.FaultySince.Format(model.TimeLayout))
		}
	}
	return ""
}

// describeMultiGPUFault returns which GPU of a run doesn't work together with the other GPUs of the run; empty: none.
func describeMultiGPUFault(in memdb.Reader, run *model.Run) string {
	for _, a := range run.Devices {
		if d := devices.Get(in, "id", a.UUID); d != nil && fit.IsKeptOff(d, run, model.FaultExclude) && !gpu.IsRoutine(d.Reason) {
			return fmt.Sprintf("its %s doesn't work well together with other GPUs (%s), so the run may be slow or hang",
				d.NameOn(nodeName(in, d.Node)), words.Reason(d.Reason))
		}
	}
	return ""
}

// GPUFaultMessage returns since when a GPU of an instance's run has a fault, and what will happen to the run; empty:
// the GPUs have no fault. canMove reports whether another place could hold a run.
func GPUFaultMessage(v View, inst *model.Instance, now time.Time, canMove func(*model.Run) bool) string {
	run := v.Run(inst.Run)
	if run == nil || !run.Phase.IsActive() || run.Desired != model.RunDesiredRunning {
		return ""
	}
	faulty := faultyDevicesOf(v.txn, run)
	if len(faulty) == 0 {
		return cmp.Or(describeSharedGPU(v.txn, run), describeMultiGPUFault(v.txn, run))
	}
	return describeFault(v.txn, faulty[0]) + ": " + evictionOutlook(v, inst, run, faulty, now, canMove)
}

// evictionOutlook says what will happen to a run on a faulty GPU.
func evictionOutlook(v View, inst *model.Instance, run *model.Run, faulty []*gpu.Device, now time.Time, canMove func(*model.Run) bool) string {
	node := v.Node(run.Node)
	switch {
	case hasFailingGPUs(run, faulty):
		return fmt.Sprintf("the run goes on there, because the GPUs of the %d runs before failed too: the program may be the cause", run.GPUFailures)
	case node != nil && node.Facts.OnFault.AcceptsFaults(run.Spec.OnFault):
		return "the run goes on there"
	case !canMove(run):
		return "the run goes on there, because no other place could hold it"
	case wantsEviction(v.txn, run):
		if at := newEvictionLimit(v.txn, now).allowedAt(emptiedGPUs(v.txn, run)); !at.IsZero() {
			return fmt.Sprintf("the run starts again on another GPU after %s, because %s", at.Format("15:04 UTC"), EvictionLimitMessage)
		}
		return "the run starts again on another GPU"
	case inst.Group == "" && inst.Spec.Stoppable:
		return fmt.Sprintf("the run goes on there; berth restart %s starts it again on another GPU", inst.Name)
	}
	return "the run goes on there"
}

// explainBroken stores in the meters of the runs on a broken device why these runs aren't charged. The node measures
// and reports for how long the device is broken.
func (t deviceRules) explainBroken(d *gpu.Device) {
	if !d.Problem().Severity.IsBroken() {
		return
	}
	reason := t.name(d) + " was lost"
	switch {
	case d.Reason == gpu.ReasonDriverUnresponsive:
		reason = "the driver of " + t.name(d) + " didn't answer"
	case !d.IsLost():
		reason = fmt.Sprintf("%s was broken (%s)", t.name(d), words.Reason(d.Reason))
	}
	for _, h := range holdersOf(t, d) {
		t.books().SetBrokenReason(h.Run, reason)
	}
}

// A pending run within the guarantee of its workspace reclaims lent GPUs in two steps. The first suggestion warns the
// runs in the way, the victims. A suggestion after the end of the warning stops the victims. Both steps check the whole
// rule. If no run needs the GPUs any more, the second suggestion doesn't come, and a Sweep removes the warning.

// leadingReclaimSize returns how many of the first placements reclaim GPUs for one pending run or one gang.
func (t placer) leadingReclaimSize(placements []Placement) (n int) {
	for group := ""; n < len(placements) && placements[n].Suggestion.Reclaims; n++ {
		run := t.pendingRun(&placements[n])
		if run == nil || n > 0 && (group == "" || run.Group != group) {
			break
		}
		group = run.Group
	}
	return n
}

// reclaim warns or stops the victims of a run, or of all members of a gang. If the rule doesn't allow the stop of all
// victims, the entry touches no victim.
func (t placer) reclaim(members []Placement) {
	t.runs.applyGuarantees() // earlier placements of the entry count
	victims, reason, message := t.checkReclaim(members)
	for i := range members {
		t.setBlockers(members[i].Run, nil)
		run := runs.Get(t, "id", members[i].Run)
		if reason != "" {
			t.runs.setWaiting(run, reason, message)
			continue
		}
		t.runs.setWaitingReason(run, model.ReasonWaitingForLentGPUs, members[i].Suggestion.Message, true)
		t.runs.setGuaranteed(runs.Get(t, "id", run.ID), true)
	}
	switch end, areWarned := ReclaimEnd(victims, t.at); {
	case !areWarned:
		for _, v := range victims {
			t.runs.warnReclaimed(v, end)
		}
	case !end.After(t.at):
		for _, v := range victims {
			t.runs.stopReclaimed(v)
		}
	}
}

// ReclaimEnd returns when the victims of a run are stopped, and whether all victims have a warning already. All
// victims are stopped together, so that no run is stopped in vain.
func ReclaimEnd(victims []*model.Run, now time.Time) (end time.Time, areWarned bool) {
	for _, v := range victims {
		w := v.Warnings.Of(model.ReasonReclaimed)
		if w == nil {
			return now.Add(model.ReclaimWarningTime), false
		}
		if w.EndsAt.After(end) {
			end = w.EndsAt
		}
	}
	return end, true
}

// checkReclaim returns the victims of a run or a gang, with all members of their gangs, or why the run may stop no run.
func (t placer) checkReclaim(members []Placement) (victims []*model.Run, reason, message string) {
	const refused = "reclaim_refused"
	var planned []*model.Run // the members so far, as if they were placed
	added := int64(0)        // thousandths of GPUs that don't count for the guarantee yet
	for i := range members {
		run, s := *runs.Get(t, "id", members[i].Run), &members[i].Suggestion
		if len(members) != max(1, run.Size) || slices.ContainsFunc(planned, func(r *model.Run) bool { return r.ID == run.ID }) {
			return nil, "waiting_for_gang", fmt.Sprintf("there is no place for all %d members of its gang", run.Size)
		}
		if !run.Guaranteed {
			added += run.Resources.GPUMilli()
		}
		if run.Resources.GPUCount == 0 || added > GuaranteeLeft(t, run.Workspace) {
			return nil, refused, "the run isn't within the guaranteed GPUs of its workspace"
		}
		request := newAdmissionRequest(t, &run, s, t.at)
		request.needs.Add(&run.Resources, int64(i))
		request.gangSize = 0 // needs has the members so far
		if denial := t.admit(request); denial != nil {
			return nil, string(denial.Code), denial.Message
		}
		named, isAllowed := t.victimsOf(&run, s)
		if !isAllowed {
			return nil, refused, "the runs in its way may not be stopped"
		}
		victims = WithGangs(t, append(victims, named...))
		run.Node, run.Devices = s.Node, s.Devices
		if !t.fitsWithout(&run, victims, planned) {
			return nil, refused, "the run wouldn't fit after the stop of the runs on lent GPUs"
		}
		leaving := slices.AppendSeq(slices.Clone(victims), runs.Scan(t, "reclaimed"))
		if reason, message = t.calendar.check(&run, nodes.Get(t, "id", s.Node), s.Devices, leaving...); reason != "" {
			return nil, reason, message
		}
		planned = append(planned, &run)
	}
	return victims, "", ""
}

// victimsOf returns the runs that a suggestion names, except for runs that end anyway, and whether the pending run
// may stop these victims.
func (t placer) victimsOf(run *model.Run, s *Suggestion) (victims []*model.Run, isAllowed bool) {
	for _, id := range s.Preempt {
		switch v := runs.Get(t, "id", id); {
		case v == nil || v.Phase.IsTerminal() || v.Desired == model.RunDesiredStopped:
		case v.Node != s.Node || !v.IsReclaimableBy(run.Workspace):
			return nil, false
		default:
			victims = append(victims, v)
		}
	}
	return victims, run.Resources.MayStopAll(victims)
}

// WithGangs returns the runs that end if some active runs are stopped: these runs, and the other members of their gangs.
func WithGangs(in memdb.Reader, stopped []*model.Run) (all []*model.Run) {
	for _, run := range stopped {
		for _, member := range gangMembers(in, instances.Get(in, "id", run.Instance)) {
			if r := runs.Get(in, "id", member.Run); r.Phase.IsActive() && r.Desired == model.RunDesiredRunning && !slices.Contains(all, r) {
				all = append(all, r)
			}
		}
	}
	return all
}

// fitsWithout reports whether a run will fit on its node and devices beside the planned runs, when the victims, the
// stopping runs and the warned victims of other runs have ended.
func (t placer) fitsWithout(run *model.Run, victims, planned []*model.Run) bool {
	node := nodes.Get(t, "id", run.Node)
	if node == nil || fit.NodeStatus(node) != 0 || !mayRunOn(t, run, node) || !matchesRequest(run, run.Devices) {
		return false
	}
	cpu, memory, held := node.Facts.CPUMilli, node.Facts.MemoryMiB, map[string]int{}
	for _, r := range slices.Concat(slices.Collect(runs.Scan(t, "node", node.ID)), planned, []*model.Run{run}) {
		if r.Node != node.ID || r.Desired == model.RunDesiredStopped || r.Phase.IsTerminal() ||
			r.Warnings.Of(model.ReasonReclaimed) != nil || slices.Contains(victims, r) {
			continue
		}
		cpu, memory = cpu-r.Resources.CPUMilli, memory-r.Resources.MemoryMiB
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

const reclaimCause = "its GPUs are lent, and another workspace needs its guaranteed GPUs; "

// reclaimOutlook describes the state of an instance after its GPUs are reclaimed. An interactive instance stays stopped,
// unless the instance is preemptible, isn't stoppable, or has the restart policy always.
func reclaimOutlook(inst *model.Instance) (text string, returnsToQueue bool) {
	switch {
	case inst.Kind == model.KindJob || inst.Preemptible || !inst.Spec.Stoppable || inst.RestartPolicy.Mode == model.RestartAlways:
		return "it goes back to the queue", true
	case inst.Volume != "":
		return "its files are kept, and berth start " + inst.Name + " starts it again", false
	}
	return "it has no volume that keeps its files, and berth start " + inst.Name + " starts it again", false
}

func (t runRules) warnReclaimed(run *model.Run, end time.Time) {
	if w := run.Warnings.Of(model.ReasonReclaimed); w != nil && w.EndsAt.Equal(end) {
		return
	}
	outlook, _ := reclaimOutlook(instances.Get(t, "id", run.Instance))
	t.warn(run, model.Warning{Reason: model.ReasonReclaimed, EndsAt: end, Message: reclaimCause + outlook})
}

func (t runRules) stopReclaimed(run *model.Run) {
	inst := instances.Get(t, "id", run.Instance)
	if outlook, returnsToQueue := reclaimOutlook(inst); returnsToQueue {
		t.stop(run, model.ReasonReclaimed, reclaimCause+outlook)
	} else {
		t.instances.stop(inst, model.ReasonReclaimed, reclaimCause+outlook)
	}
}

// reclaimSlack is how long after the end of a warning the scheduler can still stop a run without a new warning.
const reclaimSlack = 30 * time.Second

// reclaimExpiresAt returns when a Sweep removes the warning of a victim that wasn't stopped; zero: never.
func reclaimExpiresAt(r *model.Run) time.Time {
	if r.Warnings.Of(model.ReasonReclaimed) == nil || !r.Phase.IsActive() || r.Desired == model.RunDesiredStopped {
		return time.Time{}
	}
	return r.Warnings.Of(model.ReasonReclaimed).EndsAt.Add(reclaimSlack)
}

func (t runRules) sweepReclaim() bool {
	r := memdb.First(runs.ScanFrom(t, "reclaimed"))
	if r == nil || reclaimExpiresAt(r).After(t.at) {
		return false
	}
	t.withdrawWarning(r, model.ReasonReclaimed, "its lent GPUs aren't needed any more, so it goes on")
	return true
}

// NextReclaimEnd returns the first end of a warning about lent GPUs after a time; zero: there is none.
func NextReclaimEnd(in memdb.Reader, after time.Time) time.Time {
	for r := range runs.Scan(in, "reclaimed") {
		if end := r.Warnings.Of(model.ReasonReclaimed).EndsAt; end.After(after) {
			return end
		}
	}
	return time.Time{}
}
