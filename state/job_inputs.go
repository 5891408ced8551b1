package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// A dependent is an instance that waits for other jobs (--after), and its inputs are those jobs' results. Its node
// fetches them before starting the run. A dependency with NeedsResults fails if the results are deleted or made private
// ("closed"), so that no run silently starts without its inputs.

// Input is a job whose results are given to a run.
type Input struct {
	Folder string          // the name of its directory in $BERTH_INPUTS
	Job    *model.Instance // a single job, an array or a whole gang
}

// hasResultsFor reports whether a job exists and has a results directory that user may read.
func hasResultsFor(in memdb.Reader, id, user string) bool {
	job := instances.Get(in, "id", id)
	return job != nil && job.CanHaveResults() && IsOpenTo(in, user, job)
}

// judgeInput completes v, the verdict on a dependency, with what depends on the job's results. It sets IsClosed if they
// are private and Input if they are readable, and fails a dependency that needs results it can't get.
//
// owner is the dependent's owner. name is what the job was called when the dependency was requested. The input
// directory keeps that name, because the dependent's command line refers to it. earlier holds the verdicts for the
// preceding dependencies.
func judgeInput(in memdb.Reader, v verdict, name, owner string, earlier []verdict) verdict {
	job := instances.Get(in, "id", v.ID)
	v.IsClosed = job != nil && job.CanHaveResults() && job.Owner != owner && job.ResultsAccess != model.ResultsMembers

	if !v.AreResultsLost && hasResultsFor(in, v.ID, owner) {
		// If the directory name is taken, add _2, _3 and so on. That can't match a job's name, which has no
		// underscores.
		v.Input = name
		taken := func(other verdict) bool { return other.Input == v.Input }
		for n := 2; slices.ContainsFunc(earlier, taken); n++ {
			v.Input = fmt.Sprintf("%s_%d", name, n)
		}
	}

	// A dependency that's otherwise fine still fails if the results it needs are unavailable.
	if !v.NeedsResults || v.State == model.DependencyFailed {
		return v
	}
	switch {
	case v.AreResultsLost:
		v.State = model.DependencyFailed
		v.job = nil // there's no job left to name, and no command that would help
		v.problem = "was deleted or transferred along with its results"
		v.command = ""
	case v.IsClosed:
		v.State = model.DependencyFailed
		v.job = job
		v.problem = "has results that only " + job.Owner + " can read"
		v.command = "berth set " + v.Job + " --access results=members"
	}
	return v
}

// isInput reports whether the dependent gets the job's results, or can't start without them.
func (v verdict) isInput() bool {
	return v.Input != "" || (v.NeedsResults && v.State == model.DependencyFailed)
}

// lacksInputs reports whether some of a dependent's inputs are incomplete or unavailable.
func lacksInputs(in memdb.Reader, dependent *model.Instance) bool {
	verdicts, _ := judgeDependencies(in, dependent)
	return slices.ContainsFunc(verdicts, func(v verdict) bool { return v.isInput() && v.State != model.DependencyMet })
}

// InputsOf returns a run's inputs and the user on whose behalf they are read. It returns an error with CodeDenied if
// the run must not start, because the results have changed since it was placed.
func (v View) InputsOf(run *model.Run) (inputs []Input, owner string, err error) {
	dependent := v.Instance(cmp.Or(run.JobID(), run.Instance))
	if dependent == nil {
		return nil, "", nil
	}

	verdicts, _ := judgeDependencies(v, dependent)
	for _, d := range verdicts {
		if !d.isInput() {
			continue
		}
		switch d.State {
		case model.DependencyMet:
			inputs = append(inputs, Input{Folder: d.Input, Job: v.Instance(d.ID)})
		case model.DependencyWaiting:
			return nil, "", model.Errorf(model.CodeDenied, "%s was restarted, so its results are incomplete", d.Job)
		default:
			_, why := explainDependencies(v, dependent)
			return nil, "", model.Errorf(model.CodeDenied, "%s", why.Brief()).Advise("%s", why.Advice)
		}
	}
	return inputs, dependent.Owner, nil
}

// InputsMiB returns an upper bound on the size of a run's inputs, based on the volumes that hold the results. Zero
// tells the run's node that it doesn't need to ask for inputs.
func (v View) InputsMiB(run *model.Run) (mib int64) {
	inputs, _, err := v.InputsOf(run)
	if err != nil {
		return 1 // make the node ask, so that it reports the error
	}

	for _, input := range inputs {
		mib++ // keep the total above zero even if the job has no volumes
		for _, volume := range v.VolumesOf(input.Job.Workspace, input.Job.ID) {
			mib += volume.PromisedMiB()
		}
	}
	return mib
}

// whyInputsAreOffline describes an input that is on an unreachable node that may come back, or returns "".
func whyInputsAreOffline(v View, run *model.Run) string {
	inputs, _, _ := v.InputsOf(run) // the run's node reports the error
	for _, input := range inputs {
		for _, volume := range v.VolumesOf(input.Job.Workspace, input.Job.ID) {
			if node := v.Node(volume.Node); isOffline(node) && !volume.AwaitsNode {
				return "the results of " + input.Job.Name + " are on unreachable node " + node.Name
			}
		}
	}
	return ""
}

