package state

import (
	"fmt"
	"slices"

	"berth/model"
	"berth/state/memdb"
)

// A dependent is an instance that waits for other jobs and reads their results, its inputs. When such a job is rerun,
// or replaced by a new job with its name, dependents that haven't started wait for the new results. Those that have
// started are never stopped. Their inputs are marked stale until a user starts them again.
//
// These fields of model.Dependency keep track:
//
//   - IsUsed: the dependent has started with the job's results.
//   - IsStale: those results are now out of date.
//   - ReplacedBy: the newer job that has taken the job's name.
//   - FreedName: set if the old job was deleted, so that a newer job can still be matched by name.

// trackInputs updates Dependency.IsUsed and IsStale, and returns the updated dependent.
func (t dependencyRules) trackInputs(inst *model.Instance) *model.Instance {
	if len(inst.After) == 0 || inst.NextRun != "" || inst.Desired == model.DesiredDeleted {
		return inst
	}

	hasRun := hasReadInputs(t, inst)
	updated := *inst
	updated.After = slices.Clone(updated.After)
	for i := range updated.After {
		d := &updated.After[i]
		d.IsUsed = d.IsUsed || hasRun
		if !d.IsUsed || d.IsStale {
			continue
		}

		why := whyResultsAreStale(t, inst, *d)
		if why == "" {
			continue
		}
		d.IsStale = true
		if inst.Status == model.StatusRunning || inst.Status == model.StatusPending {
			t.result.Notice = why
			t.addEventOf("instance.inputs_stale", inst, "", why)
		}
	}

	if slices.Equal(updated.After, inst.After) {
		return inst
	}

	t.instances.put(&updated)
	return instances.Get(t, "id", inst.ID)
}

// hasReadInputs reports whether a dependent, or any of its tasks or ranks, has started and so has seen its inputs.
func hasReadInputs(in memdb.Reader, inst *model.Instance) bool {
	if inst.JobArray != nil && inst.JobArray.Counts.Succeeded > 0 {
		return true
	}
	return slices.ContainsFunc(latestRunsOf(in, inst), func(r *model.Run) bool {
		return hasStarted(r) || r.ExitCode != nil
	})
}

// carryOverUse sets IsUsed and IsStale in d, a dependency that a user is requesting with --after. They reflect what the
// dependent has already read, so that changing --after can't make old inputs look fresh.
func carryOverUse(in memdb.Reader, dependent *model.Instance, d *model.Dependency) {
	if at := indexOfDependency(dependent.After, d.ID); at >= 0 {
		// If the job has been replaced, the user is choosing the older one on purpose, so it isn't stale.
		if existing := dependent.After[at]; existing.ReplacedBy == "" {
			d.IsUsed = existing.IsUsed
			d.IsStale = existing.IsStale
		}
		return
	}

	// The dependency is new. If the dependent has already run, it did so without these results.
	isBeingCreated := dependent.ID == ""
	if !d.NeedsResults || isBeingCreated {
		return
	}
	if dependent.HasStaleInputs() || hasReadInputs(in, dependent) {
		d.IsUsed = true
		d.IsStale = true
	}
}

// whyResultsAreStale explains why the results that a dependent reads from d are out of date. It returns "" if they
// aren't.
func whyResultsAreStale(in memdb.Reader, dependent *model.Instance, d model.Dependency) string {
	if d.FreedName != "" && d.ReplacedBy != "" {
		return fmt.Sprintf("%s uses the results of a deleted job, which was replaced by %s",
			dependent.Name, d.ReplacedBy)
	}
	if !hasResultsFor(in, d.ID, dependent.Owner) {
		return ""
	}

	name := dependent.Name
	v := judgeDependency(in, d)
	switch {
	case d.ReplacedBy != "":
		return fmt.Sprintf("%s uses the results of %s, which was replaced by %s", name, v.Job, d.ReplacedBy)
	case d.IsUsed && v.State != model.DependencyMet:
		return fmt.Sprintf("%s already started without the latest results of %s", name, v.Job)
	case instances.Get(in, "id", d.ID).HasStaleInputs():
		return fmt.Sprintf("%s uses the results of %s, which has stale inputs", name, v.Job)
	}
	return ""
}

// renew prepares a dependent that a user is starting. It returns a copy that depends on the newest jobs, and the caller
// must write that copy. It sets a notice if any inputs remain stale. keepsTasks is true if only part of an array is
// rerun, so that the other tasks keep what they computed from the old inputs.
func (t dependencyRules) renew(inst *model.Instance, keepsTasks bool) *model.Instance {
	// If inst is a rank of a gang (a set of jobs that start together), the dependencies are stored in the gang's row.
	// Renew them only once, along with rank 0.
	gang := gangOf(t, inst)
	if gang != inst && inst.Rank == 0 && len(gang.After) > 0 {
		const keepsGangTasks = false // all ranks run again
		renewed := t.renew(gang, keepsGangTasks)
		t.instances.put(renewed)
	}

	updated := *inst
	updated.After = slices.Clone(updated.After)
	for i := range updated.After {
		d := &updated.After[i]
		if !keepsTasks {
			d.IsUsed = false
			d.IsStale = false
		}

		newJob := d.ReplacedBy // followReplacement clears the field
		followed := t.followReplacement(&updated, d)
		if followed {
			t.result.Notice = fmt.Sprintf("%s now depends on the new job %s", updated.Name, newJob)
		}
	}

	// There is only one notice, so each of the following replaces any earlier one.
	for _, d := range updated.After {
		if why := whyResultsAreStale(t, &updated, d); why != "" {
			t.result.Notice = why
		}
	}

	if updated.HasStaleInputs() {
		t.result.Notice = fmt.Sprintf("some tasks of %s ran with stale inputs and aren't being rerun. "+
			"To rerun all tasks once the array has succeeded: berth start %[1]s", updated.Name)
	}
	return &updated
}

