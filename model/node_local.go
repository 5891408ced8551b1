package model

import "time"

// LocalView is what a node can tell its control socket without the cluster.
type LocalView struct {
	Node string `json:"node"` // name
	// Why says why the node can't answer for the cluster, such as "the cluster has no leader". If it's empty, the node can,
	// and the view has no runs.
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

// RunIdentity is what people recognize a run by.
type RunIdentity struct {
	Instance  string `json:"instance,omitempty"` // ID
	Name      string `json:"name"`               // of the instance
	Workspace string `json:"workspace"`          // slug
	Owner     string `json:"owner"`
	Image     string `json:"image"`
	GPUs      int    `json:"gpus"`
}
