package model

// The words of JobStatus for a job that has ended without a failure.
const (
	JobSucceeded = "SUCCEEDED"
	JobCancelled = "CANCELLED"
)

// IsCurrent reports whether an instance runs, waits, sleeps, or has failed and needs attention. A failed job has just ended.
func (i *Instance) IsCurrent() bool {
	return i.Status == StatusPending || i.Status == StatusRunning || i.IsSleeping() || i.Status == StatusFailed && i.Kind != KindJob
}

// IsPendingJob reports whether an instance is a job that doesn't run yet. Only these can be many among the current instances.
func (i *Instance) IsPendingJob() bool { return i.Kind == KindJob && i.Status == StatusPending }

// IsEndedJob reports whether an instance is a job that neither waits nor runs. These are most of all instances.
func (i *Instance) IsEndedJob() bool { return isEndedJob(i.Kind, i.Status) }

func isEndedJob(kind RunKind, status Status) bool {
	return kind == KindJob && status != StatusPending && status != StatusRunning
}

// JobStatus returns the status of the instance. For a job that was started and is stopped now, it returns JobSucceeded
// or JobCancelled instead, and for a sleeping service, ServiceSleeping.
func (i *Instance) JobStatus() string {
	countsAsStarted := i.Run != "" || i.JobArray != nil || i.Array != "" // arrays and their members can end without a run
	switch {
	case i.IsSleeping():
		return ServiceSleeping
	case i.Kind != KindJob || i.Status != StatusStopped || !countsAsStarted:
		return string(i.Status)
	// ReasonLauncherEnded: in a gang, the one member that runs the command (such as mpirun) has succeeded.
	case i.Reason == ReasonExited, i.Reason == ReasonLauncherEnded:
		return JobSucceeded
	}
	return JobCancelled
}

// AgainRequest submits a new job with the image, the code and the settings of an existing job. Absent fields stay as
// they are in the existing job.
type AgainRequest struct {
	Name      string          `json:"name,omitempty" doc:"name for the new job (default: the existing job's name plus the next free number)"`
	Command   []string        `json:"command,omitempty" maxItems:"256"`
	Resources ResourceRequest `json:"resources,omitzero"`
	JobArray  *ArraySpec      `json:"job_array,omitempty" doc:"array indexes and sweep parameters to use instead of the original job's"`
	Budget    Optional[int64] `json:"budget_micro_usd,omitzero" doc:"max total cost of the job; null for no budget"`
	DryRun    bool            `json:"dry_run,omitempty" doc:"don't create anything; return a plan showing what would run, where and at what price"`
}

// JobSource says which program a job runs.
type JobSource struct {
	Image      string   `json:"image"`
	Entrypoint []string `json:"entrypoint,omitempty" doc:"entrypoint; visible only to the owner and workspace admins"`
	Command    []string `json:"command,omitempty" doc:"command; visible only to the owner and workspace admins, and omitted if the image's default is used"`
	Code       *Upload  `json:"code,omitempty" doc:"uploaded files; visible only to the owner and workspace admins"`

	ImageDigest string      `json:"image_digest,omitempty" doc:"visible only to the owner and workspace admins"`
	Provenance  *Provenance `json:"provenance,omitempty" doc:"visible only to the owner and workspace admins"`
}

// CanHaveResults reports whether an instance is a job whose runs have a volume, and so a directory $BERTH_RESULTS.
func (i *Instance) CanHaveResults() bool {
	return i.Kind == KindJob && i.Spec.VolumePath != "" && i.Resources.StorageMiB > 0
}
