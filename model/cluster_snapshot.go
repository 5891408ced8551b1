package model

import "time"

// SnapshotHeader describes a snapshot of the cluster state. It's the first part of the snapshot file.
type SnapshotHeader struct {
	Cluster     string    `json:"cluster" doc:"cluster ID"`
	Name        string    `json:"name" doc:"cluster name"`
	Incarnation uint64    `json:"incarnation"` // incremented by each restore or recovery of the cluster
	Version     uint64    `json:"version" doc:"cluster version"`
	Release     string    `json:"berthd,omitempty" doc:"a berthd version that ran this cluster and can read the snapshot"`
	Index       uint64    `json:"index" doc:"index of the last log entry in the snapshot"`
	Term        uint64    `json:"term"`
	TakenAt     time.Time `json:"taken_at"`
	// Keys are the IDs of the encryption keys in secret.key that are needed to decrypt the snapshot's secrets.
	Keys     []string    `json:"keys"`
	Contents StateCounts `json:"contents"`
	Bytes    int64       `json:"bytes" doc:"size of the state data that follows the header"`
	SHA256   string      `json:"sha256" doc:"SHA-256 of the state data"`
}

// StateCounts counts the objects in a cluster's state.
type StateCounts struct {
	Workspaces    int   `json:"workspaces"`
	Instances     int   `json:"instances"`
	LiveRuns      int   `json:"live_runs"`
	Nodes         int   `json:"nodes"`
	Volumes       int   `json:"volumes"`
	SpentMicroUSD int64 `json:"spent_micro_usd" doc:"total spend across all workspaces since the cluster was created"`
}

// RestoreResult describes the effect of restoring a snapshot. If Applied is false, it's a preview
// and nothing has changed yet.
type RestoreResult struct {
	Snapshot    *SnapshotHeader `json:"snapshot"`
	Applied     bool            `json:"applied"`
	Incarnation uint64          `json:"incarnation" doc:"cluster generation number after the restore"`
	Index       uint64          `json:"index" doc:"log index of the replaced state"`
	ReplacedAt  time.Time       `json:"replaced_at" doc:"timestamp of the cluster state that the restore replaces"`
	Replaced    StateCounts     `json:"replaced" doc:"object counts in the replaced state"`

	// The Lost fields list objects that exist now but aren't in the snapshot. RestoredInstances
	// lists instances that were deleted since the snapshot. Instances are given as WORKSPACE/NAME.
	LostWorkspaces    []string `json:"lost_workspaces"`
	LostInstances     []string `json:"lost_instances"`
	LostVolumes       []string `json:"lost_volumes" doc:"volumes whose workspace isn't in the snapshot; they're moved to a new workspace named 'restored'"`
	DetachedVolumes   []string `json:"detached_volumes,omitempty" doc:"volumes created since the snapshot"`
	RestoredInstances []string `json:"restored_instances"`

	TransferredVolumes []string `json:"transferred_volumes,omitempty" doc:"volumes that changed owners since the snapshot; they stay with the new owner, so a restored instance doesn't get its files back"`

	// Quarantined lists the containers that keep running even though their runs aren't in the snapshot.
	Quarantined []StoppedRun `json:"quarantined"`
}
