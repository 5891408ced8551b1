// Package timeline defines the types for GET /timeline, which shows who used which GPU and when.
//
// A timeline is a chart with one row, called a lane, for each GPU on a node. Time is divided into steps of equal
// length, and a lane's load is the GPU's utilization in each step.
package timeline

import (
	"time"

	"berth/model"
)

// Query selects a part of the timeline. All fields are optional.
type Query struct {
	From, To    time.Time
	StepSeconds int64
	Node        string
	Instance    string
}

// UnknownLoad is the value in Lane.Load for a step that has no measurement. All other values are percentages.
const UnknownLoad = 255

// Timeline holds the runs, load and outages of GPUs over a period of time.
type Timeline struct {
	From        time.Time   `json:"from" doc:"start of the first step: the requested time, rounded down to a step boundary"`
	To          time.Time   `json:"to"`
	Now         time.Time   `json:"now"`
	StepSeconds int64       `json:"step_seconds" doc:"step length, in whole minutes; increased if the response would have too many steps"`
	OmittedRuns int         `json:"omitted_runs,omitempty" doc:"number of short runs omitted because the period has too many runs"`
	Nodes       []NodeLanes `json:"nodes" doc:"GPU nodes, sorted by name"`
}

// NodeLanes is one node's part of a timeline. The times in its lists aren't clipped to the requested period.
type NodeLanes struct {
	ID           string            `json:"id"`
	Name         string            `json:"name"`
	IsRemoved    bool              `json:"removed,omitempty" doc:"whether the node was removed from the cluster"`
	Lanes        []Lane            `json:"lanes" doc:"one timeline row per GPU, sorted by GPU index"`
	Runs         []LaneRun         `json:"runs" doc:"runs, sorted by start time"`
	Outages      []Outage          `json:"outages" doc:"outages, sorted by start time"`
	Reservations []LaneReservation `json:"reservations" doc:"all current and future reservations, including those that start after the requested period"`
}

// Lane is one GPU's row in the timeline. If the GPU is partitioned with NVIDIA MIG, all of its slices share the lane.
type Lane struct {
	Index   int    `json:"index"`
	UUID    string `json:"uuid,omitempty" doc:"GPU UUID; omitted if the node no longer has a GPU at this index"`
	Type    string `json:"type"`
	Rate    int64  `json:"rate_micro_usd_per_hour" doc:"current hourly GPU price"`
	IsFree  bool   `json:"free,omitempty" doc:"whether the whole GPU is available now"`
	LoadNow *int   `json:"load_now,omitempty" doc:"current utilization in percent, if known"`
	Load    []byte `json:"load" doc:"mean utilization in percent, one byte per step; 255 and missing trailing bytes mean unknown"`
	LoadMin []byte `json:"load_min,omitempty" doc:"lowest utilization sampled in each step, encoded like load"`
	LoadMax []byte `json:"load_max,omitempty" doc:"highest utilization sampled in each step, encoded like load"`
}

// LaneRun is a run (one start of an instance or job) and the GPUs that it occupies.
type LaneRun struct {
	GPUs          []int     `json:"gpus" doc:"GPU indexes, ascending"`
	From          time.Time `json:"from" doc:"when the GPUs were allocated"`
	Until         time.Time `json:"until,omitzero" doc:"when the run ended; omitted if it's still active"`
	EndsBy        time.Time `json:"ends_by,omitzero" doc:"time by which an active run will end, if known"`
	FractionMilli int       `json:"fraction_milli,omitempty" doc:"size of the GPU fraction or MIG slice, in thousandths; omitted for whole GPUs"`
	Slice         string    `json:"slice,omitempty" doc:"MIG profile, e.g. 1g.10gb"`
	Count         int       `json:"count,omitempty" doc:"number of short, consecutive runs by the same owner that were merged into this item (default: 1)"`
	IsHidden      bool      `json:"hidden,omitempty" doc:"whether the run is in a workspace you can't see; if so, names, IDs and costs are omitted"`

	Run           string        `json:"run,omitempty" doc:"run ID"`
	Instance      string        `json:"instance,omitempty" doc:"instance ID; omitted if the instance was deleted"`
	Name          string        `json:"name,omitempty" doc:"instance name"`
	Owner         string        `json:"owner,omitempty"`
	Workspace     string        `json:"workspace,omitempty" doc:"workspace ID"`
	WorkspaceSlug string        `json:"workspace_slug,omitempty"`
	Project       string        `json:"project,omitempty" doc:"project title"`
	Kind          model.RunKind `json:"kind,omitempty"`
	IsService     bool          `json:"service,omitempty" doc:"whether the instance is a service; omitted if it was deleted"`
	Array         string        `json:"array,omitempty" doc:"name of the task's array"`
	ArrayID       string        `json:"array_id,omitempty" doc:"array ID; omitted if the job isn't in an array or the array was deleted"`
	Phase         model.Phase   `json:"phase,omitempty"`
	Rate          int64         `json:"rate_micro_usd_per_hour,omitempty"`
	Cost          int64         `json:"cost_micro_usd,omitempty" doc:"total cost of the run so far"`
	IdleCost      int64         `json:"idle_micro_usd,omitempty" doc:"total idle cost of the run, including idle time not yet charged"`
	Idle          []IdleSpan    `json:"idle,omitempty" doc:"idle spans in the period, sorted by start time"`
}

// IdleSpan is a period in which a run held GPUs without using them.
type IdleSpan struct {
	GPUs  []int     `json:"gpus"`
	From  time.Time `json:"from"`
	Until time.Time `json:"until,omitzero" doc:"when the span ended; omitted if the GPUs are still idle"`
	Rate  int64     `json:"rate_micro_usd_per_hour,omitempty" doc:"these GPUs' portion of the run's hourly price"`
	Cost  int64     `json:"cost_micro_usd,omitempty" doc:"cost of the idle period, excluding the first minute"`
}

// OutageKind says why GPUs can't accept runs.
type OutageKind string

// The kinds of outages.
const (
	Broken      OutageKind = "broken"      // the GPU has a fault
	Down        OutageKind = "down"        // the node isn't responding or can't start containers
	Maintenance OutageKind = "maintenance" // the hardware works, but is cordoned, excluded, or in use outside berth
)

// Outage is a period in which GPUs can't accept new runs.
type Outage struct {
	Kind    OutageKind `json:"kind"`
	GPUs    []int      `json:"gpus"`
	From    time.Time  `json:"from"`
	Until   time.Time  `json:"until,omitzero" doc:"when the outage ended; omitted if it's ongoing"`
	Cause   string     `json:"cause" doc:"short description, e.g. a double-bit memory error"`
	Advice  string     `json:"advice,omitempty" doc:"full message, including what to do"`
	Command string     `json:"command,omitempty" doc:"first command suggested in the advice field"`
	Cost    int64      `json:"cost_micro_usd,omitempty" doc:"value of the lost GPU time; not charged to anyone"`
}

// LaneReservation is the part of a reservation that's on one node.
type LaneReservation struct {
	ID        string    `json:"id"`
	Name      string    `json:"name"`
	User      string    `json:"user,omitempty" doc:"user who holds the reservation; omitted if it's for the whole workspace or you can't see the workspace"`
	Workspace string    `json:"workspace,omitempty" doc:"workspace ID; omitted if you can't see the workspace"`
	GPUs      []int     `json:"gpus"`
	From      time.Time `json:"from"`
	Until     time.Time `json:"until"`
}
