package model

import "time"

// Output is something that a job has left on a node, and that must outlive the node.
type Output struct {
	Kind OutputKind `json:"kind" cbor:"1,keyasint"`
	Of   string     `json:"of" cbor:"2,keyasint"` // id of the run for a log, and of the volume for results
}

// OutputKind is the content of an Output.
type OutputKind string

const (
	OutputLog     OutputKind = "log"     // of an ended run, with the summary of its metrics
	OutputResults OutputKind = "results" // the directory $BERTH_RESULTS of a volume
)

// OutputBackup is the backup of an Output, in the same stores as the backups of volumes.
type OutputBackup struct {
	ID        string      `cbor:"1,keyasint"`
	Output    Output      `cbor:"2,keyasint"`
	Number    uint64      `cbor:"3,keyasint"` // orders the backups of an output
	Phase     BackupPhase `cbor:"4,keyasint"`
	CreatedAt time.Time   `cbor:"5,keyasint"`           // when the output was read from its node
	Target    string      `cbor:"6,keyasint,omitempty"` // as in Backup
	// From is the id of the backup in another store that an open backup is made from; empty: the node of the output is read.
	From        string       `cbor:"7,keyasint,omitempty"`
	Stored      StoredOutput `cbor:"8,keyasint,omitzero"`
	IsOutdated  bool         `cbor:"9,keyasint,omitempty"`  // a run or a user may have changed the results since
	IsWithdrawn bool         `cbor:"12,keyasint,omitempty"` // as in Backup
	Owner       string       `cbor:"13,keyasint,omitempty"` // whose part of the backup node's room the backup uses
	IsDamaged   bool         `cbor:"10,keyasint,omitempty"`
	// Failure is set in the phase BackupFailed. The next open backup inherits it.
	Failure *TransferFailure `cbor:"11,keyasint,omitempty"`
}

// StoredOutput describes the data of a complete OutputBackup.
type StoredOutput struct {
	Folder     string `cbor:"1,keyasint,omitempty"` // in the store; empty: the node had nothing to back up
	MiB        int64  `cbor:"2,keyasint,omitempty"` // rounded down, so a small output always finds room
	HasMetrics bool   `cbor:"3,keyasint,omitempty"`
}

// HasData reports whether the backup is complete and not empty.
func (c *OutputBackup) HasData() bool { return c.Phase == BackupComplete && c.Stored.Folder != "" }
