package model

import "time"

// DiskFilesTimeout limits how long a node may take to measure its disk.
const DiskFilesTimeout = 2 * time.Minute

// DiskFiles is a node's measurement of the disk that holds its volumes. All sizes are allocated bytes, as du and df
// count them. Files on other disks are left out.
type DiskFiles struct {
	Size int64 `json:"size"`
	Used int64 `json:"used"`
	Free int64 `json:"free"` // available to users other than root

	Volumes        map[string]int64 `json:"volumes,omitempty"`         // by Volume.FileID
	TemporaryDisks map[string]int64 `json:"temporary_disks,omitempty"` // by run
	Caches         map[string]int64 `json:"caches,omitempty"`          // by cache ID
	Logs           map[string]int64 `json:"logs,omitempty"`            // by run
	Uploads        map[string]int64 `json:"uploads,omitempty"`         // by UploadAccount; "" has the unpacked copies
	Backups        map[string]int64 `json:"backups,omitempty"`         // by volume ID, or by backup ID for an output
	// Images is keyed by the text of an oci.Scope. "" has the layers of cluster-wide images, and those that several
	// scopes share.
	Images map[string]int64 `json:"images,omitempty"`
	// ImagesProblem says why Images is missing, if it is.
	ImagesProblem string `json:"images_problem,omitempty"`
	// State is the size of the Raft log and the snapshots.
	State int64 `json:"state,omitempty"`
}

// DiskUsage says what fills the disk that holds a node's volumes.
type DiskUsage struct {
	Node     string `json:"node"`
	NodeName string `json:"node_name"`
	Problem  string `json:"problem,omitempty" doc:"why some or all of the figures are missing"`

	Size     int64     `json:"size_bytes" doc:"sum of used_bytes, free_bytes and reserved_bytes"`
	Used     int64     `json:"used_bytes" doc:"sum of the rows, unless the filesystem compresses or shares data"`
	Free     int64     `json:"free_bytes"`
	Reserved int64     `json:"reserved_bytes" doc:"free space that the filesystem keeps for root"`
	Rows     []DiskRow `json:"rows" doc:"largest first, ending with the kind other, which includes all that the caller can't see"`
}

// DiskRow is the space that one user's files of one kind take in a workspace.
type DiskRow struct {
	User      string   `json:"user,omitempty" doc:"omitted if the files belong to no single user"`
	Workspace string   `json:"workspace,omitempty" doc:"workspace ID"`
	Kind      DiskKind `json:"kind"`
	Bytes     int64    `json:"bytes"`
}

// DiskKind is a kind of files on a node's disk.
type DiskKind string

// Kinds of files. The first five are volumes.
const (
	DiskInstances DiskKind = "instances"
	DiskJobs      DiskKind = "jobs"
	DiskSweeps    DiskKind = "sweeps"    // of the tasks of all arrays
	DiskDetached  DiskKind = "detached"  // kept after their instance or job was deleted
	DiskUntracked DiskKind = "untracked" // unknown to the cluster
	DiskImages    DiskKind = "images"
	DiskCaches    DiskKind = "caches"
	DiskLogs      DiskKind = "logs"
	DiskUploads   DiskKind = "uploads"
	DiskBackups   DiskKind = "backups"
	DiskState     DiskKind = "state"
	DiskOther     DiskKind = "other"
)
