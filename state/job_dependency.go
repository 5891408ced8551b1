package state

import (
	"cmp"
	"slices"
	"strings"

	"berth/internal/message"
	"berth/model"
	"berth/state/memdb"
)

// A dependent is an instance that waits for other jobs (Instance.After). Its pending run stays out of the queue until
// all dependencies are met (Run.AwaitsDependencies). An array creates no tasks until then (Array.WaitReason).
//
// A failed dependency doesn't end the wait. The dependent's reason becomes dependency_failed, but it can still start if
// the failed job is rerun.
//
// An instance whose setup image has yet to be built waits in the same way (image_setup_job.go).
//
// A dependent's inputs are the results of the jobs that it waits for. If an input becomes unavailable while the
// dependent's run is in the queue, the run leaves the queue again.

// dependencyLink points from a job to one of its dependents. Every write of an instance updates the links. They aren't
// stored in snapshots, so a restore rebuilds them.
type dependencyLink struct{ Job, Dependent string }

var dependencyLinks = memdb.NewTable("dependency_links", func(l *dependencyLink) []byte {
	return memdb.Key(l.Job, l.Dependent)
})

// linkKey returns the dependencyLink.Job for d: the job's ID, or its freedName if d tracks a deleted job by name.
func linkKey(d model.Dependency) string { return cmp.Or(d.FreedName, d.ID) }

// freedName returns the key under which dependents track a deleted job, so that a new job with the same name can take
// its place (Dependency.FreedName). It includes the repository that the job was submitted from (LocalFolder.Scope),
// because job names are only unique within one.
func freedName(job *model.Instance) string {
	return strings.Join([]string{job.Workspace, job.Owner, job.LocalFolder.Scope, job.Name}, "/")
}

// updateLinks updates a dependent's links after its dependencies change from before to after.
func updateLinks(txn *memdb.Txn, dependent string, before, after []model.Dependency) {
	if slices.Equal(before, after) {
		return
	}
	for _, d := range before {
		dependencyLinks.Delete(txn, &dependencyLink{linkKey(d), dependent})
	}
	for _, d := range after {
		dependencyLinks.Put(txn, &dependencyLink{linkKey(d), dependent})
	}
}

// resolveDependencies looks up the requested jobs for a dependent and merges duplicates.
func resolveDependencies(
	in memdb.Reader, dependent *model.Instance, requested []model.Dependency,
) ([]model.Dependency, error) {
	if len(requested) > model.MaxDependencies {
		return nil, model.InvalidField("after", "too many dependencies (got %d, max %d)",
			len(requested), model.MaxDependencies).
			Advise("Use a single array as the dependency, or chain the dependencies through intermediate jobs")
	}

	var resolved []model.Dependency
	for _, r := range requested {
		condition := cmp.Or(r.Condition, model.AfterOK)
		if condition != model.AfterOK && condition != model.AfterAny {
			return nil, model.InvalidField("after", "condition must be ok or any (got %.40q)", r.Condition)
		}

		d, err := keepOrFindDependency(in, dependent, r)
		if err != nil {
			return nil, err
		}

		// A job is "replaced" when a newer one takes its name. If the user asks for the older job anyway, keep its
		// original name, because the dependent's command reads the input directory with that name.
		if at := indexOfDependency(dependent.After, d.ID); at >= 0 && dependent.After[at].ReplacedBy != "" {
			d.Job = dependent.After[at].Job
		}

		d.Condition = condition
		carryOverUse(in, dependent, &d) // keep track of which results the dependent has already read

		job := instances.Get(in, "id", d.ID)
		if condition == model.AfterOK && job != nil && job.Kind != model.KindJob {
			return nil, model.InvalidField("after", "%s is an interactive instance, so it never succeeds or fails",
				d.Job).
				Advise("To wait until it stops, use --after %s:any", d.Job)
		}

		// If a job is listed twice, the stricter condition wins.
		if at := indexOfDependency(resolved, d.ID); at < 0 {
			resolved = append(resolved, d)
		} else if condition == model.AfterOK {
			resolved[at].Condition = condition
		}
	}
	return resolved, nil
}

