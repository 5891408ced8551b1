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

// NodeService is the interface of a node's agent for the servers. Calls and streams use the
// connection that the node has opened, so nodes without an open port are served as well. All
// errors are of type *Error.
type NodeService interface {
	// ImportImage stores the images of an OCI archive on the node. needed has the digests of images that instances need.
	ImportImage(ctx context.Context, archive io.Reader, name string, needed ...string) ([]NodeImage, error)
	// SaveImage stores the root file system of a container as an image.
	SaveImage(ctx context.Context, order SaveOrder) (SavedImage, error)
	// PublishImage gives the image of a member a second name, which has the scope of the workspace or of another
	// member. needed is as for ImportImage.
	PublishImage(ctx context.Context, reference, name string, needed ...string) (NodeImage, error)
	// FindSecrets searches an image or a disk for the values of secrets.
	FindSecrets(ctx context.Context, order SecretSearch) ([]secretscan.Finding, error)
	// PullImage pulls an image from its registry. progress may be nil.
	PullImage(ctx context.Context, source ImageSource, progress func(oci.PullProgress)) (NodeImage, error)
	// ResolveImage asks the registry for the current digest of an image reference.
	ResolveImage(ctx context.Context, source ImageSource) (digest string, err error)
	// RemoveImage deletes an image reference from the node. If the image's digest is in needed, the image stays under
	// its oci.ReplacedName.
	RemoveImage(ctx context.Context, reference string, needed ...string) error
	// ReadBlob returns a part of a blob of an image on the node, from an offset on. The error is CodeNotFound
	// if the node doesn't have the blob.
	ReadBlob(ctx context.Context, blob oci.Blob, offset int64) (oci.BlobPart, error)
	// Pulling returns the progress of the image pull for a run. The result is false if no pull
	// is in progress.
	Pulling(run string) (oci.PullProgress, bool)

	// StoreUpload stores the archive of a user's upload on the node. uploader comes from UploaderID.
	StoreUpload(ctx context.Context, uploader string, archive io.Reader) (Upload, error)
	// ListUploadChunks returns the chunks that the uploader's next upload of a directory can refer to (package chunked).
	ListUploadChunks(ctx context.Context, uploader, name string) ([]string, error)
	// ReadUpload returns at most MaxUploadChunk bytes of an archive from an offset on, and nothing at the
	// end of the archive.
	ReadUpload(ctx context.Context, id string, offset int64) ([]byte, error)

	// Exec runs a process in the container of a run and returns its exit code. The process is
	// killed when ctx ends.
	Exec(ctx context.Context, run string, spec process.ExecSpec, streams process.ExecStreams) (code int, err error)
	// Logs writes the log of a run to w. With spec.Follow, Logs returns when the run has ended
	// or ctx ends.
	Logs(ctx context.Context, run string, spec LogSpec, w io.Writer) error
	// Dial connects to a port on the loopback interface of the container of a run.
	Dial(ctx context.Context, run string, port int, use PortUse) (Stream, error)
	// OpenDisk gives access to the disk of a run that has ended, and returns an id with which CopyFrom,
	// ListFiles and CopyTo use the disk instead of a running container. The id is valid for some seconds after
	// each request, and until a run needs the disk.
	OpenDisk(ctx context.Context, disk StoredDisk) (id string, err error)
	// CopyFrom writes a file or directory of a run's container to w as a tar archive. The names
	// in the archive begin with the last element of path. An empty path means the directory $BERTH_RESULTS.
	CopyFrom(ctx context.Context, run, path string, w io.Writer) error
	// ListFiles describes a file or directory of a run's container, and the files in the directory.
	ListFiles(ctx context.Context, run, path string) (*listing.Listing, error)
	// CopyTo unpacks a tar archive into an existing directory of a run's container, as the user
	// of the container. No entry is written outside of dir.
	CopyTo(ctx context.Context, run, dir string, r io.Reader) error
	// RunMetrics returns the summaries of the results of runs, which may have ended. Runs without results are left out.
	RunMetrics(ctx context.Context, request jobmetrics.Request) ([]jobmetrics.Summary, error)

	// Disks returns the calls that move and back up the volumes of the node.
	Disks() DiskService
	// BackupStore returns the directory in which the node keeps backups of the volumes of other nodes.
	BackupStore() ObjectStore

	// CheckGPUHealth tests the free GPUs of the node.
	CheckGPUHealth(ctx context.Context, request HealthCheckRequest) ([]DeviceHealthCheck, error)
	// Warnings returns the problems that only the node knows, from its memory.
	Warnings(ctx context.Context) ([]StatusWarning, error)
	// Samples returns the current measurements of the node's GPUs.
	Samples(ctx context.Context) ([]gpu.Sample, error)
	// RunSamples returns the current measurements of all running containers. RunSample.Instance stays empty.
	RunSamples(ctx context.Context) ([]RunSample, error)
	// MetricsHistory returns the measurements of a run with its GPUs, or of one GPU, in the last hour.
	MetricsHistory(ctx context.Context, id string) (MetricsHistory, error)
}

