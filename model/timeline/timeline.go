// Package timeline defines the types for GET /timeline, which shows who used which GPU and when. A lane is one GPU on a
// node, identified by its index.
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

// UnknownLoad is the value of a step without a measurement. All other values are percent.
const UnknownLoad = 255

// Timeline has the runs, the load and the outages of GPUs in a period.
type Timeline struct {
	From        time.Time   `json:"from" doc:"start of the first step: the requested time, rounded down to a multiple of the step"`
	To          time.Time   `json:"to"`
	Now         time.Time   `json:"now"`
	StepSeconds int64       `json:"step_seconds" doc:"whole minutes; longer than requested if the answer would have too many steps"`
	OmittedRuns int         `json:"omitted_runs,omitempty" doc:"number of short runs that are left out, because the period has too many runs"`
	Hosts       []NodeLanes `json:"nodes" doc:"nodes with GPUs, by name"`
}

// NodeLanes is the part of a timeline on one host. The times in the lists aren't cut at the ends of the period.
type NodeLanes struct {
	ID           string            `json:"id"`
	Name         string            `json:"name"`
	IsRemoved    bool              `json:"removed,omitempty" doc:"the node has left the cluster"`
	Lanes        []Lane            `json:"lanes" doc:"by index"`
	Runs         []LaneRun         `json:"runs" doc:"by start"`
	Outages      []Outage          `json:"outages" doc:"by start"`
	Reservations []LaneReservation `json:"reservations" doc:"all reservations that haven't ended, also those after the period: they say until when a GPU is free"`
}

// Lane is a GPU. MIG slices are on the lane of their GPU.
type Lane struct {
	Index   int    `json:"index"`
	UUID    string `json:"uuid,omitempty" doc:"absent: the node has no GPU with this index any more"`
	Type    string `json:"type"`
	Rate    int64  `json:"rate_micro_usd_per_hour" doc:"present price of the GPU"`
	IsFree  bool   `json:"free,omitempty" doc:"a run could get the whole GPU now"`
	LoadNow *int   `json:"load_now,omitempty" doc:"percent; absent: unknown"`
	Load    []byte `json:"load" doc:"a byte for each step: the mean utilization in percent, or 255 for unknown; steps after the last byte are unknown"`
}

// LaneRun is a run on its GPUs.
type LaneRun struct {
	GPUs          []int     `json:"gpus" doc:"indexes, ascending"`
	From          time.Time `json:"from" doc:"when the run got the GPUs"`
	Until         time.Time `json:"until,omitzero" doc:"absent: the run hasn't ended"`
	EndsBy        time.Time `json:"ends_by,omitzero" doc:"latest end of a run that hasn't ended; absent: unknown"`
	FractionMilli int       `json:"fraction_milli,omitempty" doc:"thousandths of the GPU, for a GPU fraction or a MIG slice; absent: whole GPUs"`
	Slice         string    `json:"slice,omitempty" doc:"MIG profile, such as 1g.10gb"`
	Count         int       `json:"count,omitempty" doc:"number of consecutive runs of one owner, each shorter than a step, for which this item stands; absent: 1"`
	IsHidden      bool      `json:"hidden,omitempty" doc:"the run is in a workspace that you may not see, so names, ids and money are absent"`

	Run           string        `json:"run,omitempty" doc:"id"`
	Instance      string        `json:"instance,omitempty" doc:"id; absent: the instance is deleted"`
	Name          string        `json:"name,omitempty" doc:"of the instance"`
	Owner         string        `json:"owner,omitempty"`
	Workspace     string        `json:"workspace,omitempty" doc:"id"`
	WorkspaceSlug string        `json:"workspace_slug,omitempty"`
	Project       string        `json:"project,omitempty" doc:"title"`
	Kind          model.RunKind `json:"kind,omitempty"`
	Array         string        `json:"array,omitempty" doc:"name of the array that the job belongs to"`
	ArrayID       string        `json:"array_id,omitempty" doc:"absent: the job is in no array, or the array is deleted"`
	Phase         model.Phase   `json:"phase,omitempty"`
	Rate          int64         `json:"rate_micro_usd_per_hour,omitempty"`
	Cost          int64         `json:"cost_micro_usd,omitempty" doc:"of the whole run, until now"`
	IdleCost      int64         `json:"idle_micro_usd,omitempty" doc:"of the whole run; for a run that hasn't ended, also the idle time that isn't charged yet"`
	Idle          []IdleSpan    `json:"idle,omitempty" doc:"the idle spans in the period, by start"`
}

// IdleSpan is a time in which a run held GPUs without using them.
type IdleSpan struct {
	GPUs  []int     `json:"gpus"`
	From  time.Time `json:"from"`
	Until time.Time `json:"until,omitzero" doc:"absent: the GPUs are idle now"`
	Rate  int64     `json:"rate_micro_usd_per_hour,omitempty" doc:"the part of the run's price for these GPUs"`
	Cost  int64     `json:"cost_micro_usd,omitempty" doc:"as in the ledger, the first minute counts as a pause of the work, and not as idle time"`
}

// OutageKind says why GPUs take no runs.
type OutageKind string

// The kinds of outages.
const (
	Broken      OutageKind = "broken"      // the GPU has a fault
	Down        OutageKind = "down"        // the host doesn't answer, or can't start containers
	Maintenance OutageKind = "maintenance" // the hardware works, but is cordoned, excluded, or used outside of berth
)

// Outage is a time in which GPUs take no new runs.
type Outage struct {
	Kind    OutageKind `json:"kind"`
	GPUs    []int      `json:"gpus"`
	From    time.Time  `json:"from"`
	Until   time.Time  `json:"until,omitzero" doc:"absent: the outage goes on"`
	Cause   string     `json:"cause" doc:"in a few words, such as: a double-bit memory error"`
	Advice  string     `json:"advice,omitempty" doc:"the whole message, with what to do"`
	Command string     `json:"command,omitempty" doc:"the first command in the advice"`
	Cost    int64      `json:"cost_micro_usd,omitempty" doc:"price of the GPUs for this time; nobody pays this amount"`
}

// LaneReservation is the part of a reservation on one host.
type LaneReservation struct {
	ID        string    `json:"id"`
	Name      string    `json:"name"`
	User      string    `json:"user,omitempty" doc:"absent: the whole workspace, or you may not see the workspace"`
	Workspace string    `json:"workspace,omitempty" doc:"id; absent: you may not see the workspace"`
	GPUs      []int     `json:"gpus"`
	From      time.Time `json:"from"`
	Until     time.Time `json:"until"`
}
