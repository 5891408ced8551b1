package model

import (
	"fmt"
	"slices"
	"strings"
)

// Dependency is a job that an instance (the dependent) waits for each time a user starts the instance. The dependent
// can read the job's results as its inputs. A dependency refers to the job by ID. If a newer job takes over the job's
// name, ReplacedBy records that.
type Dependency struct {
	Job       string              `json:"job,omitempty" cbor:"1,keyasint,omitempty" doc:"name of a job, gang or array in the same workspace; requests can also use its ID"`
	Condition DependencyCondition `json:"condition,omitempty" cbor:"2,keyasint,omitempty" doc:"what to wait for: ok (success, the default) or any (any exit)"`
	ID        string              `json:"id,omitempty" cbor:"3,keyasint,omitempty" doc:"job ID; optional in requests"`

	// IsLost is set if the job was deleted without having succeeded.
	IsLost bool `json:"-" cbor:"4,keyasint,omitempty"`
	// NeedsResults is set if the dependent could read the job's results when the dependency was added. From then on,
	// the dependent won't start without them.
	NeedsResults bool `json:"-" cbor:"5,keyasint,omitempty"`
	// AreResultsLost is set if the job had a volume when it was deleted or transferred.
	AreResultsLost bool `json:"-" cbor:"6,keyasint,omitempty"`
	// IsUsed is set once the dependent has started a process, and so may have read the job's results. It's cleared
	// when a user starts the dependent from scratch.
	IsUsed     bool   `json:"-" cbor:"920,keyasint,omitempty"`
	IsStale    bool   `json:"stale,omitempty" cbor:"921,keyasint,omitempty" doc:"whether the dependent used results that are now out of date; ignored in requests"`
	ReplacedBy string `json:"replaced_by,omitempty" cbor:"922,keyasint,omitempty" doc:"newer job that took over the job's name, as OWNER/NAME; ignored in requests"`
	// FreedName is set if the job was deleted after the dependent used its results. It identifies the job's former
	// name, so that a new job with that name is still recognized as the replacement.
	FreedName string `json:"-" cbor:"932,keyasint,omitempty"`

	// The API fills in these fields in responses.
	State     DependencyState `json:"state,omitempty" cbor:"-" doc:"dependency state; failed means the condition can't be met without user action. Ignored in requests"`
	IsDeleted bool            `json:"deleted,omitempty" cbor:"-" doc:"whether the job was deleted; ignored in requests"`
	Input     string          `json:"input,omitempty" cbor:"-" doc:"directory under $BERTH_INPUTS that contains the job's results, if any; ignored in requests"`
	IsClosed  bool            `json:"closed,omitempty" cbor:"-" doc:"whether the job belongs to another user who hasn't shared its results; ignored in requests"`
}

// DependencyCondition says how a job must end to satisfy a dependency. Only its outcome after all restarts counts.
type DependencyCondition string

const (
	AfterOK  DependencyCondition = "ok"
	AfterAny DependencyCondition = "any"
)

// DependencyState says whether the condition of a dependency is met.
type DependencyState string

const (
	DependencyWaiting DependencyState = "waiting"
	DependencyMet     DependencyState = "met"
	DependencyFailed  DependencyState = "failed"
)

// Reasons for a pending run or array that's waiting for its dependencies.
const (
	ReasonWaitingForDependency = "waiting_for_dependency"
	ReasonDependencyFailed     = "dependency_failed" // the run won't start unless a user steps in
)

// AwaitsDependencies reports whether the instance or array is waiting for its dependencies.
func (i *Instance) AwaitsDependencies() bool {
	return i.Status == StatusPending && (i.Reason == ReasonWaitingForDependency || i.Reason == ReasonDependencyFailed)
}

// HasStaleInputs reports whether an instance has used results that are now out of date.
func (i *Instance) HasStaleInputs() bool {
	return slices.ContainsFunc(i.After, func(d Dependency) bool { return d.IsStale })
}

// These limits bound the work of updating a job's dependents when the job ends, which happens in one Raft log entry.
const (
	// MaxDependencies is how many dependencies one instance can have.
	MaxDependencies = 64
	// MaxAwaitingInstances is how many of an owner's instances in a workspace can be waiting for dependencies.
	MaxAwaitingInstances = 1000
)

// dependencySize is roughly how many bytes a dependency takes up in the state.
const dependencySize = 384

// NoDependencies is the value of --after that removes all dependencies.
const NoDependencies = "none"

// String formats the dependency as an argument to --after. The default condition is left out, unless the job happens
// to be named "none" and would be mistaken for NoDependencies.
func (d Dependency) String() string {
	if d.Condition == AfterAny || d.Job == NoDependencies {
		return d.Job + ":" + string(d.Condition)
	}
	return d.Job
}

// ParseDependencies parses the comma-separated argument of --after. Each item is JOB, JOB:ok or JOB:any. Slurm's
// afterok:JOB and afterany:JOB are also accepted, and can list more jobs separated by colons.
func ParseDependencies(text string) (deps []Dependency, err error) {
	if strings.Contains(text, "?") {
		return nil, fmt.Errorf(
			"invalid dependency %q: \"?\" (any of) isn't supported; use commas to wait for all of the jobs", text)
	}

	for item := range strings.SplitSeq(text, ",") {
		jobs, condition, err := parseDependency(item)
		if err != nil {
			return nil, err
		}

		for _, job := range jobs {
			if job == "" {
				return nil, fmt.Errorf("missing job name in %q: expected JOB, JOB:ok or JOB:any", text)
			}
			deps = append(deps, Dependency{Job: job, Condition: condition})
		}
	}
	return deps, nil
}

// parseDependency parses one item of --after, in either berth's form (JOB:CONDITION) or Slurm's (TYPE:JOB:JOB...).
func parseDependency(item string) (jobs []string, condition DependencyCondition, err error) {
	prefix, rest, hasColon := strings.Cut(item, ":")
	condition = DependencyCondition(rest)
	switch {
	case !hasColon: // JOB
		return []string{prefix}, AfterOK, nil
	case condition == AfterOK || condition == AfterAny: // JOB:ok or JOB:any
		return []string{prefix}, condition, nil
	case prefix == "afterok" || prefix == "afterany": // Slurm's form
		condition = DependencyCondition(strings.TrimPrefix(prefix, "after"))
		return strings.Split(rest, ":"), condition, nil
	case prefix == "after" || prefix == "afternotok" || prefix == "aftercorr": // Slurm's other types
		return nil, "", fmt.Errorf(
			"dependency type %s isn't supported: use JOB:ok (after success) or JOB:any (after any exit)", prefix)
	}
	return nil, "", fmt.Errorf(
		"invalid dependency %q: expected JOB, JOB:ok (after success) or JOB:any (after any exit)", item)
}
