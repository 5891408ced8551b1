package model

import (
	"strings"
	"time"

	"berth/internal/secretscan"
	"berth/model/oci"
	"berth/model/setupcache"
)

// NodeImage is a container image that is stored on a node.
type NodeImage struct {
	Reference string `json:"reference" cbor:"1,keyasint" max:"image"`
	Digest    string `json:"digest" cbor:"2,keyasint" max:"name"`
	Size      int64  `json:"size_bytes" cbor:"3,keyasint"`
	Pulled    bool   `json:"pulled,omitempty" cbor:"4,keyasint,omitempty" doc:"whether the image was pulled from a registry rather than imported"`
}

// ImageOnNode is an image together with the node that stores it.
type ImageOnNode struct {
	Node     string `json:"node" doc:"node ID; empty if the image exists only as a backup (restored when a run needs it)"`
	NodeName string `json:"node_name"`
	// Everybody may use an image without a workspace.
	Workspace string `json:"workspace,omitempty" doc:"ID of the workspace the image is restricted to"`
	Owner     string `json:"owner,omitempty" doc:"user whose instances the image is restricted to"`
	NodeImage
}

// CanBeCopied reports whether other nodes may copy the image for a run. owner is the owner of the run; reference and
// digest name the run's image. An image that a workspace member has imported is copied only if owner may use the
// import. An image from a registry is copied only if the run names the same repository. Otherwise a user could get any
// image with a known digest, by running a registry that answers with this digest.
func (i *NodeImage) CanBeCopied(owner oci.Scope, reference, digest string) bool {
	if i.Digest != digest {
		return false
	}
	if oci.WorkspaceOf(i.Reference) != "" {
		return owner.MayUse(i.Reference)
	}
	return !i.Pulled || isSameRepository(i.Reference, reference)
}

func isSameRepository(a, b string) bool {
	parsed, err := oci.ParseReference(a)
	other, otherErr := oci.ParseReference(b)
	return err == nil && otherErr == nil && parsed.Repository() == other.Repository()
}

// CanShareImage reports whether runs of these specs get the same image from the same repository.
func (s *RunSpec) CanShareImage(other *RunSpec) bool {
	return s.ImageDigest != "" && s.ImageDigest == other.ImageDigest && isSameRepository(s.Image, other.Image)
}

// ImageName maps an image name to the digest of the image that was imported last under this name. The mapping applies
// to the cluster, to one workspace or to one user. Reports of nodes never change the mapping.
type ImageName struct {
	Reference   string      `cbor:"1,keyasint"` // complete, such as docker.io/library/demo:latest, with the scope (oci.Scope.StoredName)
	Digest      string      `cbor:"2,keyasint"`
	User        string      `cbor:"3,keyasint"` // who has imported the image
	UpdatedAt   time.Time   `cbor:"4,keyasint"`
	ModifyIndex uint64      `cbor:"5,keyasint"`
	Workspace   string      `cbor:"6,keyasint,omitempty"` // empty: the name is valid in the whole cluster
	Owner       string      `cbor:"7,keyasint,omitempty"` // the name is valid only for this user; empty: for the whole workspace
	Blobs       []ImageBlob `cbor:"9,keyasint,omitempty"`
	Setup       *SetupImage `cbor:"940,keyasint,omitempty"`  // nil: not the result of a setup
	ExpiresAt   time.Time   `cbor:"941,keyasint,omitzero"`   // zero without Setup
	SavedBy     string      `cbor:"1012,keyasint,omitempty"` // ID of the instance whose run token saved it; the name is valid only there
	// SavedInScope is the ChildScope of the task, rank or instance that saved it. Only that one can replace the image.
	SavedInScope string `cbor:"1013,keyasint,omitempty"`
}

// SetupImage says when the image of a berth.yaml setup can be reused.
type SetupImage struct {
	Key         string                 `cbor:"1,keyasint"` // checksum of the setup's settings
	Observation setupcache.Observation `cbor:"2,keyasint"`
}

const outOfImageSpace = "not enough disk space on node "

// NewImageSpaceError reports that a new image exceeds a node's free space or a quota.
func NewImageSpaceError(node, image, reason string) error {
	return Errorf(CodeConflict, outOfImageSpace+"%s for image %s: %s", node, image, reason)
}

// IsOutOfImageSpace reports whether err came from NewImageSpaceError, possibly on another node.
func IsOutOfImageSpace(err error) bool {
	return err != nil && strings.Contains(err.Error(), outOfImageSpace)
}

// ImageBlob is an index, a manifest, a configuration or a layer of an image.
type ImageBlob struct {
	Digest string `cbor:"1,keyasint"`
	Bytes  int64  `cbor:"2,keyasint"`
}

func (n *ImageName) Ownership() Ownership { return Ownership{n.Workspace, n.Owner, "the image"} }

// PinnedImage describes the image that all runs of an instance use until its owner updates it.
type PinnedImage struct {
	Digest      string `json:"digest"`
	IsOutdated  bool   `json:"is_outdated,omitempty" doc:"whether the image name now points to a different image"`
	IsWithdrawn bool   `json:"is_withdrawn,omitempty" doc:"whether the image was withdrawn; if so, the instance can't start until its image is updated"`
	Notice      string `json:"notice,omitempty" doc:"human-readable reason to update"`
	Command     string `json:"command,omitempty" doc:"command to update the image; omitted if no update is needed"`
}

