package model

import "time"

// SetKillSwitchRequest turns a kill switch on or off.
type SetKillSwitchRequest struct {
	Active bool `json:"active" required:"true"`
}

// KillSwitch is the state of a kill switch, which stops all runs in a workspace or the cluster and blocks new ones.
//
// In the response to turning the switch on, Runs and Unreachable list the runs that were stopped. In the response to a
// read, they list the runs that turning it on would stop.
type KillSwitch struct {
	Active    bool   `json:"active"`
	Workspace string `json:"workspace,omitempty" doc:"workspace ID; omitted for the cluster kill switch"`
	Name      string `json:"name" doc:"workspace slug or cluster name"`
	// Each run appears in either Runs or Unreachable, never both.
	Runs        []StoppedRun `json:"runs" doc:"runs being stopped, each with its grace period"`
	Unreachable []StoppedRun `json:"unreachable" doc:"runs that will be stopped when their node reconnects, or at their deadline"`
}

// StoppedRun is a run that a kill switch or a restore stops.
type StoppedRun struct {
	Run       string  `json:"run"`
	Instance  string  `json:"instance,omitempty"`
	Name      string  `json:"name,omitempty" doc:"instance name"`
	Workspace string  `json:"workspace"`
	User      string  `json:"user"`
	Kind      RunKind `json:"kind"`
	Phase     Phase   `json:"phase"`
	Node      string  `json:"node,omitempty"`
	NodeName  string  `json:"node_name,omitempty"`

	Deadline time.Time `json:"deadline,omitzero" doc:"when an unreachable node will stop the run on its own; omitted if it won't"`
}