// keepOrFindDependency resolves r, a requested dependency. If r has the ID of an existing dependency, and doesn't name
// a different job, the existing one is returned as is. That lets a client send back a list it has read, even if a job
// in the list has since been deleted.
func keepOrFindDependency(in memdb.Reader, dependent *model.Instance, r model.Dependency) (model.Dependency, error) {
	if at := indexOfDependency(dependent.After, r.ID); at >= 0 {
		existing := dependent.After[at]
		if r.Job == "" || r.Job == judgeDependency(in, existing).Job { // the job's current name
			return existing, nil
		}
	}
	return findDependency(in, dependent, cmp.Or(r.Job, r.ID))
}

// indexOfDependency returns the index of the dependency on the job with the given ID, or -1.
func indexOfDependency(deps []model.Dependency, id string) int {
	return slices.IndexFunc(deps, func(d model.Dependency) bool { return d.ID == id })
}

// findDependency returns a dependency, with no condition set, on the instance or gang that ref names. ref is a name or
// an ID. An unqualified name refers to a job that belongs to the dependent's owner. A job in another workspace causes
// the same error as an unknown job.
func findDependency(in memdb.Reader, dependent *model.Instance, ref string) (model.Dependency, error) {
	workspace := dependent.Workspace
	_, name := model.SplitOwnedRef(ref)
	if array, _, isTask := model.SplitTaskRef(name); isTask {
		return model.Dependency{}, model.InvalidField("after", "can't depend on a single array task (%.80q)", ref).
			Advise("To wait for the whole array, use --after %.120s", strings.TrimSuffix(ref, name)+array)
	}

	// Try ref as an ID first, and then as a name.
	inst := instances.Get(in, "id", ref)
	if inst == nil || inst.Workspace != workspace || inst.Desired == model.DesiredDeleted {
		lookup := Lookup{
			Workspace:  workspace,
			User:       dependent.Owner,
			Scope:      dependent.LocalFolder.Scope,
			HidesPaths: dependent.Parent != "",
		}

		found, err := lookup.Find(in, ref)
		if err != nil {
			return model.Dependency{}, model.InvalidField("after", "%s", err.Message)
		}
		inst = found
	}

	if inst == nil {
		// The name may belong to another user's job, which needs a qualified name.
		if named := instancesNamed(in, workspace, ref); len(named) > 0 {
			return model.Dependency{}, model.InvalidField("after", "%s", ColleagueNameError(ref, named).Message)
		}
		slug := workspaces.Get(in, "id", workspace).Slug
		return model.Dependency{}, model.InvalidField("after", "job %.60q not found in workspace %s", ref, slug).
			Advise("Dependencies must be in the same workspace. To list jobs: `berth ps -a`")
	}

	inst = gangOf(in, inst) // ranks finish together, so depend on the whole gang
	return model.Dependency{Job: inst.Name, ID: inst.ID, NeedsResults: hasResultsFor(in, inst.ID, dependent.Owner)}, nil
}

// BindDependencies resolves the requested dependencies and stores them in a new instance. It returns a message saying
// what the instance would wait for, or "" if it wouldn't wait. It fails if the instance could never start.
func BindDependencies(in memdb.Reader, inst *model.Instance, requested []model.Dependency) (message string, err error) {
	inst.After, err = resolveDependencies(in, inst, requested)
	if err != nil {
		return "", err
	}

	verdicts, failed := judgeDependencies(in, inst)
	if failed == nil {
		_, why := explainWait(verdicts, inst.Owner)
		return why.Message, nil
	}

	// A dependency has already failed. The advice depends on whether the failure can be fixed.
	refusal := model.Errorf(model.CodeConflict, "can't create %s: dependency %s %s",
		inst.JobName(), failed.Job, cmp.Or(failed.problem, "can never start"))
	switch {
	case failed.isBlockedItself():
		return "", refusal.Advise("To see why: `berth get %s`", failed.job.Name)
	case failed.command != "": // there is a command that fixes the job
		remedy := withUniqueName(in, failed.job, failed.remedy(inst.Owner))
		return "", refusal.Advise("Use --after %s:any to accept any outcome, or first %s", failed.Job, remedy)
	}
	return "", refusal.Advise("Choose a different job for --after")
}

// bind is like BindDependencies, but also sets a notice if the instance won't be allowed to read a job's results.
func (t dependencyRules) bind(inst *model.Instance, requested []model.Dependency) error {
	_, err := BindDependencies(t, inst, requested)
	t.notePrivateResults(inst)
	return err
}

