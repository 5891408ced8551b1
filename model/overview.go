package model

import "time"

// Overview summarises the cluster as seen by one server. berth status shows it.
type Overview struct {
	Cluster    *Cluster         `json:"cluster,omitempty" doc:"absent only in the answer of a worker"`
	User       string           `json:"user,omitempty" doc:"user as whom the request acts"`
	Server     string           `json:"server" doc:"id of the node that answers"`
	Role       string           `json:"role,omitempty" enum:"worker" doc:"worker: a node without state, which reports only about itself"`
	Version    string           `json:"version"`
	Address    string           `json:"address,omitempty" doc:"address of the API for other nodes; absent: none"`
	Authority  string           `json:"authority,omitempty" doc:"fingerprint of the certificate authority, as shown by berth login; absent: the operator's own certificate is used"`
	SSH        *SSHGateway      `json:"ssh,omitempty" doc:"the SSH gateway of this server; absent: none"`
	Leader     string           `json:"leader" doc:"id of the leader's node; empty if no leader is known"`
	Term       uint64           `json:"term"`
	Index      uint64           `json:"index" doc:"last applied log entry"`
	Nodes      NodeCounts       `json:"nodes"`
	Devices    map[string]int   `json:"devices" doc:"number of devices by state; unhealthy counts those that are neither healthy nor missing"`
	Runs       map[string]int   `json:"runs" doc:"number of runs by phase"`
	Instances  map[string]int   `json:"instances" doc:"number of instances by status"`
	Workspaces int              `json:"workspaces"`
	Backups    BackupCounts     `json:"backups" doc:"of the visible volumes"`
	EndingSoon []ExpiringObject `json:"ending_soon,omitempty" doc:"visible instances and runs that end soon"`
	// LongestWaiting is the run that has been pending longest, among the runs that the caller may see.
	LongestWaiting *WaitingRun     `json:"longest_waiting,omitempty" doc:"the run that has waited for a place for the longest time; absent: no visible run waits"`
	Warnings       []StatusWarning `json:"warnings"`
}

// NodeCounts counts the nodes of a cluster by state.
type NodeCounts struct {
	Total       int `json:"total"`
	Ready       int `json:"ready"`
	Unreachable int `json:"unreachable"`
	Cordoned    int `json:"cordoned"`
}

// VersionInfo is the answer of GET /version.
type VersionInfo struct {
	Version        string `json:"version"`
	GoVersion      string `json:"go_version"`
	ClusterVersion uint64 `json:"cluster_version"` // newest feature version that the daemon supports
}

// WaitingRun is a run that waits until the scheduler assigns it to a node.
type WaitingRun struct {
	Run       string    `json:"run"`
	Instance  string    `json:"instance"`
	Name      string    `json:"name" doc:"name of the instance"`
	Workspace string    `json:"workspace"`
	User      string    `json:"user"`
	Since     time.Time `json:"since"`
	Reason    string    `json:"reason"`
	Message   string    `json:"message"`
}

// ExpiringObject is an instance that will end soon.
type ExpiringObject struct {
	Workspace string `json:"workspace"`
	Instance  string `json:"instance,omitempty"`
	Name      string `json:"name,omitempty" doc:"of the instance"`
	Owner     string `json:"owner,omitempty" doc:"of the instance"`
	Run       string `json:"run,omitempty"`
	Warning
}
