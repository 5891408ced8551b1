package scheduler

import (
	"time"

	"berth/model"
	"berth/state"
	"berth/state/fit"
)

// Request asks for a node and devices for one run. A run is one execution of an instance (a notebook, job or service).
// Requests are comparable, so that they can serve as cache keys (see fitKey).
type Request struct {
	Run       string
	Workspace string
	User      string // empty if unknown
	Priority  int
	Resources model.Resources

	// Node is the ID of the node that stores the run's volume, or empty if it has no volume.
	Node string
	// ExistingVolumeMiB is how much of that node's storage the volume already takes up.
	ExistingVolumeMiB int64

	// TimeLimit is the longest that the run can take from placement to finish, or 0 if there is no limit.
	TimeLimit time.Duration
	// WaitsSince is when the run started waiting, or zero for a new run.
	WaitsSince time.Time
	// HasReservedPlace is true if an earlier round (a pass over the queue) has reserved resources for the run.
	HasReservedPlace bool
	// IsGuaranteed is true if an earlier round has preempted other workspaces' runs to give this run guaranteed GPUs.
	IsGuaranteed bool

	// Gang is the ID of the run's gang, or empty if it isn't in one. A gang's runs, called ranks, start together.
	Gang string
	// IsGangRank is true if the run is in a gang. Unlike Gang, it's part of fitKey.
	IsGangRank bool

	Nodes       fit.NodeRule     // which nodes the run may use
	Shares      fit.Shares       // shared directories that the run mounts
	Image       importedImage    // zero if every node can get the image
	ImageDigest string           // breaks ties in favor of nodes that have this image
	Requirement imageRequirement // what the image needs from a GPU and its driver
	OnFault     model.FaultPolicy

	// Failed lists where the instance's earlier runs have failed, or is nil if none has.
	Failed *state.FailedPlaces
	// HasRetry is true if the run will be retried if it fails. Such a run may use a node or GPU on which other runs
	// have failed, because retrying it elsewhere shows whether that node or GPU is at fault.
	HasRetry bool

	calendarInput calendarInput // the run's properties that matter to GPU reservations
	volume        volumeInput   // where the run's volume may go

	// delay is the time from placement until the volumes of the run and its gang have arrived. decideMove sets it.
	delay time.Duration
	// addedRanks is the number of other ranks whose resources sumRequests has added to this request.
	addedRanks int
}

// RequestForRun returns the request for run. The run doesn't have to be in the state, but its instance does.
func RequestForRun(view state.View, run *model.Run) Request { return requestAt(view, run, view.At()) }

func requestAt(view state.View, run *model.Run, now time.Time) Request {
	inst := state.InstanceToPlace(view, run)
	owner := run.User
	hasRetry := false
	if inst != nil {
		owner = inst.Owner
		hasRetry = inst.RestartPolicy.AllowsRestart(inst.Kind, run.Restarts)
	}

	r := Request{
		Run:              run.ID,
		Workspace:        run.Workspace,
		User:             run.User,
		Priority:         run.Priority,
		Resources:        run.Resources,
		HasReservedPlace: run.PlaceReserved,
		IsGuaranteed:     run.Guaranteed,
		WaitsSince:       run.Since,
		Failed:           view.FailedPlaces(run),
		HasRetry:         hasRetry,
		Gang:             run.Group,
		IsGangRank:       run.Group != "",
		calendarInput:    calendarInputOf(view, run, now),
	}
	r = r.withSpec(view, &run.Spec, owner)
	r.Shares = state.SharesOf(view, run.Workspace, owner, run.Spec.Shares)
	r.Requirement.learnFromRefusal(view, run)

	// A dry run has no instance yet, and names the volume that it would take over.
	if inst == nil && run.Volume != "" {
		return r.withVolume(view, &model.Instance{Volume: run.Volume}, now)
	}

	hasFiles := inst != nil && (inst.Volume != "" || inst.FromBackup != "")
	mountsVolume := run.Spec.VolumePath != "" && run.Resources.StorageMiB != 0
	if !hasFiles || !mountsVolume {
		return r
	}

	r = r.withVolume(view, inst, now)

	// A job that fails over to another node may leave its volume behind. VolumeOf returns nil for such a run.
	volumeIsOnNode := r.Node != ""
	if volumeIsOnNode && state.VolumeOf(view, run) == nil {
		return r.withFailover()
	}
	return r
}

// withSpec returns r with the constraints that come from the run's spec and workspace. owner is the instance's owner,
// or empty if that isn't known yet.
func (r Request) withSpec(view state.View, spec *model.RunSpec, owner string) Request {
	r.TimeLimit = timeLimit(spec)
	r.OnFault = spec.OnFault
	r.ImageDigest = spec.ImageDigest
	r.Nodes = state.NodeRuleOf(view, r.Workspace, &r.Resources)
	r.Image = importedImageOf(view, r.Workspace, owner, spec)
	r.Requirement = imageRequirementOf(view, spec, &r.Resources)
	return r
}

// fitKey returns a cache key for the request by clearing the fields that don't affect where it fits. Requests with
// equal keys fit on the same nodes.
func (r *Request) fitKey() Request {
	key := *r
	key.Run = ""
	key.Gang = ""
	key.Workspace = ""
	key.User = ""

	// These fields only affect the order of runs.
	key.Priority = 0
	key.WaitsSince = time.Time{}
	key.HasReservedPlace = false
	key.IsGuaranteed = false

	// These fields only affect the choice among the nodes where the run fits.
	key.ImageDigest = ""
	key.Failed = nil
	key.HasRetry = false
	return key
}

// endsBefore reports whether the run, if placed now, has a time limit that expires by start. If start is zero
// (unknown), it's enough for the run to have a time limit at all.
func (r *Request) endsBefore(start, now time.Time) bool {
	if r.TimeLimit <= 0 {
		return false
	}
	return start.IsZero() || !now.Add(r.delay+r.TimeLimit).After(start)
}

// waited returns how long the run has waited.
func (r *Request) waited(now time.Time) time.Duration {
	if r.WaitsSince.IsZero() {
		return 0
	}
	return max(0, now.Sub(r.WaitsSince))
}

// RequestForNewInstance returns the request for a new instance's first run. It doesn't check that the volume or backup
// named in the command exists, because the state rejects such a command later.
func RequestForNewInstance(view state.View, owner string, c *state.CreateInstance) Request {
	r := Request{
		Run:       c.Run,
		Workspace: c.Workspace,
		Priority:  c.Priority,
		Resources: c.Resources,
		HasRetry:  c.RestartPolicy.AllowsRestart(c.Kind, 0),
	}
	r = r.withSpec(view, &c.Spec, "")
	r.Shares = state.SharesOf(view, c.Workspace, owner, c.Spec.Shares)

	// withVolume looks at an instance, so make a stand-in. c.Volume can name a volume or a backup, so set both fields.
	inst := &model.Instance{Volume: c.Volume, FromBackup: c.Volume}
	return r.withVolume(view, inst, view.At())
}