// checkStart refuses to start an instance that has a failed dependency, or would exceed model.MaxAwaitingInstances.
func (t dependencyRules) checkStart(inst *model.Instance) error {
	reason, why := explainDependencies(t, inst)
	switch reason {
	case model.ReasonDependencyFailed:
		return model.Errorf(model.CodeConflict, "can't start %s: %s", inst.JobName(), why.Brief()).
			Advise("%s", why.Advice)
	case model.ReasonWaitingForDependency:
		return t.checkAwaitingInstances(inst)
	}
	return nil
}

// checkAwaitingInstances fails if inst's owner already has model.MaxAwaitingInstances waiting for dependencies.
func (t dependencyRules) checkAwaitingInstances(inst *model.Instance) error {
	waiting := countRows(instances.Scan(t, "awaiting", inst.Workspace, inst.Owner))
	if waiting >= model.MaxAwaitingInstances {
		return model.Errorf(model.CodeConflict, "limit reached: user %s already has %d jobs waiting on dependencies",
			inst.Owner, waiting).
			Advise("Cancel some, or wait for them to start")
	}
	return nil
}

// holdArray makes an array that is being started wait for its dependencies. It does nothing if the array is already
// waiting, or has queued or running tasks. It modifies inst.JobArray, which the caller must have copied and must write.
func (t dependencyRules) holdArray(inst *model.Instance) error {
	if inst.AwaitsDependencies() || memdb.First(storedTasks(t, inst.ID)) != nil {
		return nil
	}

	reason, why := explainDependencies(t, inst)
	inst.JobArray.WaitReason = reason
	inst.JobArray.WaitMessage = why.Message
	return t.checkStart(inst)
}

// hold keeps a new run out of the queue if its instance has unmet dependencies. The caller must write the run.
func (t dependencyRules) hold(inst *model.Instance, run *model.Run) {
	if reason, why := explainDependencies(t, inst); reason != "" {
		// Use the waiting reason even if a dependency has failed. dependencyRules.update changes it to the failed
		// reason after the current command, and only emits the instance.never_starts event when it makes that change.
		run.AwaitsDependencies = true
		run.Reason = model.ReasonWaitingForDependency
		run.Message = why.Message
		run.Advice = why.Advice
	}
}

// replace sets new dependencies for an instance and returns the updated instance. They apply to a pending run
// immediately.
func (t dependencyRules) replace(inst *model.Instance, requested []model.Dependency) (*model.Instance, error) {
	after, err := resolveDependencies(t, inst, requested)
	if err != nil {
		return inst, err
	}
	if slices.Equal(after, inst.After) {
		return inst, nil
	}
	if err := t.checkNoCycle(inst, after); err != nil {
		return nil, err
	}

	updated := *inst
	updated.After = after
	t.instances.put(&updated)
	t.notePrivateResults(&updated)
	t.addEventOf("instance.updated", &updated, "",
		updated.KindAndName()+": dependencies changed by "+t.env.Principal)

	for _, rank := range gangRanks(t, &updated) {
		if err := t.leaveQueue(rank); err != nil {
			return nil, err
		}
	}
	return instances.Get(t, "id", inst.ID), nil
}

// leaveQueue takes an instance's pending run out of the queue if a new dependency isn't met.
func (t dependencyRules) leaveQueue(inst *model.Instance) error {
	reason, why := explainDependencies(t, inst)
	if reason == "" {
		return nil
	}
	if memdb.First(storedTasks(t, inst.ID)) != nil {
		return model.Errorf(model.CodeConflict, "can't add dependencies: array %s already has queued or running tasks",
			inst.Name).
			Advise("Run `berth stop %s --wait`, retry this command, then run `berth start %s`", inst.Name, inst.Name)
	}

	run := t.latestRun(inst)
	if run == nil || run.Phase != model.PhasePending || run.AwaitsDependencies {
		return nil
	}
	if err := t.checkAwaitingInstances(inst); err != nil {
		return err
	}

	// Use the waiting reason even if a dependency has failed, so that dependencyRules.update reports the failure.
	t.setWait(run, model.ReasonWaitingForDependency, why)
	return nil
}

