package model

import (
	"strings"

	"berth/internal/message"
)

// Status is the current state of an instance, derived from its desired state and its latest
// run.
type Status string

// Instance statuses. The names come from exalsius, another product whose API berth implements.
const (
	StatusPending Status = "PENDING"
	StatusRunning Status = "RUNNING"
	StatusStopped Status = "STOPPED"
	StatusFailed  Status = "FAILED"
	StatusDeleted Status = "DELETED"
)

// Desired is the state that the owner of an instance asked for.
type Desired string

const (
	DesiredRunning Desired = "running"
	DesiredStopped Desired = "stopped"
	DesiredDeleted Desired = "deleted"
)

// Messages for a run whose container is running normally.
const (
	MessageRunning = "container is running"
	MessageReady   = "container is ready"
)

// MessageGone is the message for a deleted instance once its containers are gone.
const MessageGone = "cleanup complete"

// Text returns the instance's message, with its advice split out.
func (i *Instance) Text() message.Text { return message.Split(i.Message, i.Advice) }

// KindAndName returns how a message refers to the instance: "job train" or "instance dev". Jobs are stored as
// instances, but users don't know them by that word.
func (i *Instance) KindAndName() string {
	if i.Kind == KindJob {
		return "job " + i.Name
	}
	return "instance " + i.Name
}

// DescribeStatus returns the status and message as a phrase to follow the instance's name, such as "is running" or
// "failed: exit code 3". run is the latest run, and may be nil.
func (i *Instance) DescribeStatus(run *RunSummary) string {
	if i.Status == StatusDeleted && i.Message == MessageGone {
		return "was deleted"
	}

	text := i.bareStatusPhrase(run)
	if i.Message == "" || i.Message == MessageRunning || i.Message == MessageReady {
		return text // the message adds nothing
	}

	stopRequested := i.Reason == ReasonStopRequested || text == "is stopping"
	if stopRequested && i.JobArray == nil {
		return text + " (" + i.Message + ")"
	}
	return text + ": " + i.Message
}

// bareStatusPhrase returns the phrase of DescribeStatus without the message.
func (i *Instance) bareStatusPhrase(run *RunSummary) string {
	switch i.Status {
	case StatusFailed:
		return "failed"
	case StatusDeleted:
		return "is being deleted"
	}

	// JobStatus is like Status, but also says how a stopped job ended, and whether a stopped service is sleeping.
	jobStatus := i.JobStatus()
	switch jobStatus {
	case JobSucceeded:
		return "succeeded"
	case JobCancelled:
		return "was canceled"
	}

	if i.Status == StatusPending {
		if i.Reason == ReasonSavingImage {
			return "is finishing"
		}
		if run == nil || run.Phase == PhasePending {
			return "is pending"
		}
		return "is starting"
	}

	// The owner of a service that's going to sleep still wants it running.
	goingToSleep := i.IsService && i.Reason == "stopping"
	if i.Status == StatusRunning && (i.Desired == DesiredStopped || goingToSleep) {
		return "is stopping"
	}
	return "is " + strings.ToLower(jobStatus)
}

// CheckContainer returns an error if the instance doesn't currently have a container. run is its latest run, or nil.
func (i *Instance) CheckContainer(run *Run) error {
	if i.JobArray != nil {
		return i.NoContainerError("berth shell %s") // only an array's tasks have containers
	}

	// A pending instance is about to get a container, even if it has no run or its latest one has ended.
	hasNoLiveRun := run == nil || run.Phase.IsTerminal()
	if hasNoLiveRun && i.Status != StatusPending {
		status := i.DescribeStatus(run.Summary())
		return Errorf(CodeConflict, "%s %s", i.KindAndName(), status).
			Advise("To start it: `berth start %s`", i.Name)
	}

	hasYetToStart := run == nil || run.Phase.CanBecome(PhaseStarting)
	if hasYetToStart {
		status := i.DescribeStatus(run.Summary())
		return Errorf(CodeConflict, "%s has no container yet because it %s", i.KindAndName(), status).
			Advise("To wait for it: `berth wait %s`", i.Name)
	}
	return nil
}

// StatusCount is the number of instances or runs that have the same workspace, owner, kind and status.
type StatusCount struct {
	Workspace string  `json:"workspace" doc:"workspace ID"`
	Owner     string  `json:"owner"`
	Kind      RunKind `json:"kind"`
	// Status holds an Instance.JobStatus when instances are counted, and a Phase when runs are counted.
	Status string `json:"status" doc:"instance status; stopped jobs are reported as SUCCEEDED or CANCELLED, and sleeping services as SLEEPING"`
	Count  int    `json:"count" doc:"number of instances; an array counts as one, and each rank in a gang counts separately"`
}

// StatusCounts lists all nonzero counts.
type StatusCounts struct {
	Items []*StatusCount `json:"items"`
}

// InstanceStatus returns the Instance.Status of the counted instances, which is less specific than c.Status.
func (c *StatusCount) InstanceStatus() Status {
	if c.Status == JobSucceeded || c.Status == JobCancelled || c.Status == ServiceSleeping {
		return StatusStopped
	}
	return Status(c.Status)
}

// CountsEndedJobs reports whether Instance.IsEndedJob is true for the counted instances.
func (c *StatusCount) CountsEndedJobs() bool { return isEndedJob(c.Kind, c.InstanceStatus()) }