// followReplacement switches d to the new job that has taken the old job's name, and reports whether it did. It doesn't
// switch to a colleague's job, because that job may not share its results.
func (t dependencyRules) followReplacement(dependent *model.Instance, d *model.Dependency) bool {
	if d.ReplacedBy == "" {
		return false
	}

	// Find the new job. Names are only unique within a source repository (LocalFolder.Scope), so look in the old job's.
	owner, name := model.SplitOwnedRef(d.ReplacedBy)
	old := instances.Get(t, "id", d.ID)
	named := instancesOf(t, dependent.Workspace, owner, name)
	at := slices.IndexFunc(named, func(job *model.Instance) bool {
		if old != nil {
			return job.LocalFolder.Scope == old.LocalFolder.Scope
		}
		// The old job was deleted, but FreedName includes its repository. The dependent's repository qualifies too.
		return freedName(job) == d.FreedName || job.LocalFolder.Scope == dependent.LocalFolder.Scope
	})
	if at < 0 {
		return false
	}
	newJob := named[at]

	// Keep the old job unless the new one is a valid dependency.
	next, err := findDependency(t, dependent, newJob.ID)
	if err != nil {
		return false
	}
	duplicate := indexOfDependency(dependent.After, next.ID) >= 0
	if duplicate || t.checkNoCycle(dependent, []model.Dependency{next}) != nil {
		return false
	}
	if newJob.Kind != model.KindJob || newJob.Owner != dependent.Owner {
		return false
	}

	if old != nil {
		next.Job = d.Job // keep the directory name in $BERTH_INPUTS
	}

	next.Condition = d.Condition
	next.IsUsed = d.IsUsed
	next.IsStale = d.IsStale
	*d = next
	return true
}

// followNewJob handles a new job that reuses a name, by updating the dependents of the job that had the name before.
func (t dependencyRules) followNewJob(job *model.Instance) {
	if job.Kind != model.KindJob {
		return
	}
	t.updateDependentsOfDeletedJob(job)
	t.updateDependentsOfRenamedJob(job)
}

// updateDependentsOfDeletedJob handles the case that job took its name from a deleted job. That job's dependents, which
// are linked to the name, record job as the replacement but don't switch to it yet.
func (t dependencyRules) updateDependentsOfDeletedJob(job *model.Instance) {
	for link := range dependencyLinks.Scan(t, "id", freedName(job)) {
		dependent := *instances.Get(t, "id", link.Dependent)
		dependent.After = slices.Clone(dependent.After)
		at := slices.IndexFunc(dependent.After, func(d model.Dependency) bool { return d.FreedName == link.Job })
		dependent.After[at].ReplacedBy = model.OwnedRef(job.Owner, job.Name)
		t.instances.put(&dependent)
	}
}

// updateDependentsOfRenamedJob handles the case that an older job was renamed to make way for job, as "train" becomes
// "train-v2". Its dependents record job as the replacement, and those that haven't started switch to it right away.
func (t dependencyRules) updateDependentsOfRenamedJob(job *model.Instance) {
	if job.EarlierJobs == 0 {
		return
	}
	oldName := versionedName(job.Name, job.EarlierJobs)
	old := inScope(instancesOf(t, job.Workspace, job.Owner, oldName), job.LocalFolder.Scope)
	if old == nil {
		return
	}

	for link := range dependencyLinks.Scan(t, "id", old.ID) {
		dependent := *instances.Get(t, "id", link.Dependent)
		if dependent.ID == job.ID { // the new job itself depends on the old one, and must not depend on itself
			continue
		}

		dependent.After = slices.Clone(dependent.After)
		d := &dependent.After[indexOfDependency(dependent.After, link.Job)]
		d.ReplacedBy = model.OwnedRef(job.Owner, job.Name)

		hasYetToRead := !d.IsUsed && d.NeedsResults && !dependent.IsEndedJob()
		switchesNow := dependent.AwaitsDependencies() || hasYetToRead
		if switchesNow && t.followReplacement(&dependent, d) {
			t.result.Notice = fmt.Sprintf("renamed the previous job %s to %s; its dependents now wait for the new job",
				job.Name, old.Name)
			t.addEventOf("instance.updated", &dependent, "", dependent.Name+" now depends on the new job "+job.Name)
		}
		t.instances.put(&dependent)
	}
}
