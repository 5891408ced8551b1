package model

import (
	"context"
	"io"
	"time"
)

// Move is the transfer of a volume to a node, either from another node or from a backup. Nodes store each volume as a
// single file, and a move creates a new file on the destination node.
type Move struct {
	// File is the ID of the new file. It also identifies the move, and becomes the volume's FileID when the move is
	// complete.
	File    string    `json:"-" cbor:"1,keyasint"`
	Node    string    `json:"node" cbor:"2,keyasint" doc:"destination node ID"`
	Backup  string    `json:"backup,omitempty" cbor:"3,keyasint,omitempty" doc:"ID of the backup being restored; omitted for a move"`
	Run     string    `json:"run,omitempty" cbor:"4,keyasint,omitempty" doc:"ID of the run waiting for the volume on the destination node"`
	DataMiB int64     `json:"data_mib" cbor:"5,keyasint" doc:"expected amount of data"`
	Since   time.Time `json:"since" cbor:"6,keyasint"`
	// ReceivedMiB isn't stored. The API fills it in for responses.
	ReceivedMiB int64 `json:"received_mib" cbor:"-" doc:"data received so far"`
}

// Percent returns how much of the data has arrived, from 0 to 100.
func (m *Move) Percent() int {
	received := min(max(m.ReceivedMiB, 0), m.DataMiB)
	total := max(m.DataMiB, 1) // avoid dividing by zero
	return int(100 * received / total)
}

// MoveVolumeRequest moves a volume that isn't in use.
type MoveVolumeRequest struct {
	Node string `json:"node,omitempty" doc:"destination node ID or name (default: the eligible node with the most free storage). Specify the volume's current node to cancel a move"`
}

// TransferFailure describes the latest failure of a move, restore or backup. It's cleared by the next success.
type TransferFailure struct {
	Message string    `json:"message" cbor:"1,keyasint" text:"prose"`
	At      time.Time `json:"at" cbor:"2,keyasint"`
	Count   int       `json:"count" cbor:"3,keyasint" doc:"consecutive failures"`
	Target  string    `json:"-" cbor:"4,keyasint,omitempty"` // for a move, the ID of the destination node
}

// Next returns a new TransferFailure that counts one more consecutive failure than f. f is nil for the first failure.
func (f *TransferFailure) Next(message string, at time.Time) *TransferFailure {
	next := &TransferFailure{Message: truncateText(message, MaxReportText), At: at, Count: 1}
	if f != nil {
		next.Count += f.Count
	}
	return next
}

// RetryAt returns when the cluster can retry automatically. The delay starts at 10 minutes and doubles with each
// further failure, up to about 11 hours. It returns the zero time if f is nil.
func (f *TransferFailure) RetryAt() time.Time {
	if f == nil {
		return time.Time{}
	}

	// Count starts at 1, so even the first delay is doubled.
	const maxDoublings = 7
	delay := (5 * time.Minute) << min(f.Count, maxDoublings)
	return f.At.Add(delay)
}

// Values of Run.Reason that relate to moving and restoring volumes.
const (
	ReasonVolumeIncoming = "volume_incoming"    // the run has been placed and is waiting for its volume
	ReasonMoveFailed     = "volume_move_failed" // the move failed, and the run goes back in the queue
	ReasonRestoreFailed  = "volume_restore_failed"
	ReasonAbandoned      = "abandoned" // the owner gave up waiting for the run's unreachable node
)

// ReceiveInstruction authorizes a node to receive the file for a Move. The node deletes any incomplete file that has no
// ReceiveInstruction.
type ReceiveInstruction struct {
	File  string      `json:"file"`  // Move.File
	Label VolumeLabel `json:"label"` // Label.SizeMiB limits the size of the file
}

// SendInstruction authorizes a server to read a volume from its node.
type SendInstruction struct {
	ID   string `json:"id"`   // Move.File or Backup.ID
	File string `json:"file"` // the volume's current FileID
	// IsMove forbids any change to the volume while the SendInstruction exists, because the change would be lost.
	IsMove bool `json:"is_move,omitempty"`
}

// DiskService is the part of a node's API that servers use to move and back up volumes. Volumes are split into chunks,
// so that only the chunks that the destination lacks have to be sent. Package internal/chunks defines the formats of
// the chunk lists and streams.
//
// Each call must be authorized by a SendInstruction or ReceiveInstruction. A call fails with CodeUnavailable if its
// instruction hasn't reached the node yet, or if it might succeed later for some other reason. All other errors are
// permanent. A call is canceled when its instruction is withdrawn, or when a newer call uses the same instruction.
type DiskService interface {
	// SendDisk reads the encoded list of the chunks that the destination already has from base. It then writes the
	// differences between that list and the volume's current contents to stream. id is the SendInstruction's ID.
	SendDisk(ctx context.Context, id string, base io.Reader, stream io.Writer) error
	// ListReceived writes the encoded list of the chunks that have arrived so far. file is the ReceiveInstruction's
	// File. The list is empty if the file doesn't exist.
	ListReceived(ctx context.Context, file string, list io.Writer) error
	// ReceiveDisk applies a stream to the incomplete file. If it succeeds, the file has been verified, made durable
	// and turned into a volume.
	ReceiveDisk(ctx context.Context, file string, stream io.Reader) error
	// ReceiveStatus returns the progress of a ReceiveInstruction.
	ReceiveStatus(ctx context.Context, file string) (ReceiveStatus, error)
}

// ReceiveStatus is the progress of a ReceiveInstruction.
type ReceiveStatus struct {
	MiB        int64 `json:"mib"` // data received so far
	IsComplete bool  `json:"is_complete,omitempty"`
}

// ObjectStore stores the encrypted pieces of backups, either in a directory on a node or in a bucket. Names consist of
// letters, digits, '-' and '/'. Errors with CodeUnavailable may be temporary, and all others are permanent.
type ObjectStore interface {
	// Put stores an object of at most MaxObjectBytes. The object is durable after the next Sync.
	Put(ctx context.Context, name string, data []byte) error
	// Get fails with CodeNotFound if the object doesn't exist.
	Get(ctx context.Context, name string) ([]byte, error)
	// List visits the objects under a directory in no particular order, passing their full names.
	List(ctx context.Context, dir string, visit func(name string, bytes int64) error) error
	// Delete ignores missing objects.
	Delete(ctx context.Context, names ...string) error
	// Sync makes the objects from earlier calls to Put durable.
	Sync(ctx context.Context) error
}

// MaxObjectBytes is the maximum size of an object in an ObjectStore.
const MaxObjectBytes = 2 << 20