// PortUse says how a connection to a container counts toward its idle timeout.
type PortUse string

const (
	PortStream PortUse = ""     // counts while it carries traffic
	PortPoll   PortUse = "poll" // never counts
	// PortRequest is one request to a service. It counts, and delays sleep, for as long as it's open. A run that's
	// stopping refuses it.
	PortRequest PortUse = "request"
	// PortEvents is a subscription to a service's events. It's a PortRequest at first, then counts when an event arrives.
	PortEvents PortUse = "events"
	// PortWebSocket is a PortStream to a service, where even a small message counts.
	PortWebSocket PortUse = "websocket"
)

// IsRequest reports whether such a connection wakes a service.
func (u PortUse) IsRequest() bool { return u == PortRequest || u == PortEvents }

// Stream is a bidirectional connection that can be closed for writing only.
type Stream interface {
	io.ReadWriteCloser
	CloseWrite() error
}

// StoredDisk describes the volume of a run that has ended, for OpenDisk.
type StoredDisk struct {
	Volume      string `json:"volume"`
	SizeMiB     int64  `json:"size_mib"`
	Workspace   string `json:"workspace"`
	Owner       string `json:"owner"`
	LimitOwner  string `json:"limit_owner"`      // whose limits apply: the workspace, or all workspaces of its creator
	Reader      string `json:"reader,omitempty"` // who reads the results of another user; counts for the limits instead of Owner
	Instance    string `json:"instance"`
	Name        string `json:"name"`                   // name of the instance, for messages
	ImageDigest string `json:"image_digest,omitempty"` // of the last run; a node without the image shows only the disk's own files
	VolumePath  string `json:"volume_path"`
	Run         string `json:"run"` // id of the last run that has used the disk; empty: unknown
}

// SecretSearch tells a node to search either an image or a disk.
type SecretSearch struct {
	Image  string            `json:"image,omitempty"` // stored name
	Digest string            `json:"digest,omitempty"`
	Disk   string            `json:"disk,omitempty"` // a result of OpenDisk; the findings have the paths on the volume
	Search secretscan.Search `json:"search"`
}

// ImageSource describes an image in a registry.
type ImageSource struct {
	Reference string         `json:"reference"`
	Digest    string         `json:"digest,omitempty"`    // if set, only an image with this digest is accepted
	Login     *RegistryLogin `json:"-"`                   // nil means anonymous
	Workspace string         `json:"workspace,omitempty"` // id; if set, the pull counts for the limits of User in this workspace
	User      string         `json:"user,omitempty"`
	Scope     oci.Scope      `json:"scope,omitzero"` // for whom the image was imported
	Pass      *SealedSecret  `json:"pass,omitempty"` // permission to copy from other nodes; nil: only the registry
	// StaysUntilUsed protects the image from the removal of unused images for some days, or until a run has used
	// the image.
	StaysUntilUsed bool `json:"stays_until_used,omitempty"`
}

// LogTimeLayout is the format of the time before a line of a log, in UTC.
const LogTimeLayout = "2006-01-02T15:04:05.000Z "

// LogSpec selects a part of a log.
type LogSpec struct {
	Follow     bool      `json:"follow,omitempty"`
	Tail       int       `json:"tail"`                 // number of lines from the end; negative means all lines
	Since      time.Time `json:"since,omitzero"`       // without the lines that were written earlier
	Timestamps bool      `json:"timestamps,omitempty"` // each line begins with its time in UTC and a blank
	// With LineNumbers, each line begins with its number in the stored log, from 1, and a blank. The time follows.
	LineNumbers bool `json:"line_numbers,omitempty"`
}