// checkNoCycle rejects dependencies that would make an instance wait for itself. New instances don't need this check,
// because nothing depends on them yet.
func (t dependencyRules) checkNoCycle(inst *model.Instance, after []model.Dependency) error {
	// Collect the instance and everything that depends on it, directly or indirectly.
	downstream := map[string]bool{inst.ID: true}
	for todo := []string{inst.ID}; len(todo) > 0; todo = todo[1:] {
		for link := range dependencyLinks.Scan(t, "id", todo[0]) {
			if id := link.Dependent; !downstream[id] {
				downstream[id] = true
				todo = append(todo, id)
			}
		}
	}

	name := inst.JobName()
	for _, d := range after {
		if d.ID == inst.ID {
			return model.InvalidField("after", "%s can't depend on itself", name)
		}
		if downstream[d.ID] {
			return model.InvalidField("after", "dependency cycle: %s already depends on %s", d.Job, name)
		}
	}
	return nil
}

// keepResult records a deleted instance's name and outcome in its dependents.
func (t dependencyRules) keepResult(inst *model.Instance) {
	id := inst.ID
	_, succeeded := resultOf(t, inst)
	for link := range dependencyLinks.Scan(t, "id", id) {
		dependent := *instances.Get(t, "id", link.Dependent)
		dependent.After = slices.Clone(dependent.After)
		d := &dependent.After[indexOfDependency(dependent.After, id)]
		d.Job = inst.JobName()
		d.IsLost = d.IsLost || !succeeded

		// If the dependent has used results that are now gone, track the job's name, so that a new job with that name
		// can take its place.
		tracksNameAlready := dependencyLinks.Get(t, "id", freedName(inst), dependent.ID) != nil
		if d.IsUsed && d.AreResultsLost && !tracksNameAlready {
			d.FreedName = freedName(inst)
		}
		t.instances.put(&dependent)
	}
}

// dependencyFacts holds the instance fields that can affect the state or message of a dependency. noteInstance compares
// them to ignore irrelevant writes.
type dependencyFacts struct {
	name, owner, run, reason, message string
	status                            model.Status
	desired                           model.Desired
	policy                            model.RestartPolicy
	readers                           model.ResultsAccess
	hasUnsuccessfulTasks, stale       bool
	awaitsSetup                       bool
}

func dependencyFactsOf(i *model.Instance) dependencyFacts {
	f := dependencyFacts{
		name:                 i.Name,
		owner:                i.Owner,
		run:                  i.Run,
		reason:               i.Reason,
		status:               i.Status,
		desired:              i.Desired,
		policy:               i.RestartPolicy,
		readers:              i.ResultsAccess,
		hasUnsuccessfulTasks: hasUnsuccessfulTasks(i),
		stale:                i.HasStaleInputs(),
		awaitsSetup:          i.Spec.AwaitedSetup() != "",
	}

	if i.Reason == model.ReasonDependencyFailed {
		f.message = i.Message
	}
	return f
}

// noInstance stands in for a missing row. It must not be modified.
var noInstance model.Instance

// noteInstance is called for every write of an instance. It queues the affected dependents for updateAll. before is nil
// for a new row, and after is nil for a deleted one.
func (t dependencyRules) noteInstance(before, after *model.Instance) {
	inst := cmp.Or(after, before)
	before = cmp.Or(before, &noInstance)
	after = cmp.Or(after, &noInstance)
	changed := dependencyFactsOf(before) != dependencyFactsOf(after)

	// If a job has stopped waiting for a setup, that setup may no longer be needed.
	if before.Kind == model.KindJob && needsSetup(before) && !needsSetup(after) {
		t.abandonedSetups.add(before.Spec.AwaitedSetup())
	}

	// The instance may itself be a dependent.
	awaitsSetup := before.Spec.AwaitedSetup() != "" || after.Spec.AwaitedSetup() != ""
	isDependent := len(after.After) > 0 || (awaitsSetup && !inst.IsPart())
	if (changed && isDependent) || !slices.Equal(before.After, after.After) {
		t.staleDependents.add(inst.ID)
	}
	if !changed {
		return
	}

	// A change in a task affects its array, and a change in any job affects the job's dependents.
	if inst.Array != "" {
		t.staleDependents.add(inst.Array)
	}
	for link := range dependencyLinks.Scan(t, "id", inst.ID) {
		t.staleDependents.add(link.Dependent)
	}
	if inst.IsSetup() {
		for dependent := range instances.Scan(t, "setup", inst.ID) {
			t.staleDependents.add(dependent.ID)
		}
	}
}

