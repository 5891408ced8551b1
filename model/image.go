package model

import (
	"cmp"
	"time"

	"berth/runtime/oci"
)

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
	Reference   string    `cbor:"1,keyasint"` // complete, such as docker.io/library/demo:latest, with the scope (oci.Scope.StoredName)
	Digest      string    `cbor:"2,keyasint"`
	User        string    `cbor:"3,keyasint"` // who has imported the image
	UpdatedAt   time.Time `cbor:"4,keyasint"`
	ModifyIndex uint64    `cbor:"5,keyasint"`
	Workspace   string    `cbor:"6,keyasint,omitempty"` // empty: the name is valid in the whole cluster
	Owner       string    `cbor:"7,keyasint,omitempty"` // the name is valid only for this user; empty: for the whole workspace
}

func (n *ImageName) Ownership() Ownership { return Ownership{n.Workspace, n.Owner, "the image"} }

// ImagePass permits a node to copy an image from other nodes without a run of the image. A server encrypts the
// pass, and the node shows the pass in each BlobRequest.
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
	// Source selects which of the nodes with the blob is asked, from 1 to oci.MaxBlobSources; 0: any node. Only
	// requests for images that no registry has set Source.
	Source int `json:"source,omitempty"`
}

// Registry is the login for an image registry. The password is encrypted and no answer contains
// it.
type Registry struct {
	Host        string       `json:"host" cbor:"1,keyasint" doc:"such as ghcr.io or registry.lab:5000"`
	Username    string       `json:"username" cbor:"2,keyasint"`
	Password    SealedSecret `json:"-" cbor:"3,keyasint"`
	CreatedAt   time.Time    `json:"created_at" cbor:"4,keyasint"`
	UpdatedAt   time.Time    `json:"updated_at" cbor:"5,keyasint"`
	ModifyIndex uint64       `json:"modify_index" cbor:"6,keyasint"`
}

// RegistryLogin is the login for an image registry in plain text, for a node that pulls an
// image.
type RegistryLogin struct {
	Host     string
	Username string
	Password Secret
}

// Validate checks host and user name. The host must be as oci.ParseRegistry returns it.
func (r *Registry) Validate() error {
	if host, err := oci.ParseRegistry(r.Host); err != nil {
		return InvalidField("host", "%v", err)
	} else if host != r.Host {
		return InvalidField("host", "%.80q must be written as %s", r.Host, host)
	}
	return cmp.Or(validateRequiredName("username", r.Username), validateName("host", r.Host, MaxName))
}
