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

// OutputCopy is the copy of an Output, in the same stores as the copies of volumes.
type OutputCopy struct {
	ID        string    `cbor:"1,keyasint"`
	Output    Output    `cbor:"2,keyasint"`
	Number    uint64    `cbor:"3,keyasint"` // orders the copies of an output
	Phase     CopyPhase `cbor:"4,keyasint"`
	CreatedAt time.Time `cbor:"5,keyasint"`           // when the output was read from its node
	Keeper    string    `cbor:"6,keyasint,omitempty"` // as in Copy
	// From is the id of the copy in another store that an open copy is made from; empty: the node of the output is read.
	From        string       `cbor:"7,keyasint,omitempty"`
	Stored      StoredOutput `cbor:"8,keyasint,omitzero"`
	IsOutdated  bool         `cbor:"9,keyasint,omitempty"`  // a run or a user may have changed the results since
	IsWithdrawn bool         `cbor:"12,keyasint,omitempty"` // as in Copy
	Owner       string       `cbor:"13,keyasint,omitempty"` // whose part of the keeper's room the copy uses
	IsDamaged   bool         `cbor:"10,keyasint,omitempty"`
	// Failure is set in the phase CopyFailed. The next open copy inherits it.
	Failure *TransferFailure `cbor:"11,keyasint,omitempty"`
}

// StoredOutput describes the data of a complete OutputCopy.
type StoredOutput struct {
	Folder     string `cbor:"1,keyasint,omitempty"` // in the store; empty: the node had nothing to copy
	MiB        int64  `cbor:"2,keyasint,omitempty"` // rounded down, so a small output always finds room
	HasMetrics bool   `cbor:"3,keyasint,omitempty"`
}

// HasData reports whether the copy is complete and not empty.
func (c *OutputCopy) HasData() bool { return c.Phase == CopyComplete && c.Stored.Folder != "" }
