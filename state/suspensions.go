package state

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state/memdb"
)

// The state remembers which runs have failed soon after their start on a "place": a device or a node. A place where
// each program fails at once is always free, and would get most of the work. A failure counts against the place only if
// the program works elsewhere: a broken image or a bug fails everywhere.

// runPlace is a device or a node on which runs fail.
type runPlace struct {
	device *gpu.Device // nil: the place is the node
	node   *model.Node
}

// placesOf returns the node and the devices of a run.
func placesOf(in memdb.Reader, run *model.Run) (places []runPlace) {
	node := nodes.Get(in, "id", run.Node)
	if node == nil {
		return nil
	}
	for _, a := range run.Devices {
		if d := devices.Get(in, "id", a.UUID); d != nil && d.Node == run.Node {
			places = append(places, runPlace{d, node})
		}
	}
	return append(places, runPlace{nil, node})
}

// suspiciousPlaces returns the places on which several runs in a row have failed, devices first.
func suspiciousPlaces(in memdb.Reader) (places []runPlace) {
	for d := range devices.ScanFrom(in, "suspicious") {
		if node := nodes.Get(in, "id", d.Node); node != nil {
			places = append(places, runPlace{d, node})
		}
	}
	for n := range nodes.ScanFrom(in, "suspicious") {
		places = append(places, runPlace{nil, n})
	}
	return places
}

func (p runPlace) failures() gpu.RunFailures {
	if p.device != nil {
		return p.device.RunFailures
	}
	return p.node.RunFailures
}

func (p runPlace) id() string {
	if p.device != nil {
		return p.device.UUID
	}
	return p.node.ID
}

// includes reports whether a run was on the device or the node.
func (p runPlace) includes(run *model.Run) bool {
	if p.device != nil {
		return usesDevice(run, p.device.UUID)
	}
	return run.Node == p.node.ID
}

func usesDevice(run *model.Run, uuid string) bool {
	return slices.ContainsFunc(run.Devices, func(a model.DeviceAllocation) bool { return a.UUID == uuid })
}

// setFailures writes the failures of a place, and returns the place with its new row.
func (t runRules) setFailures(p runPlace, failures gpu.RunFailures) runPlace {
	if p.device != nil {
		d := *devices.Get(t, "id", p.device.UUID)
		d.RunFailures = failures
		t.devices.put(&d)
		return runPlace{&d, p.node}
	}
	n := *nodes.Get(t, "id", p.node.ID)
	n.RunFailures = failures
	nodes.Put(t, &n)
	return runPlace{nil, &n}
}

// forgetFailures removes the failures and the count of suspensions of a place on which a run has worked.
func (t runRules) forgetFailures(p runPlace) {
	if d := p.device; d != nil && (len(d.RunFailures) > 0 || d.Suspensions > 0) {
		n := *d
		n.RunFailures, n.Suspensions = nil, 0
		t.devices.put(&n)
	} else if d == nil && (len(p.node.RunFailures) > 0 || p.node.Suspensions > 0) {
		n := *p.node
		n.RunFailures, n.Suspensions = nil, 0
		nodes.Put(t, &n)
	}
}

// noteOutcome stores what the end of a run says about its node and its devices. lived is the age of the process.
func (t runRules) noteOutcome(run *model.Run, lived time.Duration) {
	places := placesOf(t, run)
	if len(places) == 0 { // an external run, or a run without a place
		return
	}
	switch {
	case run.Phase == model.PhaseSucceeded || lived >= gpu.QuickFailureTime:
		for _, p := range places {
			t.forgetFailures(p)
		}
		for _, p := range suspiciousPlaces(t) {
			t.suspendIfAtFault(t.noteWorkingRun(p, run))
		}
	case run.StopReason == "" && mayPlaceBeCause(run):
		for _, p := range places {
			t.suspendIfAtFault(t.noteWorkingRuns(t.setFailures(p, addFailure(t, p.failures(), run))))
		}
	}
}

// mayPlaceBeCause reports whether the node or a device may be the reason why a run has failed. Limits of the run and
// known faults of GPUs are other reasons.
func mayPlaceBeCause(run *model.Run) bool {
	return run.Phase == model.PhaseFailed && !run.OOM &&
		!slices.Contains([]string{model.ReasonPidsLimit, model.ReasonStorageFull, model.ReasonMaxDuration, model.ReasonGPUFailed}, run.Reason)
}

