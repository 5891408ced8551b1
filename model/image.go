package model

import (
	"strings"
	"time"

	"berth/internal/cudaversion"
	"berth/internal/secretscan"
	"berth/model/oci"
	"berth/model/setupcache"
)

// Container images are either pulled from a registry or imported into the cluster by a user. Each node stores its own
// images and can copy missing ones from other nodes. An imported image has a scope (oci.Scope) that says who can use
// it: the whole cluster, one workspace, or one user in a workspace.

// NodeImage is a container image that is stored on a node.
type NodeImage struct {
	Reference string `json:"reference" cbor:"1,keyasint" max:"image"`
	Digest    string `json:"digest" cbor:"2,keyasint" max:"name"`
	Size      int64  `json:"size_bytes" cbor:"3,keyasint"`
	Pulled    bool   `json:"pulled,omitempty" cbor:"4,keyasint,omitempty" doc:"whether the image was pulled from a registry rather than imported"`

	// Requires is left out if it's longer than MaxName.
	Requires cudaversion.Requirement `json:"requires,omitempty" cbor:"5,keyasint,omitempty" max:"name" doc:"what the image needs from a GPU and its driver, shortened from its NVIDIA_REQUIRE_* variables"`
}

// ImageOnNode is an image together with the node that stores it.
type ImageOnNode struct {
	Node     string `json:"node" doc:"node ID; empty if the image exists only as a backup (restored when a run needs it)"`
	NodeName string `json:"node_name"`
	// Workspace is empty if everyone can use the image.
	Workspace string `json:"workspace,omitempty" doc:"ID of the workspace the image is restricted to"`
	Owner     string `json:"owner,omitempty" doc:"user whose instances the image is restricted to"`
	NodeImage
}

// CanBeCopied reports whether other nodes are allowed to copy the image for a run. owner is the run's owner, and
// reference and digest identify the run's image.
func (i *NodeImage) CanBeCopied(owner oci.Scope, reference, digest string) bool {
	if i.Digest != digest {
		return false
	}

	// An image that a workspace member imported is only copied for owners who are allowed to use it.
	if oci.WorkspaceOf(i.Reference) != "" {
		return owner.CanUse(i.Reference)
	}

	// A pulled image is only copied if the run names the same repository. Otherwise, a user could obtain any image
	// whose digest they know, by running a registry that responds with that digest.
	return !i.Pulled || isSameRepository(i.Reference, reference)
}

// isSameRepository reports whether a and b are valid image references in the same repository.
func isSameRepository(a, b string) bool {
	refA, err := oci.ParseReference(a)
	if err != nil {
		return false
	}
	refB, err := oci.ParseReference(b)
	if err != nil {
		return false
	}
	return refA.Repository() == refB.Repository()
}

// CanShareImage reports whether runs of these specs get the same image from the same repository.
func (s *RunSpec) CanShareImage(other *RunSpec) bool {
	return s.ImageDigest != "" && s.ImageDigest == other.ImageDigest && isSameRepository(s.Image, other.Image)
}

// ImageName maps a name to the digest of the image that was last imported under it. The mapping applies to the whole
// cluster, one workspace or one user. Node reports never change it.
type ImageName struct {
	// Reference is the full name, such as docker.io/library/demo:latest, with its scope added by oci.Scope.StoredName.
	Reference   string    `cbor:"1,keyasint"`
	Digest      string    `cbor:"2,keyasint"`
	User        string    `cbor:"3,keyasint"` // user who imported the image
	UpdatedAt   time.Time `cbor:"4,keyasint"`
	ModifyIndex uint64    `cbor:"5,keyasint"`

	// Workspace limits the name to one workspace. If it's empty, the name applies to the whole cluster.
	Workspace string `cbor:"6,keyasint,omitempty"`
	// Owner limits the name to one user. If it's empty, the name applies to the whole workspace.
	Owner string      `cbor:"7,keyasint,omitempty"`
	Blobs []ImageBlob `cbor:"9,keyasint,omitempty"`

	// Setup and ExpiresAt are set only if the image is the cached result of the setup commands in a berth.yaml.
	Setup     *SetupImage `cbor:"940,keyasint,omitempty"`
	ExpiresAt time.Time   `cbor:"941,keyasint,omitzero"`

	// SavedBy is the ID of the instance that saved the image from inside its own container, if any. Only that instance
	// can use the name.
	SavedBy string `cbor:"1012,keyasint,omitempty"`
	// SavedInScope is the Instance.ChildScope of the container that saved the image. It keeps the tasks or ranks of
	// one job from replacing each other's images.
	SavedInScope string `cbor:"1013,keyasint,omitempty"`
}

