package scheduler

import (
	"time"

	"berth/model"
	"berth/state"
	"berth/state/fit"
)

// Request asks for a node and devices for one run.
type Request struct {
	Run               string
	Workspace         string
	User              string // empty: unknown
	Priority          int
	Resources         model.Resources
	Node              string // id of the node with the run's volume; empty: it has none
	ExistingVolumeMiB int64  // space that the volume takes from the storage of Node already
	// TimeLimit is the longest time from the placement to the end of the run; 0: unlimited.
	TimeLimit        time.Duration
	WaitsSince       time.Time    // zero: the run is new
	HasReservedPlace bool         // an earlier pass over the queue has reserved resources for the run
	IsGuaranteed     bool         // for this run, an earlier pass has taken back guaranteed GPUs from other workspaces
	Gang             string       // group id of the run's gang; empty: none
	IsGangRank       bool         // Gang isn't empty; fitKey removes Gang, but keeps this field
	Nodes            fit.NodeRule // which nodes the run may use
	Shares           fit.Shares   // shared directories that the run mounts
	Image            importedImage
	ImageDigest      string // of equally good nodes, one with this image is chosen
	OnFault          model.FaultPolicy
	Failed           *state.FailedPlaces // where earlier runs of the instance have failed; nil: nowhere
	// HasRetry is true if the run is restarted after a failure. Such a run may use a node or GPU on which other runs
	// have failed: its restart elsewhere shows whether that node or GPU is the cause.
	HasRetry      bool
	calendarInput calendarInput
	volume        volumeInput
	delay         time.Duration // from the placement until the volumes of the run and its gang have arrived; set by decideMove
	addedRanks    int           // number of further gang ranks whose resources sumRequests has added
}

// RequestForRun returns the request of a run. The run may be missing in the state, but its
// instance must be there.
func RequestForRun(view state.View, run *model.Run) Request { return requestAt(view, run, view.At()) }

func requestAt(view state.View, run *model.Run, now time.Time) Request {
	inst := view.Instance(run.Instance)
	owner := run.User
	hasRetry := false
	if inst != nil {
		owner, hasRetry = inst.Owner, inst.RestartPolicy.AllowsRestart(inst.Kind, run.Restarts)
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
	}.withSpec(view, &run.Spec, owner)

	if inst == nil || inst.Volume == "" && inst.FromBackup == "" || run.Spec.VolumePath == "" || run.Resources.StorageMiB == 0 {
		return r
	}

	r = r.withVolume(view, inst, now)
	if r.Node != "" && state.VolumeOf(view, run) == nil {
		return r.withFailover()
	}
	return r
}

// withSpec adds what the spec and the workspace of a run say about its place. owner is the owner of the instance; empty: not known yet.
func (r Request) withSpec(view state.View, spec *model.RunSpec, owner string) Request {
	r.TimeLimit = timeLimit(spec)
	r.OnFault = spec.OnFault
	r.ImageDigest = spec.ImageDigest
	r.Nodes = state.NodeRuleOf(view, r.Workspace, &r.Resources)
	r.Shares, r.Image = fit.SharesOf(view.Workspace(r.Workspace), spec.Shares), importedImageOf(view, r.Workspace, owner, spec)
	return r
}

// fitKey returns the request without the fields that don't decide where it fits, as a key for caches. Requests with
// equal keys fit on the same nodes.
func (r *Request) fitKey() Request {
	key := *r
	key.Run = ""
	key.Gang = ""
	key.Workspace = ""
	key.User = ""

	// These fields decide only about the order of runs.
	key.Priority = 0
	key.WaitsSince = time.Time{}
	key.HasReservedPlace = false
	key.IsGuaranteed = false

	// These fields choose only among the nodes on which the run fits.
	key.ImageDigest = ""
	key.Failed = nil
	key.HasRetry = false
	return key
}

// endsBefore reports whether a run that is placed now has a time limit, and ends by the start of another run. Each
// limit is short enough for an unknown (zero) start.
func (r *Request) endsBefore(start, now time.Time) bool {
	return r.TimeLimit > 0 && (start.IsZero() || !now.Add(r.delay+r.TimeLimit).After(start))
}

// waited returns how long the run has waited.
func (r *Request) waited(now time.Time) time.Duration {
	if r.WaitsSince.IsZero() {
		return 0
	}
	return max(0, now.Sub(r.WaitsSince))
}

// RequestForNewInstance returns the request of the first run of a new instance. If the command
// names a volume or a copy that doesn't exist, the state refuses the command later.
func RequestForNewInstance(view state.View, c *state.CreateInstance) Request {
	return Request{
		Run:       c.Run,
		Workspace: c.Workspace,
		Priority:  c.Priority,
		Resources: c.Resources,
		HasRetry:  c.RestartPolicy.AllowsRestart(c.Kind, 0),
	}.withSpec(view, &c.Spec, "").withVolume(view, &model.Instance{Volume: c.Volume, FromBackup: c.Volume}, view.At())
}