// Bounds of the failures that a place remembers. The failures of one person can't replace all failures of other people.
const (
	maxFailures          = 16
	maxFailuresPerPerson = 12
)

// addFailure returns the failures with that of a run. The first failure stays, because it says since when runs fail.
func addFailure(in memdb.Reader, failures gpu.RunFailures, run *model.Run) gpu.RunFailures {
	person, same := personBehind(in, run), 1
	added := gpu.RunFailures{{Run: run.ID}} // the latest first
	for i, f := range slices.Backward(failures) {
		failed := runs.Get(in, "id", f.Run)
		if failed != nil && personBehind(in, failed) == person {
			same++
		}
		if i == 0 || failed != nil && len(added) < maxFailures-1 && (same <= maxFailuresPerPerson || personBehind(in, failed) != person) {
			added = append(added, f)
		}
	}
	slices.Reverse(added)
	return added
}

// personBehind returns who is responsible for a run. The creator of a workspace can add service users there, so all runs of
// the workspace count as runs of its creator. The user of a service key (a program) isn't a person, so its runs count
// as runs of the workspace.
func personBehind(in memdb.Reader, run *model.Run) string {
	if w := workspaces.Get(in, "id", run.Workspace); w != nil && w.CreatedBy != "" {
		return w.CreatedBy
	}
	if isServiceUser(in, run.User) {
		return "workspace " + run.Workspace
	}
	return run.User
}

// isServiceUser reports whether a user belongs to a service key. Such a user can't be the last owner of a workspace,
// because the membership ends with the key.
func isServiceUser(in memdb.Reader, user string) bool {
	id, ok := strings.CutPrefix(user, serviceUser(""))
	key := keys.Get(in, "id", id)
	return ok && key != nil && key.Service
}

// noteWorkingRun marks the failures of a place that another run shows to be faults of the place.
func (t runRules) noteWorkingRun(p runPlace, works *model.Run) runPlace {
	marked := markFailures(t, p, works)
	if slices.Equal(marked, p.failures()) {
		return p
	}
	return t.setFailures(p, marked)
}

// markFailures returns the failures of a place, with marks where another run that works shows a fault of the place.
func markFailures(in memdb.Reader, p runPlace, works *model.Run) gpu.RunFailures {
	failures := slices.Clone(p.failures())
	for i := range failures {
		f := &failures[i]
		if failed := runs.Get(in, "id", f.Run); failed != nil && showsFaultOf(in, p, works, failed) {
			f.RetryWorked = f.RetryWorked || works.Replaces == failed.ID
			f.OtherWorked = true
		}
	}
	return failures
}

// noteWorkingRuns calls noteWorkingRun for all comparison runs that have worked until now.
func (t runRules) noteWorkingRuns(p runPlace) runPlace {
	for _, run := range comparisonRuns(t, p) {
		if hasWorked(run, t.at) {
			p = t.noteWorkingRun(p, run)
		}
	}
	return p
}

// comparisonRuns returns the runs that may show a fault of a suspicious place: the retries of the failed runs and, after many
// failures, all active runs of their workspaces.
func comparisonRuns(in memdb.Reader, p runPlace) (all []*model.Run) {
	if !p.failures().AreSuspicious() {
		return nil
	}
	isIncluded := map[string]bool{} // by workspace
	for _, f := range p.failures() {
		failed := runs.Get(in, "id", f.Run)
		if failed == nil {
			continue
		}
		if retry := nextRun(in, failed); retry != nil {
			all = append(all, retry)
		}
		if len(p.failures()) >= manyFailures && !isIncluded[failed.Workspace] {
			isIncluded[failed.Workspace] = true
			all = slices.AppendSeq(all, runs.Scan(in, "live", failed.Workspace, RunsActive))
		}
	}
	return all
}