// whyInputsHaveChanged describes an input that has changed since the run was placed, or returns "".
func (t runRules) whyInputsHaveChanged(run *model.Run) string {
	inputs, _, err := t.view().InputsOf(run)
	if err != nil {
		return model.ErrorOf(err).Brief()
	}

	for _, input := range inputs {
		finished := input.Job.Since // the job's last change of status
		isAfterPlacement := finished.After(run.Times.Assigned)
		isInFuture := finished.After(t.at) // possible after a clock reset
		if isAfterPlacement && !isInFuture {
			return input.Job.Name + " has new results"
		}
	}
	return ""
}

// requeueForInputs ends a run that's about to start with outdated inputs, or that can't fetch its inputs because a node
// is unreachable. It reports whether it ended the run. The next run waits for the inputs without holding GPUs.
func (t runRules) requeueForInputs(run *model.Run, r *model.RunReport) bool {
	fetchFailed := r.Reason == model.ReasonInputsFailed
	isStarting := r.Phase == model.PhaseStarting
	if !fetchFailed && !isStarting {
		return false
	}
	if !isPreparing(run) || !hasNeverStarted(t, run) {
		return false
	}

	why := t.whyInputsHaveChanged(run)
	if why == "" && fetchFailed {
		why = whyInputsAreOffline(t.view(), run)
	}
	if why == "" {
		return false
	}

	t.end(run, model.PhaseStopped, model.ReasonInputsFailed, why)
	return true
}

// wasRequeuedForInputs reports whether requeueForInputs ended the run, which may be nil.
func wasRequeuedForInputs(run *model.Run) bool {
	return run != nil && run.Phase == model.PhaseStopped && run.Reason == model.ReasonInputsFailed
}

// notePrivateResults sets a notice about the first job whose results the dependent won't get because they are private.
func (t dependencyRules) notePrivateResults(dependent *model.Instance) {
	verdicts, _ := judgeDependencies(t, dependent)
	for _, v := range verdicts {
		if !v.IsClosed {
			continue
		}
		owner := instances.Get(t, "id", v.ID).Owner
		t.result.Notice = fmt.Sprintf("%s won't get the results of %s unless %s grants access before the run starts. "+
			"Ask them to run: berth set %[2]s --access results=members",
			dependent.Name, v.Job, owner)
		return
	}
}

// loseResults records in a job's dependents that the job's results are gone, because the job is being deleted or
// transferred. It does nothing if none of the job's volumes could hold data.
func (t dependencyRules) loseResults(job *model.Instance) {
	id := job.ID
	if memdb.First(dependencyLinks.Scan(t, "id", id)) == nil {
		return
	}
	jobVolumes := t.view().VolumesOf(job.Workspace, job.ID)
	if !slices.ContainsFunc(jobVolumes, (*model.Volume).MayHaveData) {
		return
	}

	anyDependent := func(*model.Instance) bool { return true }
	if waiting := t.findUnfinishedDependent(job, anyDependent); waiting != nil {
		t.result.Notice = fmt.Sprintf("%s can no longer start: it needs the results of %s", waiting.Name, job.Name)
	}

	for link := range dependencyLinks.Scan(t, "id", id) {
		dependent := *instances.Get(t, "id", link.Dependent)
		dependent.After = slices.Clone(dependent.After)
		dependent.After[indexOfDependency(dependent.After, id)].AreResultsLost = true
		t.instances.put(&dependent)
	}
}

// findUnfinishedDependent returns a dependent that satisfies match and still needs the job's results to start or
// restart. It returns nil if there is none.
func (t dependencyRules) findUnfinishedDependent(
	job *model.Instance, match func(*model.Instance) bool,
) *model.Instance {
	for link := range dependencyLinks.Scan(t, "id", job.ID) {
		dependent := instances.Get(t, "id", link.Dependent)
		if stillNeedsResults(t, dependent, job) && match(dependent) {
			return dependent
		}
	}
	return nil
}

// stillNeedsResults reports whether one of a job's dependents is unfinished, and can't start without the job's results.
func stillNeedsResults(in memdb.Reader, dependent, job *model.Instance) bool {
	d := dependent.After[indexOfDependency(dependent.After, job.ID)]
	ended, _ := resultOf(in, dependent)
	return d.NeedsResults && dependent.Desired == model.DesiredRunning && !ended
}

// DependentsInNeedOf returns the unfinished dependents, of any owner, that couldn't start or restart if job were
// deleted.
func (v View) DependentsInNeedOf(job *model.Instance) []*model.Instance {
	var found []*model.Instance
	for link := range dependencyLinks.Scan(v, "id", job.ID) {
		dependent := instances.Get(v, "id", link.Dependent)
		if stillNeedsResults(v, dependent, job) {
			found = append(found, dependent)
		}
	}

	// As in loseResults, a job without data has no results to lose.
	if len(found) == 0 || !slices.ContainsFunc(v.VolumesOf(job.Workspace, job.ID), (*model.Volume).MayHaveData) {
		return nil
	}
	return found
}

// inputRetention is how long a job's expiry is postponed each time its results turn out to be still needed.
const inputRetention = 24 * time.Hour

// isNeededByOwner reports whether an unfinished dependent with the same owner needs a job's results. Colleagues'
// dependents don't count, because they could tie up the owner's disk space forever.
func (t dependencyRules) isNeededByOwner(job *model.Instance) bool {
	sameOwner := func(dependent *model.Instance) bool { return dependent.Owner == job.Owner }
	return t.findUnfinishedDependent(job, sameOwner) != nil
}
