package model

import "time"

// SnapshotHeader is the first part of a snapshot file and describes its content.
type SnapshotHeader struct {
	Cluster     string    `json:"cluster" doc:"id of the cluster"`
	Name        string    `json:"name" doc:"name of the cluster"`
	Incarnation uint64    `json:"incarnation"`
	Version     uint64    `json:"version" doc:"cluster version"`
	Release     string    `json:"berthd,omitempty" doc:"version of a berthd that has run the cluster, and so can read the snapshot"`
	Index       uint64    `json:"index" doc:"of the last log entry in the snapshot"`
	Term        uint64    `json:"term"`
	TakenAt     time.Time `json:"taken_at"`
	// Keys are the ids of the encryption keys (in secret.key) that the secrets in the snapshot
	// need.
	Keys     []string    `json:"keys"`
	Contents StateCounts `json:"contents"`
	Bytes    int64       `json:"bytes" doc:"size of the state, which follows the header"`
	SHA256   string      `json:"sha256" doc:"of the state"`
}

// StateCounts counts the objects in a cluster's state.
type StateCounts struct {
	Workspaces    int   `json:"workspaces"`
	Instances     int   `json:"instances"`
	LiveRuns      int   `json:"live_runs"`
	Nodes         int   `json:"nodes"`
	Volumes       int   `json:"volumes"`
	SpentMicroUSD int64 `json:"spent_micro_usd" doc:"total of all workspaces since the cluster was created"`
}

// RestoreResult describes the effect of restoring a snapshot. With Applied false, nothing was
// changed yet.
type RestoreResult struct {
	Snapshot    *SnapshotHeader `json:"snapshot"`
	Applied     bool            `json:"applied"`
	Incarnation uint64          `json:"incarnation" doc:"of the cluster after the restore"`
	Index       uint64          `json:"index" doc:"of the replaced state"`
	ReplacedAt  time.Time       `json:"replaced_at" doc:"cluster time of the replaced state"`
	Replaced    StateCounts     `json:"replaced" doc:"objects in the replaced state"`
	// The Lost fields name objects that exist now but not in the snapshot. RestoredInstances
	// names instances that were deleted since the snapshot. An instance is named
	// WORKSPACE/NAME.
	LostWorkspaces    []string `json:"lost_workspaces"`
	LostInstances     []string `json:"lost_instances"`
	LostVolumes       []string `json:"lost_volumes" doc:"volumes of the lost workspaces; they move to a new workspace with the name restored"`
	DetachedVolumes   []string `json:"detached_volumes,omitempty" doc:"volumes that were made since the snapshot"`
	RestoredInstances []string `json:"restored_instances"`
	// Quarantined are containers that keep running but belong to no run of the snapshot.
	Quarantined []StoppedRun `json:"quarantined"`
}