// nextRun returns the run of the same instance that follows a run; nil: there is none.
func nextRun(in memdb.Reader, run *model.Run) *model.Run {
	inst := instances.Get(in, "id", run.Instance)
	if inst == nil {
		return nil
	}
	next := runs.Get(in, "id", inst.Run)
	for range maxEarlierRuns {
		if next == nil || next.Replaces == run.ID {
			return next
		}
		next = runs.Get(in, "id", next.Replaces)
	}
	return nil
}

// hasWorked reports whether a run has succeeded, or has run for at least gpu.QuickFailureTime by the time "at".
func hasWorked(run *model.Run, at time.Time) bool {
	if run.Phase.IsTerminal() {
		at = run.Times.Ended
	}
	return run.Phase == model.PhaseSucceeded || !run.Times.Running.IsZero() && at.Sub(run.Times.Running) >= gpu.QuickFailureTime
}

// showsFaultOf reports whether a run that works shows that a place was the cause of the failure of another run: the
// same user ran the same image elsewhere, and created that run before the failure, so the working run can't contain a
// fix for the failure. The working run must not have started before the first failed run there was placed: otherwise
// the cause could be a later outage of a disk or a server that all new runs need.
func showsFaultOf(in memdb.Reader, p runPlace, works, failed *model.Run) bool {
	if p.includes(works) || works.Workspace != failed.Workspace || works.User != failed.User || works.Spec.Image != failed.Spec.Image {
		return false
	}
	first := runs.Get(in, "id", p.failures()[0].Run)
	started := cmp.Or(works.Times.Running, works.Times.Assigned) // a node may not report the start of a short run
	return !works.Times.Created.After(failed.Times.Ended) && (first == nil || !started.Before(first.Times.Assigned))
}

// A device or a node is suspended if runs fail there that work elsewhere. A suspended place gets no new runs. The
// failures of one person aren't enough (neededPeople), and most places stay in use (suspensionDivisor).
const (
	// provenRetries is the number of failures in a row that prove a fault of the place if the next run of each of these
	// instances has worked elsewhere.
	provenRetries = 3
	// manyFailures is the number of failures in a row that prove a fault of the place if other runs of the users work
	// elsewhere. Some runs of a hyperparameter sweep may fail because of their parameters, so the number is higher.
	manyFailures = 10
	// neededPeople is the number of different people whose runs must have failed. In a cluster with fewer people, fewer
	// are enough.
	neededPeople = 2
	// suspensionDivisor limits the suspended devices, and the suspended nodes, to a quarter of all, but at least one.
	suspensionDivisor = 4
)

// suspendIfAtFault keeps new runs off a place if runs fail there that work elsewhere.
func (t runRules) suspendIfAtFault(p runPlace) {
	if p.isSuspended() || !isAtFault(t, p, t.at) || !maySuspend(t, p) {
		return
	}
	if p.device != nil {
		d := *p.device
		d.RunsFailSince = t.at
		t.devices.requireTest(&d, suspensionTime(d.Suspensions))
		d.Suspensions++
		t.devices.put(&d)
		t.addEventOf("device.unhealthy", &d, gpu.ReasonRunsFail,
			t.devices.name(&d)+" gets no new runs: "+d.Problem().Message)
		return
	}
	n := *p.node
	n.Cordoned, n.CordonReason = true, gpu.RunsFailText+"repair the host, and then run berth node uncordon "+n.Name
	t.devices.requireTests(n.ID, suspensionTime(n.Suspensions))
	n.Suspensions++
	t.nodes.put(&n)
	t.addEventOf("node.cordoned", &n, gpu.ReasonRunsFail, "node "+n.Name+" takes no new runs: "+n.CordonReason)
}

// suspensionTime returns the time after which the node tests a suspended place. The time doubles with each earlier
// suspension, because the test may pass although runs keep failing.
func suspensionTime(earlier int) time.Duration {
	return min(10*time.Minute<<min(earlier, 8), 24*time.Hour)
}

func (p runPlace) isSuspended() bool {
	if p.device != nil {
		return !p.device.RunsFailSince.IsZero()
	}
	return p.node.Cordoned
}

