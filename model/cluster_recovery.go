package model

import "time"

// BucketClaim says which cluster is allowed to write to a bucket. The bucket stores its owner's claim, because a
// restored cluster has the same ID, key and credentials as the original.
type BucketClaim struct {
	// ID is random. It's empty if the cluster only reads from the bucket.
	ID      string `json:"id" cbor:"1,keyasint"`
	Cluster string `json:"cluster" cbor:"2,keyasint,omitempty"`
	// Replaces is the ID of the stored claim that a takeover is allowed to overwrite.
	Replaces string `json:"-" cbor:"3,keyasint,omitempty"`
}

// TakeOverCommand is the command that makes a cluster the owner of its bucket.
const TakeOverCommand = "berth admin cluster set --take-over"

// Recovery tracks the work that remains after a cluster has lost its latest state.
type Recovery struct {
	// WaitSeconds is how long the leader waits for the nodes in the snapshot before declaring them lost. If it's 0, the
	// leader waits forever.
	WaitSeconds int64 `cbor:"1,keyasint,omitempty"`
	// TrustsBackups is used as RestoreNodeRequest.TrustBackups for the nodes that are declared lost.
	TrustsBackups bool `cbor:"2,keyasint,omitempty"`
	// UnreadStores lists the backup stores, by Backup.Target, whose contents may differ from what the state records.
	UnreadStores []string `cbor:"3,keyasint,omitempty"`
	// Since is the time of the state that the cluster resumed from, or of the oldest backup that was open in it.
	Since time.Time `cbor:"4,keyasint,omitzero"`
}

// LostNodeLifetime is how long a lost node has to come back with its volumes before it's removed from the cluster.
const LostNodeLifetime = 7 * 24 * time.Hour

// RestoreNodeRequest declares a node lost, so that its instances continue from their backups.
type RestoreNodeRequest struct {
	TrustBackups bool `json:"trust_backups,omitempty" doc:"let servers mount existing backups of this worker's volumes"`
}
