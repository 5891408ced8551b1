package state

import (
	"fmt"
	"strings"

	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// A dependent is an instance that waits for other jobs (--after) to succeed (AfterOK) or just to finish (AfterAny).
// This file decides whether each dependency is met, waiting or failed, and explains the result to the user.

// verdict is the result of evaluating a dependency. The embedded Dependency has its current state and its job's current
// name filled in.
type verdict struct {
	model.Dependency
	// job is the instance that keeps the dependency from being met. It is nil if it's met or the job has been deleted.
	job *model.Instance
	// problem completes a sentence about the job, as in "was canceled". It is empty if nothing is wrong, or if the job
	// is itself blocked by a failed dependency.
	problem string
	// command is what the job's owner can run to fix the problem, or empty if there is no such command.
	command string
}

// isBlockedItself reports whether the dependency has failed only because one of the job's own dependencies has.
func (v *verdict) isBlockedItself() bool { return v.State == model.DependencyFailed && v.problem == "" }

// judgeDependency returns the current state of a dependency. A job's outcome is final once its latest run has finished,
// because an automatic restart creates the next run in the same log entry that ends the previous one.
func judgeDependency(in memdb.Reader, d model.Dependency) verdict {
	job := instances.Get(in, "id", d.ID)
	d.IsDeleted = job == nil
	if job != nil {
		d.Job = job.Name
	}

	result := func(state model.DependencyState, job *model.Instance, problem, command string) verdict {
		d.State = state
		return verdict{Dependency: d, job: job, problem: problem, command: command}
	}

	needsSuccess := d.Condition == model.AfterOK
	if needsSuccess && d.IsLost {
		return result(model.DependencyFailed, nil, "was deleted before it succeeded", "")
	}
	if job == nil {
		// The job has been deleted, but it had succeeded first or only needed to finish.
		return result(model.DependencyMet, nil, "", "")
	}

	ended, succeeded := resultOf(in, job)
	neverStarted := job.Attempts == 0 && job.JobArray == nil
	if neverStarted {
		return result(model.DependencyWaiting, job, "was never started", "berth start "+job.Name)
	}
	if job.AwaitsDependencies() && job.Reason == model.ReasonDependencyFailed {
		// The job is itself blocked by a failed dependency.
		return result(model.DependencyFailed, job, "", "")
	}
	if needsSuccess && hasUnsuccessfulTasks(job) {
		// There is no need to wait for the rest of the array.
		return result(model.DependencyFailed, job, "has failed or canceled tasks", "berth start "+job.Name)
	}

	if !ended {
		restartsForever := job.Desired == model.DesiredRunning &&
			job.RestartPolicy == model.RestartPolicy{Mode: model.RestartAlways}
		if needsSuccess && restartsForever {
			command := "berth set " + job.Name + " --restart on-failure"
			return result(model.DependencyFailed, job, "is set to always restart", command)
		}
		return result(model.DependencyWaiting, job, "", "")
	}

	if needsSuccess && !succeeded {
		run := runs.Get(in, "id", job.Run)
		return result(model.DependencyFailed, job, describeEnd(run), "berth start "+job.Name)
	}
	return result(model.DependencyMet, nil, "", "")
}

// resultOf reports whether an instance or array has finished, and whether it succeeded.
func resultOf(in memdb.Reader, job *model.Instance) (ended, succeeded bool) {
	if a := job.JobArray; a != nil {
		return a.HasEnded(), a.Counts.Succeeded == a.Counts.Total
	}

	run := runs.Get(in, "id", job.Run)
	if run == nil {
		return false, false
	}
	return run.Phase.IsTerminal(), run.Phase == model.PhaseSucceeded
}

// hasUnsuccessfulTasks reports whether job is an array with failed or canceled tasks.
func hasUnsuccessfulTasks(job *model.Instance) bool {
	return job.JobArray != nil && job.JobArray.Counts.Failed+job.JobArray.Counts.Cancelled > 0
}

// describeEnd describes how an unsuccessful run ended, in the form of verdict.problem.
func describeEnd(run *model.Run) string {
	switch {
	case run.Phase == model.PhaseLost:
		return "was lost when its node went down"
	case run.Phase == model.PhaseStopped && run.Reason == model.ReasonStopRequested:
		return "was canceled"
	case run.Phase == model.PhaseStopped:
		return "was stopped (" + words.Reason(run.Reason) + ")"
	case run.Reason == model.ReasonExited && run.ExitCode != nil:
		return fmt.Sprintf("failed with exit code %d", *run.ExitCode)
	}
	return "failed (" + words.Reason(run.Reason) + ")"
}

// remedy returns advice on fixing the problem, addressed to owner, who owns the dependent.
func (v *verdict) remedy(owner string) string {
	if v.job.Owner != owner {
		return "ask " + v.job.Owner + " to run " + v.command
	}
	return "run " + v.command
}

// judgeDependencies returns a verdict for each of a dependent's dependencies. failed is the first one that has failed,
// or nil if none has.
func judgeDependencies(in memdb.Reader, dependent *model.Instance) (verdicts []verdict, failed *verdict) {
	for _, d := range gangOf(in, dependent).After {
		// Judge the job's outcome first, and then whether the dependent can read the job's results.
		v := judgeInput(in, judgeDependency(in, d), d.Job, dependent.Owner, verdicts)
		verdicts = append(verdicts, v)
		if failed == nil && v.State == model.DependencyFailed {
			failed = &v
		}
	}
	return verdicts, failed
}

// explainDependencies returns why a dependent can't start. The reason is empty if all dependencies are met.
func explainDependencies(in memdb.Reader, dependent *model.Instance) (reason string, why message.Text) {
	verdicts, failed := judgeDependencies(in, dependent)
	if failed == nil {
		if reason, why := explainSetup(in, dependent); reason != "" {
			return reason, why
		}
		return explainWait(verdicts, dependent.Owner)
	}

	// If the job is itself blocked by a failed dependency, pass its message down the chain unchanged. The message
	// already names both the waiting job and the failed one.
	if failed.isBlockedItself() {
		advice := ""
		if run := runs.Get(in, "id", failed.job.Run); run != nil {
			advice = run.Advice
		}
		return model.ReasonDependencyFailed, message.Split(failed.job.Message, advice)
	}

	name := dependent.JobName()
	setAfter := func(jobs string) string { return "berth set " + name + " --after " + jobs }
	remedy := fmt.Sprintf("resubmit %s and run %s", failed.Job, setAfter(listDependencies(verdicts)))
	if failed.command != "" {
		remedy = failed.remedy(dependent.Owner)
	}

	return model.ReasonDependencyFailed, message.New("%s depends on %s, which %s", name, failed.Job, failed.problem).
		Advise("To unblock it, %s (or drop the dependency: %s)", remedy, setAfter(model.NoDependencies))
}

// maxNamedJobs is the maximum number of jobs to name in a message.
const maxNamedJobs = 4

// listDependencies formats dependencies as a value for --after, or returns a placeholder if there are too many. It
// omits deleted jobs whose condition was met.
func listDependencies(verdicts []verdict) string {
	var items []string
	for _, v := range verdicts {
		if !v.IsDeleted || v.State != model.DependencyMet {
			items = append(items, v.String())
		}
	}
	if len(items) > maxNamedJobs {
		return "JOBS"
	}
	return strings.Join(items, ",")
}

// explainWait describes the dependencies that aren't met yet. The reason is empty if all are met.
func explainWait(verdicts []verdict, owner string) (reason string, why message.Text) {
	var awaited []string // phrases such as "train to succeed"
	hint := ""
	for _, v := range verdicts {
		if v.State == model.DependencyMet {
			continue
		}

		phrase := v.Job + " to succeed"
		if v.Condition == model.AfterAny {
			phrase = v.Job + " to finish"
		}
		awaited = append(awaited, phrase)

		if v.problem != "" {
			hint = fmt.Sprintf("Job %s %s, so %s", v.Job, v.problem, v.remedy(owner))
		}
	}

	if len(awaited) == 0 {
		return "", message.Text{}
	}

	if len(awaited) > maxNamedJobs {
		const named = maxNamedJobs - 1
		awaited = append(awaited[:named], fmt.Sprintf("%d more jobs", len(awaited)-named))
	}

	last := len(awaited) - 1
	list := awaited[last]
	if last > 0 {
		list = strings.Join(awaited[:last], ", ") + " and " + list
	}
	return model.ReasonWaitingForDependency, message.Plain("waiting for "+list).Advise("%s", hint)
}

// DescribeDependencies returns an instance's dependencies with their current states and job names.
func DescribeDependencies(in memdb.Reader, dependent *model.Instance) (deps []model.Dependency) {
	verdicts, _ := judgeDependencies(in, dependent)
	for _, v := range verdicts {
		deps = append(deps, v.Dependency)
	}
	return deps
}
