package state

import (
	"cmp"
	"fmt"
	"strings"

	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// A dependent is an instance that waits for other jobs (--after): for their success (AfterOK), or for any end (AfterAny).
// This file decides whether each dependency is met, waiting or failed, and explains the result to the user.

// verdict is a dependency with its present state, and with the present name of its job.
type verdict struct {
	model.Dependency
	job     *model.Instance // the instance that has caused the state; nil: the job is deleted, or no single instance
	problem string          // such as "was canceled"; empty: no problem, or the job itself has a failed dependency
	command string          // the command with which the owner of the job solves the problem; empty: none
}

// judgeDependency returns the state of a dependency. The log entry that ends a run also creates the next run if the job
// restarts. So if the latest run of a job has ended, its result is final.
func judgeDependency(in memdb.Reader, d model.Dependency) verdict {
	job := instances.Get(in, "id", d.ID)
	if d.IsDeleted = job == nil; job != nil {
		d.Job = job.Name
	}

	result := func(state model.DependencyState, job *model.Instance, problem, command string) verdict {
		d.State = state
		return verdict{d, job, problem, command}
	}

	needsSuccess := d.Condition == model.AfterOK
	if needsSuccess && d.IsLost {
		return result(model.DependencyFailed, nil, "was deleted before it succeeded", "")
	}
	if job == nil {
		return result(model.DependencyMet, nil, "", "")
	}

	switch hasEnded, isSuccess := resultOf(in, job); {
	case job.Attempts == 0 && job.JobArray == nil:
		return result(model.DependencyWaiting, job, "was never started", "berth start "+job.Name)
	case job.AwaitsDependencies() && job.Reason == model.ReasonDependencyFailed:
		return result(model.DependencyFailed, job, "", "")
	case needsSuccess && hasUnsuccessfulJobs(job): // known before the end of the array
		return result(model.DependencyFailed, job, "has failed or canceled tasks", "berth start "+job.Name)
	case needsSuccess && !hasEnded && job.Desired == model.DesiredRunning && job.RestartPolicy == model.RestartPolicy{Mode: model.RestartAlways}:
		return result(model.DependencyFailed, job, "is set to always restart", "berth set "+job.Name+" --restart on-failure")
	case !hasEnded:
		return result(model.DependencyWaiting, job, "", "")
	case needsSuccess && !isSuccess:
		return result(model.DependencyFailed, job, describeEnd(runs.Get(in, "id", job.Run)), "berth start "+job.Name)
	}
	return result(model.DependencyMet, nil, "", "")
}

// resultOf reports whether an instance or an array has ended, and whether it has succeeded.
func resultOf(in memdb.Reader, job *model.Instance) (hasEnded, isSuccess bool) {
	if a := job.JobArray; a != nil {
		return a.HasEnded(), a.Counts.Succeeded == a.Counts.Total
	}
	run := runs.Get(in, "id", job.Run)
	return run != nil && run.Phase.IsTerminal(), run != nil && run.Phase == model.PhaseSucceeded
}

func hasUnsuccessfulJobs(job *model.Instance) bool {
	return job.JobArray != nil && job.JobArray.Counts.Failed+job.JobArray.Counts.Cancelled > 0
}

// describeEnd says how a run has ended without success.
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

// remedy returns what the owner of a dependent can do about the problem of a job.
func (v *verdict) remedy(owner string) string {
	if v.job.Owner != owner {
		return "ask " + v.job.Owner + " to run " + v.command
	}
	return "run " + v.command
}

// judgeDependencies returns the state of each dependency, and the first failed dependency; nil: none has failed.
func judgeDependencies(in memdb.Reader, dependent *model.Instance) (all []verdict, failed *verdict) {
	for _, d := range gangOf(in, dependent).After {
		v := judgeInput(in, judgeDependency(in, d), d.Job, dependent.Owner, all)
		all = append(all, v)
		if failed == nil && v.State == model.DependencyFailed {
			failed = &v
		}
	}
	return all, failed
}

// explainDependencies returns why a dependent can't start; the reason is empty if all dependencies are met. The message
// of a failed dependency names both the waiting and the failed job. So if C waits for B, and B for the failed job A, C
// can show the message of B.
func explainDependencies(in memdb.Reader, dependent *model.Instance) (reason string, why message.Text) {
	all, failed := judgeDependencies(in, dependent)
	switch {
	case failed == nil:
		return explainWait(all, dependent.Owner)
	case failed.problem == "":
		return model.ReasonDependencyFailed, message.Split(failed.job.Message, cmp.Or(runs.Get(in, "id", failed.job.Run), &model.Run{}).Advice)
	}

	name := dependent.JobName()
	set := func(jobs string) string { return "berth set " + name + " --after " + jobs }
	remedy := fmt.Sprintf("resubmit %s and run %s", failed.Job, set(listDependencies(all)))
	if failed.command != "" {
		remedy = failed.remedy(dependent.Owner)
	}

	return model.ReasonDependencyFailed, message.New("%s depends on %s, which %s", name, failed.Job, failed.problem).
		Advise("To unblock it, %s (or drop the dependency: %s)", remedy, set(model.NoDependencies))
}

// maxNamedJobs is the number of jobs that a message names.
const maxNamedJobs = 4

// listDependencies returns the value of --after that names the dependencies again, without the met dependencies
// on deleted jobs.
func listDependencies(all []verdict) string {
	var items []string
	for _, v := range all {
		if !v.IsDeleted || v.State != model.DependencyMet {
			items = append(items, v.String())
		}
	}
	if len(items) > maxNamedJobs {
		return "JOBS"
	}
	return strings.Join(items, ",")
}

// explainWait says which dependencies aren't met yet; the reason is empty if all are met.
func explainWait(all []verdict, owner string) (reason string, why message.Text) {
	var ends []string
	hint := ""
	for _, v := range all {
		if v.State == model.DependencyMet {
			continue
		}

		end := v.Job + " to succeed"
		if v.Condition == model.AfterAny {
			end = v.Job + " to finish"
		}

		ends = append(ends, end)
		if v.problem != "" {
			hint = fmt.Sprintf("Job %s %s, so %s", v.Job, v.problem, v.remedy(owner))
		}
	}

	if len(ends) == 0 {
		return "", message.Text{}
	}

	if len(ends) > maxNamedJobs {
		ends = append(ends[:maxNamedJobs-1], fmt.Sprintf("%d more jobs", len(ends)-maxNamedJobs+1))
	}

	list := ends[len(ends)-1]
	if len(ends) > 1 {
		list = strings.Join(ends[:len(ends)-1], ", ") + " and " + list
	}
	return model.ReasonWaitingForDependency, message.Plain("waiting for "+list).Advise("%s", hint)
}

// DescribeDependencies returns the dependencies of an instance with their present states, and with the present names of their jobs.
func DescribeDependencies(in memdb.Reader, dependent *model.Instance) (all []model.Dependency) {
	verdicts, _ := judgeDependencies(in, dependent)
	for _, v := range verdicts {
		all = append(all, v.Dependency)
	}
	return all
}
