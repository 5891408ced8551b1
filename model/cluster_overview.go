package model

import "time"

// Overview summarizes the cluster as one server sees it. It's what berth status shows.
type Overview struct {
	Cluster    *Cluster         `json:"cluster,omitempty" doc:"cluster details; omitted when a worker responds"`
	User       string           `json:"user,omitempty" doc:"authenticated user"`
	Server     string           `json:"server" doc:"ID of the responding node"`
	Role       string           `json:"role,omitempty" enum:"worker" doc:"the responding node's role; present only for a worker, which has no cluster state and reports only its own status"`
	Version    string           `json:"version"`
	Address    string           `json:"address,omitempty" doc:"API address for other nodes, if any"`
	Authority  string           `json:"authority,omitempty" doc:"CA fingerprint, as shown by berth login; omitted if a custom certificate is used"`
	Leader     string           `json:"leader" doc:"leader's node ID; empty if no leader is known"`
	Term       uint64           `json:"term"`
	Index      uint64           `json:"index" doc:"last applied log entry"`
	Nodes      NodeCounts       `json:"nodes"`
	Devices    map[string]int   `json:"devices" doc:"device counts by state; any device that isn't healthy or missing counts as unhealthy"`
	Runs       map[string]int   `json:"runs" doc:"number of runs by phase"`
	Instances  map[string]int   `json:"instances" doc:"number of instances by status"`
	Workspaces int              `json:"workspaces"`
	Backups    BackupCounts     `json:"backups" doc:"backup status of the volumes visible to the caller"`
	EndingSoon []ExpiringObject `json:"ending_soon,omitempty" doc:"instances and runs visible to the caller that expire soon"`
	// EndingSoonOmitted counts the entries that were cut from EndingSoon.
	EndingSoonOmitted int `json:"ending_soon_omitted,omitempty" doc:"number of later entries left out of ending_soon; set the all parameter to get them"`
	// LongestWaiting is the run that has been pending the longest, among those visible to the caller.
	LongestWaiting *WaitingRun     `json:"longest_waiting,omitempty" doc:"longest-queued run visible to the caller, if any"`
	Warnings       []StatusWarning `json:"warnings"`
}

// NodeCounts counts the nodes of a cluster by state.
type NodeCounts struct {
	Total       int `json:"total"`
	Ready       int `json:"ready"`
	Unreachable int `json:"unreachable"`
	Cordoned    int `json:"cordoned"`
}

// VersionInfo is the response to GET /version.
type VersionInfo struct {
	Version        string `json:"version"`
	GoVersion      string `json:"go_version"`
	ClusterVersion uint64 `json:"cluster_version"` // newest feature version that the daemon supports
}

// WaitingRun is a run that's waiting for the scheduler to assign it to a node.
type WaitingRun struct {
	Run       string    `json:"run"`
	Instance  string    `json:"instance"`
	Name      string    `json:"name" doc:"instance name"`
	Workspace string    `json:"workspace"`
	User      string    `json:"user"`
	Since     time.Time `json:"since"`
	Reason    string    `json:"reason"`
	Message   string    `json:"message"`
}

// ExpiringObject is an instance or run that will end soon. The embedded Warning says when and why.
type ExpiringObject struct {
	Workspace string `json:"workspace"`
	Instance  string `json:"instance,omitempty"`
	Name      string `json:"name,omitempty" doc:"instance name"`
	Owner     string `json:"owner,omitempty" doc:"instance owner"`
	Run       string `json:"run,omitempty"`
	Warning
}
