package model

import "time"

// BucketClaim says which cluster is allowed to write to a backup bucket. The owner stores its claim in the bucket
// itself. Nothing else can tell a restored cluster from the original, since both have the same ID, key and credentials.
type BucketClaim struct {
	// ID is random. It's empty if the cluster only reads from the bucket.
	ID      string `json:"id" cbor:"1,keyasint"`
	Cluster string `json:"cluster" cbor:"2,keyasint,omitempty"`
	// Replaces is set when the cluster takes over a bucket. It's the ID of the existing claim that may be overwritten.
	Replaces string `json:"-" cbor:"3,keyasint,omitempty"`
}

// TakeOverCommand is the command that makes a cluster the owner of its bucket.
const TakeOverCommand = "berth admin cluster set --take-over"

// Recovery tracks the work that remains after a cluster has lost its latest state and resumed from an older snapshot.
type Recovery struct {
	// WaitSeconds is how long the leader waits for the nodes in the snapshot before declaring them lost. If it's 0, the
	// leader waits forever.
	WaitSeconds int64 `cbor:"1,keyasint,omitempty"`
	// TrustsBackups is passed as RestoreNodeRequest.TrustBackups when the leader declares those nodes lost.
	TrustsBackups bool `cbor:"2,keyasint,omitempty"`
	// UnreadStores lists the backup stores whose contents may differ from what the cluster state records. Each entry
	// is a Backup.Target: a node ID, or "" for the bucket.
	UnreadStores []string `cbor:"3,keyasint,omitempty"`
	// Since is the time of the state that the cluster resumed from. If backups were being written at that time, it's
	// the time of the oldest of those backups.
	Since time.Time `cbor:"4,keyasint,omitzero"`
}

// LostNodeLifetime is how long a lost node has to come back with its volumes before it's removed from the cluster.
const LostNodeLifetime = 7 * 24 * time.Hour

// RestoreNodeRequest declares a node lost, so that its instances continue from their backups.
type RestoreNodeRequest struct {
	TrustBackups bool `json:"trust_backups,omitempty" doc:"let servers mount existing backups of this worker's volumes"`
}