// isAtFault reports whether the failures of a place prove a fault of the place at a time.
func isAtFault(in memdb.Reader, p runPlace, at time.Time) bool {
	if !p.failures().AreSuspicious() || isInUse(in, p, at) {
		return false
	}
	retried := failedRuns(in, p, func(f *gpu.RunFailure) bool { return f.RetryWorked })
	if len(retried) >= provenRetries && areIndependent(in, p, retried) {
		return true
	}
	others := failedRuns(in, p, func(f *gpu.RunFailure) bool { return f.OtherWorked })
	return len(p.failures()) >= manyFailures && len(others) > 0 && areIndependent(in, p, others)
}

// isInUse reports whether a run works on a place at a time, and was placed there after the first failure. For a device,
// each running program counts: its end will show whether the device works. For a node, young runs don't count, because
// a broken node may always have a run that is about to fail.
func isInUse(in memdb.Reader, p runPlace, at time.Time) bool {
	first := runs.Get(in, "id", p.failures()[0].Run)
	for run := range runs.Scan(in, "node", p.node.ID) {
		if run.Phase == model.PhaseRunning && p.includes(run) && (p.device != nil || hasWorked(run, at)) &&
			(first == nil || run.Times.Assigned.After(first.Times.Assigned)) {
			return true
		}
	}
	return false
}

func failedRuns(in memdb.Reader, p runPlace, isProven func(*gpu.RunFailure) bool) (failed []*model.Run) {
	for _, f := range p.failures() {
		if run := runs.Get(in, "id", f.Run); run != nil && isProven(&f) {
			failed = append(failed, run)
		}
	}
	return failed
}

// areIndependent reports whether enough people are behind the failed runs. Runs that all used the same device say
// nothing about the node.
func areIndependent(in memdb.Reader, p runPlace, failed []*model.Run) bool {
	if p.device == nil && slices.ContainsFunc(failed[0].Devices, func(a model.DeviceAllocation) bool {
		return !slices.ContainsFunc(failed, func(run *model.Run) bool { return !usesDevice(run, a.UUID) })
	}) {
		return false
	}
	people := map[string]bool{}
	for _, run := range failed {
		people[personBehind(in, run)] = true
	}
	return len(people) >= min(neededPeople, countPeople(in))
}

// countPeople returns how many people use the cluster, at least one and at most neededPeople.
func countPeople(in memdb.Reader) int {
	people := map[string]bool{}
	add := func(user string) bool {
		if user != "" && !isServiceUser(in, user) {
			people[user] = true
		}
		return len(people) < neededPeople
	}
	for m := range members.Scan(in, "id") {
		if !add(m.User) {
			return neededPeople
		}
	}
	for s := range usedSpaces.Scan(in, "id") { // cluster admins needn't be members
		if !add(s.User) {
			return neededPeople
		}
	}
	return max(1, len(people))
}

// maySuspend reports whether enough other places of the same kind stay in use.
func maySuspend(in memdb.Reader, p runPlace) bool {
	if p.device != nil {
		all := devices.Scan(in, "id")
		accepted := memdb.Count(all, func(d *gpu.Device) bool { return !d.Unaccepted })
		return memdb.Count(all, func(d *gpu.Device) bool { return !d.RunsFailSince.IsZero() }) < max(1, accepted/suspensionDivisor)
	}
	all := nodes.Scan(in, "id")
	return memdb.Count(all, func(n *model.Node) bool { return n.CordonReason != "" }) < max(1, countRows(all)/suspensionDivisor)
}

// requireTest orders the node to test a device after a delay. From then on, the node starts no run on the device before
// the device has passed. The caller writes d.
func (t deviceRules) requireTest(d *gpu.Device, delay time.Duration) {
	d.TestOrder = gpu.TestOrder{Epoch: t.epoch(), DelaySeconds: int64(delay / time.Second)}
}

// requireTests calls requireTest for all devices of a node.
func (t deviceRules) requireTests(node string, delay time.Duration) {
	for d := range devices.Scan(t, "node", node) {
		n := *d
		t.requireTest(&n, delay)
		t.put(&n)
	}
}

