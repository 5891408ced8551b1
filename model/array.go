package model

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// An array is a job that expands into many similar jobs, called tasks. The array itself is an Instance whose JobArray
// field is set, and it never has a run. A task is an Instance whose Array field holds the array's ID. That Instance is
// stored only while the task is queued or on a node. Before and after that, a task is just one byte in Array.States.

// Limits on arrays.
const (
	MaxArraySize  = 10_000 // number of tasks
	MaxArrayIndex = 4_000_000
	MaxSweepNames = 16       // number of sweep parameters
	MaxSweepValue = 4096     // bytes in one sweep value
	maxSweepSize  = 64 << 10 // total bytes of all sweep values
	maxTaskName   = 63       // a task's name is also its container's hostname
)

// indexParameter is the name of the built-in {index} placeholder.
const indexParameter = "index"

// ArraySpec defines an array's tasks. With a sweep (lists of parameter values, such as lr=0.1,0.2), there is one task
// for each combination of values and indexes, and tasks are numbered from 0. Without a sweep, a task's number is its
// index.
type ArraySpec struct {
	Indexes string           `json:"indexes,omitempty" cbor:"1,keyasint,omitempty" doc:"Slurm-style task indexes, e.g. 0-99, 1,3,7 or 0-20:5; append %10 to run at most 10 tasks at a time"`
	Sweep   []SweepParameter `json:"sweep,omitempty" cbor:"2,keyasint,omitempty" doc:"sweep parameters, with one task per combination of values; visible only to the owner and workspace admins"`
}

// SweepParameter lists the values that replace {Name} in each task's command and environment.
type SweepParameter struct {
	Name   string   `json:"name" cbor:"1,keyasint"`
	Values []string `json:"values" cbor:"2,keyasint" doc:"parameter values; requests can use ranges, e.g. 1..5, 0..1:0.25 or 1e-5..1e-2:x10"`
}

// TaskState is the state of a task in Array.States.
type TaskState = byte

// Task states. These values are persisted.
const (
	TaskWaiting   TaskState = 'w' // not stored as an Instance yet
	TaskStored    TaskState = 'q' // stored as an Instance, with a run that hasn't ended
	TaskSucceeded TaskState = 's'
	TaskFailed    TaskState = 'f'
	TaskCancelled TaskState = 'c'
)

// Array tracks the tasks of an array job and their progress.
type Array struct {
	ArraySpec `cbor:"1,keyasint"`
	// States holds the state of each task, indexed by the task's position in the array.
	States []TaskState `json:"-" cbor:"2,keyasint"`
	// User is the user who last started the array. New tasks are charged to them.
	User     string     `json:"-" cbor:"3,keyasint"`
	Counts   TaskCounts `json:"counts" cbor:"4,keyasint"`
	ExitCode int        `json:"exit_code,omitempty" cbor:"5,keyasint,omitempty" doc:"highest exit code among tasks that failed since the last start"`

	// StopReason says why no more tasks will start. It's empty while the array is allowed to continue.
	StopReason  string `json:"-" cbor:"6,keyasint,omitempty"`
	StopMessage string `json:"-" cbor:"7,keyasint,omitempty" text:"prose"`
	// StoppedBy says who stopped the array, if StopReason is ReasonStopRequested.
	StoppedBy string `json:"-" cbor:"645,keyasint,omitempty"`
	// Interruption is set if something other than the owner has canceled a task since the array last started. It holds
	// the reason for that cancellation.
	Interruption string `json:"-" cbor:"924,keyasint,omitempty"`

	// WaitReason is set if another job that the array depends on keeps it from creating or queuing tasks. It's
	// ReasonWaitingForDependency or ReasonDependencyFailed.
	WaitReason  string `json:"-" cbor:"200,keyasint,omitempty"`
	WaitMessage string `json:"-" cbor:"201,keyasint,omitempty" text:"prose"`

	// LongestMS and ShortestMS are the longest and shortest billed times among the tasks that succeeded, or 0 if none
	// has.
	LongestMS  int64 `json:"-" cbor:"630,keyasint,omitempty"`
	ShortestMS int64 `json:"-" cbor:"631,keyasint,omitempty"`

	// Deleted holds the positions of the tasks that a user has deleted, in order. They keep their entries in States.
	Deleted []int `json:"-" cbor:"1140,keyasint,omitempty" since:"2"`

	// The API fills in the remaining fields.
	Preempted   int         `json:"preempted,omitempty" cbor:"-" doc:"number of tasks that are back in the queue because their previous runs had to make way for other work"`
	StartedOver int         `json:"started_over,omitempty" cbor:"-" doc:"number of tasks that started their training over in the latest attempt that ran; returned only when getting the array itself"`
	CUDATooNew  int         `json:"cuda_too_new,omitempty" cbor:"-" doc:"number of tasks whose latest attempt that ran had a program that was too new for its GPUs or driver; returned only when getting the array itself"`
	Price       *ArrayPrice `json:"price,omitempty" cbor:"-" doc:"estimated cost; omitted in lists and when the tasks are free"`
}