// updateAll updates the dependents that this log entry affects, and then their own dependents. It runs after the
// command, so that any runs that are restarted automatically already exist.
func (t dependencyRules) updateAll() {
	for len(t.staleDependents.ids) > 0 {
		id := t.staleDependents.next()
		if inst := instances.Get(t, "id", id); inst != nil {
			inst = t.trackInputs(inst)
			t.update(inst)
		}
	}
}

// latestRunsOf returns an instance's latest run, or the latest runs of its stored tasks and ranks.
func latestRunsOf(in memdb.Reader, inst *model.Instance) (latest []*model.Run) {
	for _, container := range StoredContainers(in, inst) {
		if run := runs.Get(in, "id", container.Run); run != nil {
			latest = append(latest, run)
		}
	}
	return latest
}

// unplacedWorkOf reports whether a dependent has a run or tasks that are waiting to be placed on a node. heldReason is
// the reason they are currently kept out of the queue, or empty if they aren't. An array that has been stopped isn't
// pending, but may still have a heldReason.
func (t dependencyRules) unplacedWorkOf(inst *model.Instance) (pending bool, heldReason string) {
	latest := t.latestRun(inst)
	if array := inst.JobArray; array != nil {
		pending = array.Counts.Waiting > 0 && array.StopReason == "" && inst.Desired == model.DesiredRunning
		return pending, array.WaitReason
	}

	if latest == nil || latest.Phase != model.PhasePending {
		return false, ""
	}
	if latest.AwaitsDependencies {
		return true, latest.Reason
	}
	return true, ""
}

// update makes the unplaced runs or tasks of a dependent match its dependencies. It holds them back, releases them, or
// refreshes the reason they're waiting.
func (t dependencyRules) update(inst *model.Instance) {
	pending, oldReason := t.unplacedWorkOf(inst)
	if why, hopeless := explainHopelessSetup(t, inst); hopeless && pending {
		t.failForSetup(inst, why)
		return
	}

	if released := oldReason == ""; released {
		// A released dependent is only held back again if it loses an input before it is placed.
		lostInput := pending && lacksInputs(t, inst)
		if !lostInput {
			return
		}
	}

	// An empty reason ends the wait: either all dependencies are met, or there is nothing left to hold back.
	var reason string
	var why message.Text
	if pending {
		reason, why = explainDependencies(t, inst)
	}

	array := inst.JobArray
	if array != nil && (reason != oldReason || why.Message != array.WaitMessage) {
		updated := *inst
		updated.JobArray = array.Clone()
		updated.JobArray.WaitReason = reason
		updated.JobArray.WaitMessage = why.Message
		if reason != oldReason || t.isNews(array.WaitMessage, why.Message) {
			t.instances.put(&updated)
		} else {
			t.instances.reword(&updated)
		}
	}

	for _, run := range latestRunsOf(t, inst) {
		t.setWait(run, reason, why)
	}

	// Update a gang's status now, because its own dependents may be next.
	t.instances.updateGang(inst.ID)

	if reason == model.ReasonDependencyFailed && oldReason != reason {
		t.addEventOf("instance.never_starts", inst, reason, why.Message)
	}
}

// setWait keeps a pending run out of the queue, or releases it if the reason is empty.
func (t dependencyRules) setWait(run *model.Run, reason string, why message.Text) {
	switch {
	case reason == "" && run.AwaitsDependencies:
		t.release(run)
	case reason != "" && run.Phase == model.PhasePending:
		updated := *run
		updated.AwaitsDependencies = true
		updated.Blockers = nil
		const placeReserved = false // a run outside the queue has no resources kept free for it
		t.runs.setWaitingReason(&updated, reason, why, placeReserved)
	}
}

// release puts a run at the end of the queue. The wait for dependencies doesn't count as time in the queue.
func (t dependencyRules) release(run *model.Run) {
	updated := *run
	updated.AwaitsDependencies = false
	updated.QueueKey = t.derivedID()[:idTimeLength] // sorts like a run created just now
	updated.Times.Created = t.at
	updated.Since = t.at

	reason := model.ReasonWaitingForPlacement
	if updated.NotBefore.After(t.at) {
		reason = model.ReasonRestartBackoff
	}
	t.runs.requeue(&updated, reason, "dependencies satisfied")
}

// idTimeLength is the length of the timestamp at the start of an ID.
const idTimeLength = len("01234567-89ab")