// UpdateCommand returns the command that moves an instance, or its array or gang, to the current image of its name.
func (i *Instance) UpdateCommand() string {
	if i.Array != "" {
		array, _, _ := SplitTaskRef(i.Name)
		return "berth start " + array + " --pull"
	}
	if i.Status == StatusRunning && i.Desired == DesiredRunning && i.JobArray == nil {
		return "berth restart " + i.JobName() + " --pull"
	}
	return "berth start " + i.JobName() + " --pull"
}

// WithdrawnImage is an image that no new run may use.
type WithdrawnImage struct {
	Digest    string    `json:"digest" cbor:"1,keyasint"`
	Message   string    `json:"message" cbor:"2,keyasint" doc:"why the image was withdrawn"`
	User      string    `json:"user" cbor:"3,keyasint" doc:"cluster admin who withdrew the image"`
	CreatedAt time.Time `json:"created_at" cbor:"4,keyasint"`
	// The API fills this field in answers:
	InUseBy []string `json:"in_use_by,omitempty" cbor:"-" doc:"instances still running the image, as WORKSPACE/OWNER/NAME"`
}

// WithdrawImageRequest withdraws an image.
type WithdrawImageRequest struct {
	Message string `json:"message" required:"true" maxLength:"255" doc:"reason, shown to the image's users"`
}

// ImagePass permits a node to copy an image from other nodes although no run on the node needs the image. A server
// encrypts the pass, and the node shows the pass in each BlobRequest.
type ImagePass struct {
	Node      string    `json:"node"`
	Image     string    `json:"image"` // reference
	Digest    string    `json:"digest"`
	Owner     oci.Scope `json:"owner"`            // images that were imported for this user may be copied
	Before    []string  `json:"before,omitempty"` // nodes that get the image at the same time, and that this node may wait for
	ExpiresAt time.Time `json:"expires_at"`
}

// BlobRequest asks for a part of a blob of an image that a run of the node needs, or that Pass names.
type BlobRequest struct {
	Run    string        `json:"run,omitempty"`
	Pass   *SealedSecret `json:"pass,omitempty"`
	Digest string        `json:"digest"`
	Offset int64         `json:"offset"`
	// Source selects which of the nodes with the blob is asked, from 1 to oci.MaxBlobSources; 0: any node. Source is set
	// only if the image isn't available from a registry.
	Source int `json:"source,omitempty"`
}

// SaveImageRequest saves the changes that an instance has made to the files of its image, as an image of the caller.
type SaveImageRequest struct {
	Reference string `json:"reference,omitempty" doc:"name for the new image, e.g. env:1; replaces the caller's existing image with this name. Omit it only for a successful setup job, to cache its result"`
}

// PublishImageRequest lets all members of a workspace use an image of the caller.
type PublishImageRequest struct {
	Reference    string `json:"reference" required:"true" doc:"name of an image the caller saved or imported"`
	AllowSecrets bool   `json:"allow_secrets,omitempty" doc:"skip scanning for the owner's secrets"`
}

// SaveOrder tells a node to save the root file system of a container as an image.
type SaveOrder struct {
	Container string            `json:"container"`     // id of a run, or a result of NodeService.OpenDisk
	Owner     oci.Scope         `json:"owner"`         // of the instance
	Base      ImageSource       `json:"-"`             // the image of the container, with its digest
	Name      string            `json:"name"`          // of the new image, with its scope
	Needed    []string          `json:"needed"`        // as for NodeService.ImportImage
	Search    secretscan.Search `json:"search"`        // the image records the findings
	Env       []string          `json:"env,omitempty"` // NAME=VALUE; overrides the variables of Base
}

// SavedImage is the result of a SaveOrder.
type SavedImage struct {
	Image    NodeImage            `json:"image"`
	Logins   []string             `json:"logins"`   // files and directories with logins that were left out
	Packages []string             `json:"packages"` // directories with installed packages, relative to the data directory
	Secrets  []secretscan.Finding `json:"secrets"`
}

// PullEvent is one line that a node sends while it pulls an image. All lines but the last have
// Progress; the last line has Image or Error.
type PullEvent struct {
	Progress *oci.PullProgress `json:"progress,omitempty"`
	Image    *NodeImage        `json:"image,omitempty"`
	Error    *Error            `json:"error,omitempty"`
}

// PullImageRequest asks for an image on several nodes.
type PullImageRequest struct {
	Reference string   `json:"reference" required:"true" doc:"image reference, e.g. docker.io/library/busybox:1.36, or the name of an imported image"`
	Nodes     []string `json:"nodes,omitempty" maxItems:"1000" doc:"node IDs or names (default: all nodes that accept runs)"`
}

// NodePullEvent is one line of the answer to a PullImageRequest. The last line of each node has Image or Error.
type NodePullEvent struct {
	Node string `json:"node" doc:"node name"`
	PullEvent
}

// ReasonPulling is the reason of an instance whose image is being pulled. The message begins
// with the progress if that is known, such as "43 % of".
const ReasonPulling = "pulling_image"