// TaskCounts counts the tasks of an array.
type TaskCounts struct {
	Total     int `json:"total" cbor:"1,keyasint"`
	Waiting   int `json:"waiting" cbor:"2,keyasint,omitempty"`
	Running   int `json:"running" cbor:"3,keyasint,omitempty" doc:"number of running tasks, including those starting or stopping"`
	Succeeded int `json:"succeeded" cbor:"4,keyasint,omitempty"`
	Failed    int `json:"failed" cbor:"5,keyasint,omitempty"`
	Cancelled int `json:"cancelled" cbor:"6,keyasint,omitempty"`
	Deleted   int `json:"deleted,omitempty" cbor:"1140,keyasint,omitempty" since:"2" doc:"number of deleted tasks; each is also counted by its outcome"`
}

// ArrayPrice is the price of an array's tasks on the most expensive hardware that fits them.
type ArrayPrice struct {
	TaskRate  int64 `json:"job_rate_micro_usd_per_hour"`
	HourOfAll int64 `json:"hour_of_all_micro_usd" doc:"cost if every task runs for an hour"`
	MaxCost   int64 `json:"max_cost_micro_usd,omitempty" doc:"cost if every task runs once for its max duration; omitted if no max duration is set"`
}

// ReasonTasksFailed means that an array finished, but some of its tasks failed.
const ReasonTasksFailed = "jobs_failed"

// ReasonTaskRefused means that an array failed because its next task couldn't be created.
const ReasonTaskRefused = "job_refused"

// NewArray returns an array with all of its tasks waiting, or nil if s is nil. An invalid spec produces an array with
// no tasks, which Instance.Validate rejects.
func NewArray(s *ArraySpec) *Array {
	if s == nil {
		return nil
	}

	a := &Array{ArraySpec: *s}
	if layout, err := s.Layout(); err == nil {
		a.States = bytes.Repeat([]byte{TaskWaiting}, layout.Size)
	}
	a.Count(0)
	return a
}

// Clone returns a copy of the array that is safe to modify.
func (a *Array) Clone() *Array {
	clone := *a
	clone.States = slices.Clone(a.States)
	clone.Deleted = slices.Clone(a.Deleted)
	return &clone
}

// MaxParallel returns the concurrency limit that follows the % in Indexes. It returns 0 if there is none or a is nil.
func (a *Array) MaxParallel() int {
	if a == nil {
		return 0
	}

	_, limit, _ := strings.Cut(a.Indexes, "%")
	tasks, _ := strconv.Atoi(limit) // A missing limit parses as 0.
	return tasks
}

// WithMaxParallel returns a copy of the array with a new concurrency limit in Indexes. Passing 0 removes the limit.
func (a *Array) WithMaxParallel(tasks int) *Array {
	updated := *a
	updated.Indexes, _, _ = strings.Cut(a.Indexes, "%")
	if tasks != 0 {
		updated.Indexes += "%" + strconv.Itoa(tasks)
	}
	return &updated
}

// Count sets Counts from States. running is the number of tasks on nodes.
func (a *Array) Count(running int) {
	count := func(s TaskState) int { return bytes.Count(a.States, []byte{s}) }
	a.Counts = TaskCounts{
		Total:     len(a.States),
		Waiting:   count(TaskWaiting) + count(TaskStored) - running,
		Running:   running,
		Succeeded: count(TaskSucceeded),
		Failed:    count(TaskFailed),
		Cancelled: count(TaskCancelled),
		Deleted:   len(a.Deleted),
	}
}

// IsDeleted reports whether a user has deleted the task at a position.
func (a *Array) IsDeleted(position int) bool {
	_, found := slices.BinarySearch(a.Deleted, position)
	return found
}

// MarkDeleted adds a position to Deleted.
func (a *Array) MarkDeleted(position int) {
	if at, found := slices.BinarySearch(a.Deleted, position); !found {
		a.Deleted = slices.Insert(a.Deleted, at, position)
	}
	a.Counts.Deleted = len(a.Deleted)
}

// UnmarkDeleted removes a position from Deleted.
func (a *Array) UnmarkDeleted(position int) {
	a.Deleted = slices.DeleteFunc(a.Deleted, func(deleted int) bool { return deleted == position })
	if len(a.Deleted) == 0 {
		a.Deleted = nil // as it is after a restore from a snapshot
	}
	a.Counts.Deleted = len(a.Deleted)
}

// HasEnded reports whether all tasks have ended.
func (a *Array) HasEnded() bool { return a.Counts.Waiting+a.Counts.Running == 0 }

