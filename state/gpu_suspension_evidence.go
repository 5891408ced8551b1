package state

import (
	"cmp"
	"slices"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state/memdb"
)

// The state remembers which runs have failed soon after their start on a "place": a device or a node. A place where
// each program fails at once is always free, and would get most of the work. A failure counts against the place only if
// the program works elsewhere: a broken image or a bug fails everywhere.
// So a quick failure is added to the list of its place, and is marked when a comparable run works on another place. A run
// that works on the place itself clears the list. gpu_suspension.go takes a place out of use because of the marks.

// runPlace is a device or a node on which runs fail.
type runPlace struct {
	device *gpu.Device // nil: the place is the node
	node   *model.Node
}

// noteEndOnPlaces stores what the end of a run says about its node and its devices. lived is the age of the process.
func (t runRules) noteEndOnPlaces(run *model.Run, lived time.Duration) {
	places := placesOf(t, run)
	if len(places) == 0 { // the run was on no node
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
			p = t.setFailures(p, addFailure(t, p.failures(), run))
			t.suspendIfAtFault(t.noteWorkingRuns(p))
		}
	}
}

// mayPlaceBeCause reports whether the node or a device may be the reason why a run has failed. Limits of the run and
// known faults of GPUs are other reasons.
func mayPlaceBeCause(run *model.Run) bool {
	return run.Phase == model.PhaseFailed && !run.OOM &&
		!slices.Contains([]string{model.ReasonPidsLimit, model.ReasonStorageFull, model.ReasonMaxDuration, model.ReasonGPUFailed,
			model.ReasonGPUMemoryTaken}, run.Reason)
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
		n.RunFailures = nil
		n.Suspensions = 0
		t.devices.put(&n)
	} else if d == nil && (len(p.node.RunFailures) > 0 || p.node.Suspensions > 0) {
		n := *p.node
		n.RunFailures = nil
		n.Suspensions = 0
		nodes.Put(t, &n)
	}
}

// Bounds of the failures that a place remembers. The failures of one person can't replace all failures of other people.
const (
	maxFailures          = 16
	maxFailuresPerPerson = 12
)

// addFailure returns the failures with that of a run. The first failure stays, because it says since when runs fail.
func addFailure(in memdb.Reader, failures gpu.RunFailures, run *model.Run) gpu.RunFailures {
	person := personBehind(in, run)
	same := 1
	added := gpu.RunFailures{{Run: run.ID}} // the latest first
	for i, f := range slices.Backward(failures) {
		failed := runs.Get(in, "id", f.Run)
		isOfSamePerson := failed != nil && personBehind(in, failed) == person
		if isOfSamePerson {
			same++
		}
		hasRoom := len(added) < maxFailures-1 && (!isOfSamePerson || same <= maxFailuresPerPerson)
		if i == 0 || failed != nil && hasRoom {
			added = append(added, f)
		}
	}

	slices.Reverse(added)
	return added
}

// personBehind returns who is responsible for a run. A suspension needs failures of several people, so one person must
// not appear as several. A user who has created a workspace can add service users (accounts for programs) there, so all
// its runs count for this creator. In a workspace that a cluster admin has created, CreatedBy is empty, and all service
// users without a sponsor together count as one person.
func personBehind(in memdb.Reader, run *model.Run) string {
	if w := workspaces.Get(in, "id", run.Workspace); w != nil && w.CreatedBy != "" {
		return w.CreatedBy
	}
	person := PersonOf(in, run.User)
	if isServiceUser(in, person) {
		return "workspace " + run.Workspace
	}
	return person
}

// noteWorkingRun stores the result of markFailures.
func (t runRules) noteWorkingRun(p runPlace, works *model.Run) runPlace {
	marked := markFailures(t, p, works)
	if slices.Equal(marked, p.failures()) {
		return p
	}
	return t.setFailures(p, marked)
}

// markFailures returns the failures of a place, with a mark on each failure for which showsFaultOf is true. "works" is a
// run that works elsewhere.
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

// showsFaultOf reports whether the working run "works" proves that p has caused the failure of the run "failed". It does
// if the same user ran the same image elsewhere, and created that run before the failure, so the working run can't
// contain a fix for the failure. The working run must not have started before the first failed run there was placed:
// otherwise the cause could be a later outage of a disk or a server that all new runs need.
func showsFaultOf(in memdb.Reader, p runPlace, works, failed *model.Run) bool {
	if p.includes(works) || works.Workspace != failed.Workspace || works.User != failed.User || works.Spec.Image != failed.Spec.Image {
		return false
	}
	first := runs.Get(in, "id", p.failures()[0].Run)
	started := cmp.Or(works.Times.Running, works.Times.Assigned) // a node may not report the start of a short run
	return !works.Times.Created.After(failed.Times.Ended) && (first == nil || !started.Before(first.Times.Assigned))
}

// nextProof returns the next time at which a run elsewhere will have run for gpu.QuickFailureTime, and so shows a fault
// of a suspicious place, and this place. A zero time means never, unless the state changes.
func nextProof(in memdb.Reader) (place runPlace, at time.Time) {
	for _, p := range suspiciousPlaces(in) {
		for _, run := range comparisonRuns(in, p) {
			works := run.Times.Running.Add(gpu.QuickFailureTime)
			if run.Phase == model.PhaseRunning && (at.IsZero() || works.Before(at)) && !slices.Equal(markFailures(in, p, run), p.failures()) {
				place = p
				at = works
			}
		}
	}
	return place, at
}

// tickFailures suspends a place after a run elsewhere has become old enough.
func (t runRules) tickFailures(p runPlace) {
	t.suspendIfAtFault(t.noteWorkingRuns(p))
}
