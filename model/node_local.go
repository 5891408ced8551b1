package model

import "time"

// LocalView is what a node knows about its own runs. The node serves it on its local control socket, so that users can
// still see those runs when the cluster is unavailable.
type LocalView struct {
	Node string `json:"node"` // node name
	// Why explains why the node can't get answers from the cluster, such as "the cluster has no leader". If the
	// cluster is available, Why and Runs are both empty.
	Why string `json:"why,omitempty"`
	// HasClusterState reports whether the node still serves the cluster's last known state.
	HasClusterState bool       `json:"has_cluster_state,omitempty"`
	Runs            []LocalRun `json:"runs,omitempty"` // oldest first
}

// LocalRun is a run as its node sees it.
type LocalRun struct {
	RunIdentity
	Run       string    `json:"run"`
	Phase     Phase     `json:"phase"`
	Message   string    `json:"message,omitempty"`
	StartedAt time.Time `json:"started_at,omitzero"` // zero unless the run has started since the node booted
}

// RunIdentity holds the details that people recognize a run by.
type RunIdentity struct {
	Instance  string `json:"instance,omitempty"` // instance ID
	Name      string `json:"name"`               // instance name
	Workspace string `json:"workspace"`          // workspace slug
	Owner     string `json:"owner"`
	Image     string `json:"image"`
	GPUs      int    `json:"gpus"`
}
