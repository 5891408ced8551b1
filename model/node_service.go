package model

import (
	"context"
	"io"
	"time"

	"berth/gpu"
	"berth/internal/secretscan"
	"berth/model/jobmetrics"
	"berth/model/listing"
	"berth/model/oci"
	"berth/model/process"
)

// NodeService is the API that a node's agent offers to the servers. Calls and streams travel over the connection that
// the node opened, so it also works for nodes that have no open ports. All errors are of type *Error.
type NodeService interface {
	// ImportImage stores the images in an OCI archive on the node. needed lists the digests of the images that
	// instances still need.
	ImportImage(ctx context.Context, archive io.Reader, name string, needed ...string) ([]NodeImage, error)
	// SaveImage saves a container's root filesystem as an image.
	SaveImage(ctx context.Context, instruction SaveInstruction) (SavedImage, error)
	// SpaceForSave returns the space that SaveImage would have. If there is none, the error satisfies IsOutOfImageSpace.
	SpaceForSave(ctx context.Context, request oci.SpaceRequest) (oci.Space, error)
	// PublishImage shares a member's image by giving it a second name, scoped to the workspace or to another member.
	// needed is as in ImportImage.
	PublishImage(ctx context.Context, reference, name string, needed ...string) (NodeImage, error)
	// FindSecrets searches an image or a disk for secret values.
	FindSecrets(ctx context.Context, search SecretSearch) ([]secretscan.Finding, error)
	// PullImage pulls an image from its registry. progress may be nil.
	PullImage(ctx context.Context, source ImageSource, progress func(oci.PullProgress)) (NodeImage, error)
	// ResolveImage asks the registry for the current digest of an image reference.
	ResolveImage(ctx context.Context, source ImageSource) (digest string, err error)
	// RemoveImage deletes an image reference from the node. If the image's digest is in needed, the image is kept
	// under its oci.ReplacedName.
	RemoveImage(ctx context.Context, reference string, needed ...string) error
	// ReadBlob returns part of an image blob, starting at offset. It fails with CodeNotFound if the node doesn't have
	// the blob.
	ReadBlob(ctx context.Context, blob oci.Blob, offset int64) (oci.BlobPart, error)
	// Pulling returns the progress of a run's image pull, or false if no pull is in progress. run can also be the
	// SaveInstruction.Name of an image that's being saved. DoneBytes is then the number of bytes saved so far.
	Pulling(run string) (oci.PullProgress, bool)

	// StoreUpload stores the archive of a user's upload on the node. uploader comes from UploaderID.
	StoreUpload(ctx context.Context, uploader string, archive io.Reader) (Upload, error)
	// ListUploadChunks returns the chunks that the uploader's next upload of a directory can reuse. Package chunked
	// defines the format.
	ListUploadChunks(ctx context.Context, uploader, name string) ([]string, error)
	// ReadUpload returns up to MaxUploadChunk bytes of an archive, starting at offset. At the end of the archive, it
	// returns no bytes.
	ReadUpload(ctx context.Context, id string, offset int64) ([]byte, error)

	// Exec runs a process in a run's container and returns its exit code. The process is killed when ctx is done.
	Exec(ctx context.Context, run string, spec process.ExecSpec, streams process.ExecStreams) (code int, err error)
	// Logs writes a run's log to w. If spec.Follow is set, it keeps writing until the run finishes or ctx is done.
	Logs(ctx context.Context, run string, spec LogSpec, w io.Writer) error
	// Dial connects to a port on the loopback interface of a run's container.
	Dial(ctx context.Context, run string, port int, use PortUse) (Stream, error)
	// OpenDisk opens the disk of a finished run. It returns an ID that can be passed to CopyFrom, ListFiles and
	// CopyTo in place of a run ID. The ID expires some seconds after its last use, or when a run needs the disk.
	OpenDisk(ctx context.Context, disk StoredDisk) (id string, err error)
	// CopyFrom writes a file or directory in a run's container to w as a tar archive. The names in the archive start
	// with the last element of path. path can also be AllResults or DeclaredResults.
	CopyFrom(ctx context.Context, run, path string, w io.Writer) error
	// CopyResultsForBackup is like CopyFrom for AllResults on an opened disk, but includes at most maxCollectedBytes of
	// the files that berth collected by itself. The archive's header names the rest (see archive.Mark).
	CopyResultsForBackup(ctx context.Context, disk string, maxCollectedBytes int64, w io.Writer) error
	// MeasureResults adds up the files that CopyFrom would write for path, which is AllResults or DeclaredResults.
	MeasureResults(ctx context.Context, run, path string) (ResultsSize, error)
	// ListFiles describes a file in a run's container, or a directory and its entries.
	ListFiles(ctx context.Context, run, path string) (*listing.Listing, error)
	// CopyTo unpacks a tar archive into an existing directory in a run's container, as the container's user. It never
	// writes outside dir. If it replaces files that were written in the container, it keeps backups, and notice says so.
	CopyTo(ctx context.Context, run, dir string, r io.Reader) (notice string, err error)
	// RunMetrics summarizes the results of active or finished runs. Runs without results are omitted.
	RunMetrics(ctx context.Context, request jobmetrics.Request) ([]jobmetrics.Summary, error)

	// DiskFiles measures what's on the disk that holds the node's volumes.
	DiskFiles(ctx context.Context) (DiskFiles, error)
	// Disks returns the API for moving and backing up the node's volumes.
	Disks() DiskService
	// BackupStore returns the store where the node keeps backups of other nodes' volumes.
	BackupStore() ObjectStore

	// CheckGPUHealth tests the node's free GPUs.
	CheckGPUHealth(ctx context.Context, request HealthCheckRequest) ([]DeviceHealthCheck, error)
	// Warnings returns the problems that the node tracks only in memory, so the cluster doesn't know about them.
	Warnings(ctx context.Context) ([]StatusWarning, error)
	// Samples returns the current measurements of the node's GPUs.
	Samples(ctx context.Context) ([]gpu.Sample, error)
	// RunSamples returns the current measurements of all running containers. It leaves RunSample.Instance empty.
	RunSamples(ctx context.Context) ([]RunSample, error)
	// MetricsHistory returns the last hour of measurements for a run and its GPUs, or for a single GPU.
	MetricsHistory(ctx context.Context, id string) (MetricsHistory, error)
}

