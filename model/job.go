package model

// Statuses for a job that ended without failing, as returned by Instance.JobStatus.
const (
	JobSucceeded = "SUCCEEDED"
	JobCancelled = "CANCELLED"
)

// IsCurrent reports whether the instance is still of interest to its owner: it's pending, running or sleeping, or it's
// an interactive instance that has failed.
func (i *Instance) IsCurrent() bool {
	if i.Status == StatusFailed {
		return i.Kind != KindJob // A failed job is simply over.
	}
	return i.Status == StatusPending || i.Status == StatusRunning || i.IsSleeping()
}

// IsPendingJob reports whether the instance is a job that isn't running yet. Of the instances for which IsCurrent is
// true, only pending jobs can be very numerous.
func (i *Instance) IsPendingJob() bool { return i.Kind == KindJob && i.Status == StatusPending }

// IsEndedJob reports whether the instance is a job that's neither pending nor running. In a typical cluster, most
// instances are ended jobs.
func (i *Instance) IsEndedJob() bool { return isEndedJob(i.Kind, i.Status) }

func isEndedJob(kind RunKind, status Status) bool {
	return kind == KindJob && status != StatusPending && status != StatusRunning
}

// JobStatus returns the instance's status, but is more specific about stopped instances. A job that was started and has
// since stopped is JobSucceeded or JobCancelled, and a sleeping service is ServiceSleeping.
func (i *Instance) JobStatus() string {
	// Arrays and their tasks can end without ever having a run.
	countsAsStarted := i.Run != "" || i.JobArray != nil || i.Array != ""

	switch {
	case i.IsSleeping():
		return ServiceSleeping
	case i.Kind != KindJob || i.Status != StatusStopped || !countsAsStarted:
		return string(i.Status)
	case i.Reason == ReasonExited:
		return JobSucceeded
	case i.Reason == ReasonLauncherEnded:
		return JobSucceeded // The rank that ran the gang's command, such as mpirun, succeeded.
	}
	return JobCancelled
}

// AgainRequest submits a new job with the same image, code and settings as an existing one. Omitted fields are copied
// from the existing job, except for those that let other people in: the new job is private unless the request shares it.
type AgainRequest struct {
	Name      string          `json:"name,omitempty" doc:"name for the new job (default: the existing job's name plus the next free number)"`
	Image     string          `json:"image,omitempty" doc:"image to use instead of the original job's. The same name gets that image's current version"`
	Command   []string        `json:"command,omitempty" maxItems:"256"`
	Resources ResourceRequest `json:"resources,omitzero"`
	JobArray  *ArraySpec      `json:"job_array,omitempty" doc:"array indexes and sweep parameters to use instead of the original job's"`
	Budget    Optional[int64] `json:"budget_micro_usd,omitzero" doc:"max total cost of the job; null for no budget"`
	DryRun    bool            `json:"dry_run,omitempty" doc:"don't create anything; return a plan showing what would run, where and at what price"`

	ResultsAccess ResultsAccess     `json:"results_access,omitempty" enum:"owner,members" doc:"who can read the new job's results, metrics, sweep values and logs (default: owner)"`
	WebAccess     WebAccess         `json:"web_access,omitempty" enum:"owner,members,public" doc:"who can open the new job's web apps (default: owner)"`
	WebUsers      []string          `json:"web_users,omitempty" doc:"workspace members who can open the web apps, in addition to those allowed by web_access"`
	PortAccess    map[string]string `json:"port_access,omitempty" doc:"access level for the job's ports, keyed by port name or number: owner (default) or public (no login required)"`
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

// CanHaveResults reports whether the instance is a job whose runs have a volume, and therefore a $BERTH_RESULTS
// directory.
func (i *Instance) CanHaveResults() bool {
	return i.Kind == KindJob && i.Spec.VolumePath != "" && i.Resources.StorageMiB > 0
}