// SetupImage records what is needed to decide whether the cached result of a berth.yaml setup can be reused.
type SetupImage struct {
	// Key is a checksum of the setup's settings: its SetupBuild.Key or ScopedKey. It's empty if the setup failed.
	Key string `cbor:"1,keyasint"`
	// Observation says which of the project's files the setup used.
	Observation setupcache.Observation `cbor:"2,keyasint"`
	// Notice is what the user should know about the save, such as which files were left out.
	Notice string `cbor:"3,keyasint,omitempty"`
	// Step is set if later setups can start from this image instead of their base image. It's the checksum that such a
	// setup must have among its SetupBuild.Steps.
	Step string `cbor:"4,keyasint,omitempty"`
}

// outOfImageSpace is the message prefix that IsOutOfImageSpace looks for.
const outOfImageSpace = "not enough disk space on node "

// NewImageSpaceError returns the error for a new image that exceeds a node's free space or a quota.
func NewImageSpaceError(node, image, reason string) error {
	return Errorf(CodeConflict, outOfImageSpace+"%s for image %s: %s", node, image, reason)
}

// IsOutOfImageSpace reports whether err came from NewImageSpaceError, possibly on another node.
func IsOutOfImageSpace(err error) bool {
	return err != nil && strings.Contains(err.Error(), outOfImageSpace)
}

// ImageBlob is one piece of an image: an index, a manifest, a config or a layer.
type ImageBlob struct {
	Digest string `cbor:"1,keyasint"`
	Bytes  int64  `cbor:"2,keyasint"`
}

// Ownership implements Owned.
func (n *ImageName) Ownership() Ownership {
	return Ownership{n.Workspace, n.Owner, "the image"}
}

// PinnedImage describes the image that all runs of an instance use until its owner updates it.
type PinnedImage struct {
	Digest      string `json:"digest"`
	IsOutdated  bool   `json:"is_outdated,omitempty" doc:"whether the image name now points to a different image"`
	IsWithdrawn bool   `json:"is_withdrawn,omitempty" doc:"whether the image was withdrawn; if so, the instance can't start until its image is updated"`
	Notice      string `json:"notice,omitempty" doc:"human-readable reason to update"`
	Command     string `json:"command,omitempty" doc:"command to update the image; omitted if no update is needed"`
}