// PortUse says when a connection to a container counts as activity for the purposes of the idle timeout.
//
// Whatever the use, the node also looks at the response to a GET. If that's a stream, such as server-sent events, it
// counts as activity while it carries more than heartbeats.
type PortUse string

const (
	// PortStream counts as activity while it carries traffic.
	PortStream PortUse = ""
	// PortPoll carries requests that a program sends on its own. They don't count as activity.
	PortPoll PortUse = "poll"
	// PortRequest is a single request to a service. It counts as activity, and keeps the service awake, until its
	// response ends or turns out to be a stream. A run that's stopping refuses it.
	PortRequest PortUse = "request"
)

// IsRequest reports whether this kind of connection wakes a sleeping service.
func (u PortUse) IsRequest() bool { return u == PortRequest }

// Stream is a bidirectional connection whose write side can be closed on its own.
type Stream interface {
	io.ReadWriteCloser
	CloseWrite() error
}

// These paths ask NodeService.CopyFrom for a job's results. For a running job, that includes the files that would
// become results if it ended now. The archive may start with a header that says which files are private, so it must be
// passed through archive.CopyResults.
const (
	AllResults = ""
	// DeclaredResults allows the node to skip the files that berth collected by itself.
	DeclaredResults = "declared results"
)

// MeansResults reports whether a path is AllResults or DeclaredResults.
func MeansResults(path string) bool { return path == AllResults || path == DeclaredResults }

// StoredDisk identifies the volume of a finished run for OpenDisk.
type StoredDisk struct {
	Volume    string `json:"volume"`
	SizeMiB   int64  `json:"size_mib"`
	Workspace string `json:"workspace"`
	Owner     string `json:"owner"`
	// LimitOwner names the group whose limits apply: either the workspace, or all workspaces with the same creator.
	LimitOwner string `json:"limit_owner"`
	// Reader is set when a user reads someone else's results. The access then counts toward Reader's limits instead
	// of Owner's.
	Reader   string `json:"reader,omitempty"`
	Instance string `json:"instance"`
	Name     string `json:"name"` // instance name, for messages
	// ImageDigest identifies the last run's image. If the node doesn't have it, only the disk's own files are shown.
	ImageDigest string `json:"image_digest,omitempty"`
	VolumePath  string `json:"volume_path"`
	// Run is the ID of the last run that used the disk, or empty if it's unknown.
	Run string `json:"run"`
}

// SecretSearch tells a node to search either an image or a disk for secrets.
type SecretSearch struct {
	Image  string `json:"image,omitempty"` // the name under which the node stores the image
	Digest string `json:"digest,omitempty"`
	// Disk is an ID returned by OpenDisk. Findings on a disk are reported by their path on the volume.
	Disk   string            `json:"disk,omitempty"`
	Search secretscan.Search `json:"search"`
}

// ImageSource describes an image in a registry.
type ImageSource struct {
	Reference string         `json:"reference"`
	Digest    string         `json:"digest,omitempty"` // if set, only an image with this digest is accepted
	Login     *RegistryLogin `json:"-"`                // nil for anonymous access
	// Workspace is a workspace ID. If it's set, the pull counts toward User's limits in that workspace.
	Workspace string    `json:"workspace,omitempty"`
	User      string    `json:"user,omitempty"`
	Scope     oci.Scope `json:"scope,omitzero"` // who the image was imported for
	// Pass lets the node copy the image from other nodes. If it's nil, only the registry is used.
	Pass *SealedSecret `json:"pass,omitempty"`
	// StaysUntilUsed exempts the image from garbage collection until a run has used it. The exemption expires after
	// several days.
	StaysUntilUsed bool `json:"stays_until_used,omitempty"`
}

// LogTimeLayout is the format of the UTC timestamp at the start of a log line.
const LogTimeLayout = "2006-01-02T15:04:05.000Z "

// LogSpec selects which lines of a log to return, and how to format them.
type LogSpec struct {
	Follow bool `json:"follow,omitempty"`
	// Tail is the number of lines to return from the end of the log. A negative value returns all lines.
	Tail int `json:"tail"`
	// Since skips the lines that were written before this time.
	Since time.Time `json:"since,omitzero"`
	// Timestamps prefixes each line with its time in UTC and a space.
	Timestamps bool `json:"timestamps,omitempty"`
	// LineNumbers prefixes each line with its 1-based number in the stored log and a space, ahead of any timestamp.
	LineNumbers bool `json:"line_numbers,omitempty"`
}
