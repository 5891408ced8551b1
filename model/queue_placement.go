package model

import "time"

// Place is a node and the GPUs that a run would get on it.
type Place struct {
	Node    string             `json:"node" doc:"node ID"`
	Devices []DeviceAllocation `json:"devices,omitempty"`
}

// ExpectedPlace is where a queued run will probably be placed.
type ExpectedPlace struct {
	Place
	StartsBy time.Time `json:"starts_by,omitzero" doc:"latest expected start time, which can slip if a run ahead in the queue takes the same resources; omitted if unknown"`
}

// Placement says where a run would be placed right now, or why it doesn't fit on any node.
type Placement struct {
	Fits       bool               `json:"fits"`
	Node       string             `json:"node,omitempty" doc:"node ID"`
	Devices    []DeviceAllocation `json:"devices,omitempty"`
	Resources  *Resources         `json:"resources,omitempty" doc:"resources allocated to the run on its current or expected node; omitted if the node is unknown or the request sets all resources explicitly"`
	Reason     string             `json:"reason,omitempty" doc:"why the run doesn't fit, e.g. waiting_for_gpu; empty if it fits"`
	Message    string             `json:"message"`
	Impossible bool               `json:"impossible,omitempty" doc:"whether no node in the cluster could ever fit the run"`
	Expected   *ExpectedPlace     `json:"expected,omitempty" doc:"likely future placement; omitted if unknown or if the run fits now"`
	Denied     string             `json:"denied,omitempty" doc:"why the run can't start even though it fits: a dependency, limit, budget or kill switch. Omitted if nothing blocks it or if count is more than 1"`
	Price      *RunPrice          `json:"price,omitempty" doc:"price at the current or expected placement; omitted if free or if no placement is known"`
}

// Explanation says why an instance has its current status, such as why it's still queued.
type Explanation struct {
	Instance  string     `json:"instance"`
	Workspace string     `json:"workspace" doc:"workspace ID"`
	Name      string     `json:"name"`
	Owner     string     `json:"owner"`
	Status    Status     `json:"status"`
	Reason    string     `json:"reason"`
	Message   string     `json:"message"`
	Since     time.Time  `json:"since"`
	Run       string     `json:"run,omitempty"`
	Phase     Phase      `json:"phase,omitempty" doc:"run phase"`
	Placement *Placement `json:"placement,omitempty" doc:"for a queued run, whether it would fit now"`
	Price     *RunPrice  `json:"price,omitempty" doc:"price of the active run; omitted if free"`

	Queue    *QueueEntry `json:"queue,omitempty" doc:"for a pending run, its queue position, expected start and ways to start sooner"`
	InTheWay string      `json:"in_the_way,omitempty" doc:"message saying who is waiting for the active run's resources"`
	Idle     string      `json:"idle,omitempty" doc:"why the run hasn't been stopped even though its GPUs are idle"`
	Warnings []Warning   `json:"warnings,omitempty" doc:"warnings that the instance or its run will end soon"`
	Borrowed bool        `json:"borrowed,omitempty" doc:"whether the run can be preempted, after a warning, to make room for another run"`

	After []Dependency `json:"after,omitempty" doc:"jobs to wait for before each start"`

	Network *GangNetwork `json:"network,omitempty" doc:"gang network details, while the run is on a node"`
}