// WithStop returns a copy of the array that starts no more tasks. The arguments become StopReason, StopMessage and
// StoppedBy. A nil or finished array is returned unchanged.
func (a *Array) WithStop(reason, message, by string) *Array {
	if a == nil || a.HasEnded() {
		return a
	}

	stopped := *a
	stopped.StopReason = reason
	stopped.StopMessage = message
	stopped.StoppedBy = by
	stopped.WaitReason = ""
	stopped.WaitMessage = ""
	return &stopped
}

// String returns a summary such as "5 of 100 succeeded, 2 failed, 10 running, 83 pending".
func (c TaskCounts) String() string {
	parts := []struct {
		count int
		word  string
	}{
		{c.Failed, "failed"},
		{c.Cancelled, "canceled"},
		{c.Running, "running"},
		{c.Waiting, "pending"},
	}

	text := fmt.Sprintf("%d of %d succeeded", c.Succeeded, c.Total)
	for _, part := range parts {
		if part.count > 0 {
			text += fmt.Sprintf(", %d %s", part.count, part.word)
		}
	}
	if c.Deleted > 0 {
		text += fmt.Sprintf(" (%d deleted)", c.Deleted)
	}
	return text
}

// ArrayStatus returns the status of an array, using the same statuses as a single job.
func (i *Instance) ArrayStatus() (s Status, reason, message string) {
	a := i.JobArray
	message = a.Counts.String()
	if a.StopMessage != "" {
		message += "; " + a.StopMessage
	}

	// Handle arrays that still have running or waiting tasks.
	switch {
	case a.Counts.Running > 0 && i.Desired != DesiredRunning:
		return StatusRunning, "stopping", message
	case a.Counts.Running > 0:
		return StatusRunning, "running", message
	case a.Counts.Waiting > 0 && a.WaitReason != "":
		return StatusPending, a.WaitReason, a.WaitMessage
	case a.Counts.Waiting > 0:
		return StatusPending, ReasonWaitingForPlacement, message
	}

	// Every task has ended.
	if a.Counts.Succeeded == a.Counts.Total {
		return StatusStopped, ReasonExited, a.Counts.String()
	}

	// If the array as a whole was stopped, it reports why. A user's stop is never a failure, even if some tasks failed.
	if a.StopReason != "" {
		couldNotStart := a.StopReason == ReasonTaskRefused || a.StopReason == ReasonSetupFailed
		somethingFailed := a.Counts.Failed > 0 || couldNotStart
		if somethingFailed && a.StopReason != ReasonStopRequested {
			return StatusFailed, a.StopReason, message
		}
		return StatusStopped, a.StopReason, message
	}

	// The array ran to its end, but some of its tasks failed or were canceled.
	if a.Counts.Failed > 0 {
		return StatusFailed, ReasonTasksFailed, fmt.Sprintf(
			"%s. To list the failed tasks: berth ps -a --array %s --status FAILED (to retry them: berth start %[2]s)",
			message, i.Name)
	}
	if a.Interruption != "" {
		return StatusStopped, a.Interruption, message + ". To rerun the canceled tasks: berth start " + i.Name
	}
	return StatusStopped, ReasonStopRequested, message // the owner canceled them
}

// textSize returns the size in bytes of the array's variable-length fields, or 0 if a is nil.
func (a *Array) textSize() int {
	if a == nil {
		return 0
	}
	return len(a.Indexes) + sweepSize(a.Sweep) + len(a.States)
}

// validateArray checks the fields that make an instance an array.
func (i *Instance) validateArray() error {
	layout, err := i.JobArray.ArraySpec.Layout()
	if err != nil {
		return err
	}

	// The last task has the longest name.
	longestName := TaskRef(i.Name, layout.Number(layout.Size-1))
	if i.Size > 0 {
		// Each task is a gang of i.Size containers (ranks), whose names have another suffix.
		longestName = RankRef(longestName, i.Size-1)
	}
	if len(longestName) > maxTaskName {
		return InvalidField("name", "task name %s would be too long (%d characters, max %d)",
			longestName, len(longestName), maxTaskName)
	}

	// The spec must stay valid when every parameter is replaced with its longest value.
	longestValues := map[string]string{indexParameter: strconv.Itoa(MaxArrayIndex)}
	for _, p := range i.JobArray.Sweep {
		longestValues[p.Name] = slices.MaxFunc(p.Values, func(a, b string) int { return len(a) - len(b) })
	}
	spec := i.TaskSpec(longestValues)
	if err := spec.validateTexts(); err != nil {
		return err
	}

	// In each argument that is a shell script, check that no sweep value would end a heredoc early.
	argv := slices.Concat(i.Spec.Entrypoint, i.Spec.Command)
	for at, word := range argv {
		if !isShellScriptNext(argv[:at]) {
			continue
		}
		if err := validateHeredocs(word, i.JobArray.Sweep, longestValues); err != nil {
			return err
		}
	}
	return nil
}
