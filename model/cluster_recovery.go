package model

import "time"

// BucketClaim says which cluster may change a bucket. The bucket stores its owner's claim, because a restored cluster has
// the id, the key and the login of the original.
type BucketClaim struct {
	ID      string `json:"id" cbor:"1,keyasint"` // random; empty: the cluster only reads
	Cluster string `json:"cluster" cbor:"2,keyasint,omitempty"`
	// Replaces is the id of the stored claim that a takeover may overwrite.
	Replaces string `json:"-" cbor:"3,keyasint,omitempty"`
}

// TakeOverCommand makes a cluster the owner of its bucket.
const TakeOverCommand = "berth admin cluster set --take-over"

// Recovery is the work that is left after a cluster has lost its latest state.
type Recovery struct {
	// WaitSeconds is how long the leader waits for the nodes of the snapshot before they count as lost; 0: forever.
	WaitSeconds int64 `cbor:"1,keyasint,omitempty"`
	// TrustsBackups is RestoreNodeRequest.TrustBackups for these nodes.
	TrustsBackups bool `cbor:"2,keyasint,omitempty"`
	// UnreadStores has the values of Backup.Target whose backups may differ from those in the state.
	UnreadStores []string `cbor:"3,keyasint,omitempty"`
	// Since is the time of the state that the cluster continues from, or of the oldest backup that was open in it.
	Since time.Time `cbor:"4,keyasint,omitzero"`
}

// LostNodeLifetime is how long a lost node may come back with its volumes. Then it is removed from the cluster.
const LostNodeLifetime = 7 * 24 * time.Hour

// RestoreNodeRequest declares a node lost, so that its instances continue from their backups.
type RestoreNodeRequest struct {
	TrustBackups bool `json:"trust_backups,omitempty" doc:"let servers mount existing backups of this worker's volumes"`
}
