package model

import (
	"context"
	"io"
	"time"
)

// Move is the transfer of a volume to a node: a move from another node, or the restore of a backup.
type Move struct {
	// File identifies the move, and is the volume's FileID afterwards.
	File    string    `json:"-" cbor:"1,keyasint"`
	Node    string    `json:"node" cbor:"2,keyasint" doc:"destination node ID"`
	Backup  string    `json:"backup,omitempty" cbor:"3,keyasint,omitempty" doc:"ID of the backup being restored; omitted for a move"`
	Run     string    `json:"run,omitempty" cbor:"4,keyasint,omitempty" doc:"ID of the run waiting for the volume on the destination node"`
	DataMiB int64     `json:"data_mib" cbor:"5,keyasint" doc:"expected amount of data"`
	Since   time.Time `json:"since" cbor:"6,keyasint"`
	// ReceivedMiB is filled in by the API.
	ReceivedMiB int64 `json:"received_mib" cbor:"-" doc:"data received so far"`
}

// Percent returns the part of the data that has arrived.
func (a *Move) Percent() int {
	return int(100 * min(max(a.ReceivedMiB, 0), a.DataMiB) / max(a.DataMiB, 1))
}

// MoveVolumeRequest moves a volume that no run uses.
type MoveVolumeRequest struct {
	Node string `json:"node,omitempty" doc:"destination node ID or name (default: the eligible node with the most free storage). Specify the volume's current node to cancel a move"`
}

// TransferFailure describes the latest failure of a move, a restore or a backup. A success removes it.
type TransferFailure struct {
	Message string    `json:"message" cbor:"1,keyasint"`
	At      time.Time `json:"at" cbor:"2,keyasint"`
	Count   int       `json:"count" cbor:"3,keyasint" doc:"consecutive failures"`
	Target  string    `json:"-" cbor:"4,keyasint,omitempty"` // of a move: id of the node
}

// Next returns the failure that follows f, which may be nil.
func (f *TransferFailure) Next(message string, at time.Time) *TransferFailure {
	next := &TransferFailure{Message: cutText(message, MaxReportText), At: at, Count: 1}
	if f != nil {
		next.Count += f.Count
	}
	return next
}

// RetryAt returns when the cluster may try again by itself: after 10 minutes, and after twice the time with each further
// failure, up to about 11 hours. For nil the result is the zero time.
func (f *TransferFailure) RetryAt() time.Time {
	if f == nil {
		return time.Time{}
	}
	return f.At.Add(5 * time.Minute << min(f.Count, 7))
}

// Reasons of runs.
const (
	ReasonVolumeIncoming = "volume_incoming"    // the placed run waits for its volume
	ReasonMoveFailed     = "volume_move_failed" // the run goes back into the queue
	ReasonRestoreFailed  = "volume_restore_failed"
	ReasonAbandoned      = "abandoned" // the owner doesn't wait for the unreachable node of the run any longer
)

// ReceiveOrder lets a node accept the file of a Move. The node deletes incomplete files without an order.
type ReceiveOrder struct {
	File  string      `json:"file"`
	Label VolumeLabel `json:"label"` // the file has at most Label.SizeMiB
}

// SendOrder lets a server read a volume.
type SendOrder struct {
	ID   string `json:"id"` // Move.File or Backup.ID
	File string `json:"file"`
	// IsMove forbids all changes of the volume while the order exists, because they would be lost.
	IsMove bool `json:"is_move,omitempty"`
}

// DiskService is the part of a node's agent with which servers move and back up volumes. Package internal/chunks has the
// formats of lists and streams. A call whose order hasn't reached the node, or that can work later, fails with
// CodeUnavailable; other errors are final. A call ends when its order ends, or when a newer call has the same order.
type DiskService interface {
	// SendDisk reads an encoded list from base, and then writes the stream that changes this list into the volume.
	SendDisk(ctx context.Context, order string, base io.Reader, stream io.Writer) error
	// ListReceived writes the encoded list of the incomplete file of a ReceiveOrder; an empty list if there is no file.
	ListReceived(ctx context.Context, file string, list io.Writer) error
	// ReceiveDisk applies a stream to the incomplete file. After a success the file is durable, checked, and a volume.
	ReceiveDisk(ctx context.Context, file string, stream io.Reader) error
	// ReceiveStatus returns the progress of a ReceiveOrder.
	ReceiveStatus(ctx context.Context, file string) (ReceiveStatus, error)
}

// ReceiveStatus is the progress of a ReceiveOrder.
type ReceiveStatus struct {
	MiB        int64 `json:"mib"`
	IsComplete bool  `json:"is_complete,omitempty"`
}

// ObjectStore stores the encrypted parts of backups: in a directory of a node, or in a bucket. Names consist of letters,
// digits, '-' and '/'. An error with CodeUnavailable may go away; other errors are final.
type ObjectStore interface {
	// Put stores an object of at most MaxObjectBytes. The object is durable after the next Sync.
	Put(ctx context.Context, name string, data []byte) error
	// Get fails with CodeNotFound if the object doesn't exist.
	Get(ctx context.Context, name string) ([]byte, error)
	// List visits the objects below a folder in any order, with their full names.
	List(ctx context.Context, folder string, visit func(name string, bytes int64) error) error
	// Delete ignores missing objects.
	Delete(ctx context.Context, names ...string) error
	Sync(ctx context.Context) error
}

// MaxObjectBytes limits an object of an ObjectStore.
const MaxObjectBytes = 2 << 20
