package model

import "time"

// PlacementDryRunRequest asks whether new runs would fit on the nodes now. Resources override
// those of the template.
type PlacementDryRunRequest struct {
	Template      string          `json:"template,omitempty" doc:"name of a template"`
	Resources     ResourceRequest `json:"resources,omitzero" doc:"absent fields come from the template"`
	Count         int             `json:"count,omitempty" minimum:"1" maximum:"1000" doc:"number of runs; default: 1"`
	ExcludedNodes []string        `json:"excluded_nodes,omitempty" maxItems:"1000" doc:"nodes that the answer must not use, by id or name of the node"`
	Shares        []ShareMount    `json:"shares,omitempty" doc:"shares that the runs use, besides those of the template, as NAME or NAME:/TARGET"`
}

// Placements is the answer to a PlacementDryRunRequest. For a single run, Placement has the
// complete result. For several runs, Placement says whether all fit, and if not, why the next
// run doesn't.
type Placements struct {
	Placement
	Count  int     `json:"count" doc:"number of runs in the question"`
	Fitted int     `json:"fitted" doc:"number of runs that fit"`
	Places []Place `json:"places" doc:"places of the runs that fit"`
}

// Place is a node with the GPUs that a run would get there.
type Place struct {
	Node    string             `json:"node" doc:"id of the node"`
	Devices []DeviceAllocation `json:"devices,omitempty"`
}

// ExpectedPlace is the node and the GPUs that a waiting run will probably get.
type ExpectedPlace struct {
	Place
	StartsBy time.Time `json:"starts_by,omitzero" doc:"latest start, if no run before it needs the place; absent: unknown"`
}

// Placement is the node that a run would get now, or the reason why no node fits.
type Placement struct {
	Fits       bool               `json:"fits"`
	Node       string             `json:"node,omitempty" doc:"id of the node"`
	Devices    []DeviceAllocation `json:"devices,omitempty"`
	Resources  *Resources         `json:"resources,omitempty" doc:"what the run gets at this place or at the expected place; absent: no place is known, or the request has all amounts"`
	Reason     string             `json:"reason,omitempty" doc:"such as waiting_for_gpu; empty if the run fits"`
	Message    string             `json:"message"`
	Impossible bool               `json:"impossible,omitempty" doc:"no node of the cluster could ever run it"`
	Expected   *ExpectedPlace     `json:"expected,omitempty" doc:"place that a run will probably get later; absent: unknown, or the run fits now"`
	Denied     string             `json:"denied,omitempty" doc:"why the run can't start now, although it fits: a job to wait for, or a limit, a budget or a kill switch of the workspace; absent: nothing prevents the start, or several runs were asked for"`
	Price      *RunPrice          `json:"price,omitempty" doc:"at this place or at the expected place; absent: free, or no place is known"`
}

// Explanation explains the status of an instance.
type Explanation struct {
	Instance  string     `json:"instance"`
	Workspace string     `json:"workspace" doc:"id"`
	Name      string     `json:"name"`
	Owner     string     `json:"owner"`
	Status    Status     `json:"status"`
	Reason    string     `json:"reason"`
	Message   string     `json:"message"`
	Since     time.Time  `json:"since"`
	Run       string     `json:"run,omitempty"`
	Phase     Phase      `json:"phase,omitempty" doc:"phase of the run"`
	Placement *Placement `json:"placement,omitempty" doc:"for a run in the queue: whether it would fit now"`
	Price     *RunPrice  `json:"price,omitempty" doc:"of an active run; absent: free"`

	Queue    *QueueEntry `json:"queue,omitempty" doc:"for a pending run: its position, its expected start, and what would help"`
	InTheWay string      `json:"in_the_way,omitempty" doc:"for an active run: who waits for its resources"`
	Idle     string      `json:"idle,omitempty" doc:"for a run with idle GPUs: what keeps the run from being stopped"`
	Warnings []Warning   `json:"warnings,omitempty" doc:"what ends the instance or its run soon"`
	Borrowed bool        `json:"borrowed,omitempty" doc:"the run may have to make room for another run, after a warning"`

	After []Dependency `json:"after,omitempty" doc:"jobs that each start waits for"`

	Network *GangNetwork `json:"network,omitempty" doc:"for a gang or a job of a gang, while the run is on a node"`
}