// UpdateCommand returns the command that switches an instance (or its array or gang) to its image's latest version.
func (i *Instance) UpdateCommand() string {
	if i.Array != "" {
		// Start the whole array, not just this task.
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

	// InUseBy is filled in by the API in responses.
	InUseBy []string `json:"in_use_by,omitempty" cbor:"-" doc:"instances still running the image, as WORKSPACE/OWNER/NAME"`
}

// WithdrawImageRequest withdraws an image.
type WithdrawImageRequest struct {
	Message string `json:"message" required:"true" maxLength:"255" doc:"reason, shown to the image's users"`
}

// ImagePass lets a node copy an image from its peers even though none of its runs needs the image. A server encrypts
// the pass, and the node presents it with each BlobRequest.
type ImagePass struct {
	Node   string `json:"node"`
	Image  string `json:"image"` // image reference
	Digest string `json:"digest"`
	// Owner is the user on whose behalf the image is copied. It determines which imported images the node can get.
	Owner oci.Scope `json:"owner"`
	// Before lists the nodes that are fetching the image at the same time, and that this node can wait for.
	Before    []string  `json:"before,omitempty"`
	ExpiresAt time.Time `json:"expires_at"`
}

// BlobRequest is a node's request for part of an image blob that another node stores. The image must either be needed
// by one of the requesting node's runs or be named in Pass.
type BlobRequest struct {
	Run    string        `json:"run,omitempty"`
	Pass   *SealedSecret `json:"pass,omitempty"`
	Digest string        `json:"digest"`
	Offset int64         `json:"offset"`
	// Source picks which of the nodes that hold the blob to ask, from 1 to oci.MaxBlobSources, or 0 for any of them.
	// It's only set if the image isn't available from a registry.
	Source int `json:"source,omitempty"`
}

// SaveImageRequest saves an instance's root file system, including its changes, as a new image owned by the caller.
type SaveImageRequest struct {
	Reference string `json:"reference,omitempty" doc:"name for the new image, e.g. env:1; replaces the caller's existing image with this name"`
}

// PublishImageRequest makes one of the caller's images available to all members of a workspace.
type PublishImageRequest struct {
	Reference    string `json:"reference" required:"true" doc:"name of an image the caller saved or imported"`
	AllowSecrets bool   `json:"allow_secrets,omitempty" doc:"skip scanning for the owner's secrets"`
}

// SaveInstruction tells a node to save a container's root file system as an image.
type SaveInstruction struct {
	// Container is a run ID, or an ID returned by NodeService.OpenDisk.
	Container string `json:"container"`
	// Owner is the owner of the instance.
	Owner oci.Scope `json:"owner"`
	// Base is the image that the container was started from, including its digest.
	Base ImageSource `json:"-"`
	// Name is the new image's name, including its scope.
	Name string `json:"name"`
	// Needed lists the digests of the images that instances still need, as in NodeService.ImportImage.
	Needed []string `json:"needed"`
	// Search says which secrets to scan for. Any findings are recorded in the image.
	Search secretscan.Search `json:"search"`
	// Env holds NAME=VALUE pairs that override the environment of Base.
	Env []string `json:"env,omitempty"`

	// ReplacesSetupEnv drops the variables that the base image got from its setup.
	ReplacesSetupEnv bool `json:"replaces_setup_env,omitempty"`
}

// SavedImage is the result of a SaveInstruction.
type SavedImage struct {
	Image NodeImage `json:"image"`
	// Logins lists the files and directories that were left out because they contain credentials.
	Logins []string `json:"logins"`
	// Packages lists the directories that contain installed packages, relative to the data directory.
	Packages []string             `json:"packages"`
	Secrets  []secretscan.Finding `json:"secrets"`
}

// PullEvent is one line that a node sends while it pulls an image. The last line sets Image or
// Error, and all others set Progress.
type PullEvent struct {
	Progress *oci.PullProgress `json:"progress,omitempty"`
	Image    *NodeImage        `json:"image,omitempty"`
	Error    *Error            `json:"error,omitempty"`
}

// PullImageRequest pulls an image onto several nodes.
type PullImageRequest struct {
	Reference string   `json:"reference" required:"true" doc:"image reference, e.g. docker.io/library/busybox:1.36, or the name of an imported image"`
	Nodes     []string `json:"nodes,omitempty" maxItems:"1000" doc:"node IDs or names (default: all nodes that accept runs)"`
}

// NodePullEvent is one line of the response to a PullImageRequest. Each node's last line sets Image or Error.
type NodePullEvent struct {
	Node string `json:"node" doc:"node name"`
	PullEvent
}

// ReasonPulling means that a node is looking for an instance's image, checking it or pulling it. If the progress of a
// pull is known, the message starts with it.
const ReasonPulling = "pulling_image"