// applyVerification ends the suspension of a device and of its node if the device has passed the ordered test.
func (t deviceRules) applyVerification(node string, h *model.DeviceHealth) {
	d, result := devices.Get(t, "id", h.Device), h.Verification
	if d == nil || d.Node != node || result == nil || result.Failure != "" || d.TestOrder == (gpu.TestOrder{}) || result.Order != d.TestOrder.Epoch {
		return
	}
	tested := *d
	tested.TestOrder = gpu.TestOrder{}
	t.put(&tested)
	if !d.RunsFailSince.IsZero() {
		t.resume(&tested)
		t.addEventOf("device.healthy", &tested, "", t.name(d)+" has passed berth's test, and gets new runs again")
	}
	if n := *nodes.Get(t, "id", node); n.CordonReason != "" {
		resumeNode(&n)
		t.nodes.put(&n)
		t.addEventOf("node.uncordoned", &n, "", "node "+n.Name+" takes new runs again, because "+t.name(d)+" has passed berth's test")
	}
}

// resume lets new runs start on a device again.
func (t deviceRules) resume(d *gpu.Device) {
	if len(d.RunFailures) > 0 || !d.RunsFailSince.IsZero() {
		n := *d
		n.RunFailures, n.RunsFailSince = nil, time.Time{}
		t.put(&n)
	}
}

// resumeNode ends an automatic cordon (see suspendIfAtFault), but not the cordon of an operator, and forgets the
// failures on a node.
func resumeNode(n *model.Node) {
	n.Cordoned = n.Cordoned && n.CordonReason == ""
	n.CordonReason, n.RunFailures, n.FailedPaths = "", nil, nil
}

// resumeAll lets new runs start on all devices of a node again, because the host or its driver was started anew.
func (t deviceRules) resumeAll(node string) {
	for d := range devices.Scan(t, "node", node) {
		t.resume(d)
	}
}

// nextProof returns the next time at which a run elsewhere becomes old enough to show a fault of a suspicious place, and
// this place. A zero time means never, unless the state changes.
func nextProof(in memdb.Reader) (place runPlace, at time.Time) {
	for _, p := range suspiciousPlaces(in) {
		for _, run := range comparisonRuns(in, p) {
			works := run.Times.Running.Add(gpu.QuickFailureTime)
			if run.Phase == model.PhaseRunning && (at.IsZero() || works.Before(at)) && !slices.Equal(markFailures(in, p, run), p.failures()) {
				place, at = p, works
			}
		}
	}
	return place, at
}

// sweepFailures suspends a place if a run elsewhere has become old enough. It returns false if none has.
func (t runRules) sweepFailures() bool {
	p, at := nextProof(t)
	if at.IsZero() || at.After(t.at) {
		return false
	}
	t.suspendIfAtFault(t.noteWorkingRuns(p))
	return true
}

// noteFailedPaths keeps gangs off the pairs of nodes whose members couldn't reach each other. A report only affects
// pairs that include the reporting node.
func (t runRules) noteFailedPaths(run *model.Run, r *model.RunReport) {
	if r.Reason != model.ReasonGangUnreachable || run.GangWait != model.GangAwaitsPings || !hasStayedUp(t, run.Node, run.Times.Assigned) {
		return
	}
	own := run.Members[run.Rank]
	for rank, peer := range run.Members {
		if slices.Contains(r.UnreachableRanks, rank) && peer.Node != own.Node && hasStayedUp(t, peer.Node, run.Times.Assigned) {
			t.nodes.addFailedPath(own.Node, peer)
			t.nodes.addFailedPath(peer.Node, own)
		}
	}
}

// hasStayedUp reports whether a node has been reachable, with unchanged readiness, since a time. Pings also fail during
// the outage of a host, which is no reason to avoid the host later.
func hasStayedUp(in memdb.Reader, id string, since time.Time) bool {
	node := nodes.Get(in, "id", id)
	return node != nil && node.Reachable && !node.Since.After(since)
}

func (t nodeRules) addFailedPath(node string, peer model.PlacedMember) {
	n := *nodes.Get(t, "id", node)
	n.FailedPaths = slices.DeleteFunc(slices.Clone(n.FailedPaths), func(p model.FailedPath) bool { return p.Node == peer.Node || !p.Until.After(t.at) })
	n.FailedPaths = append(n.FailedPaths, model.FailedPath{Node: peer.Node, Address: peer.Address, Until: t.at.Add(model.FailedPathDuration)})
	t.put(&n)
}
