package model

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
)

// Limits on uploads, in bytes.
const (
	// MaxUploadBytes limits a single archive.
	MaxUploadBytes = 1 << 30
	// MaxUserUploadBytes limits all of a user's archives in one workspace, on one server.
	MaxUserUploadBytes = 4 << 30
	// MaxGroupUploadBytes limits all users' archives in one workspace, on one server. Workspaces that were created by
	// the same user share this limit.
	MaxGroupUploadBytes = 16 * MaxUserUploadBytes
	// MaxUploadChunk limits one response from ReadUpload.
	MaxUploadChunk = 1 << 20
)

// An upload ID has the form UPLOADER-DIGEST, in hex. UPLOADER has three parts of 8 digits, so that each size limit
// applies to the uploads with a common prefix:
//
//	GROUP    identifies the workspaces that share MaxGroupUploadBytes
//	ACCOUNT  identifies a user in one workspace, whose uploads share MaxUserUploadBytes
//	SOURCE   distinguishes the user's own uploads from those made inside each of their instances
//
// These are the lengths, in hex digits.
const (
	uploadGroupLen   = 8  // GROUP, which UploadGroup returns
	uploadAccountLen = 16 // GROUP and ACCOUNT, which UploadAccount returns
	uploaderLen      = 24
	uploadDigestLen  = 64
)

// Upload is a directory that a user uploaded for an instance, stored as a compressed tar archive on a server. The other
// servers replicate it, and a node fetches it whenever it starts the instance on a new volume.
type Upload struct {
	ID   string `json:"id" cbor:"1,keyasint"`
	Size int64  `json:"size_bytes" cbor:"2,keyasint"`
	Node string `json:"node" cbor:"3,keyasint" doc:"ID of the server that received the archive"`
}

// UploadChunks lists the parts of a user's earlier uploads that a server can reuse.
type UploadChunks struct {
	Chunks []string `json:"chunks" doc:"BLAKE3 hashes of the uncompressed chunks"`
}

// UploaderID returns the prefix of a user's upload IDs in a workspace, including the hyphen. No one else can use
// uploads with that prefix. limitOwner names the group that shares MaxGroupUploadBytes: either the workspace, or all
// workspaces with the same creator.
func UploaderID(limitOwner, workspace, user string) string {
	groupHash := sha256.Sum256([]byte(limitOwner))
	userHash := sha256.Sum256([]byte(workspace + "\x00" + user))
	// The user's hash supplies both ACCOUNT and SOURCE.
	return hex.EncodeToString(groupHash[:4]) + hex.EncodeToString(userHash[:8]) + "-"
}

// InsideUploaderID returns the UploaderID for uploads made from inside an instance's container. It differs from the
// user's own ID, uploader, because the container must not see the user's other uploads.
func InsideUploaderID(uploader, instance string) string {
	hash := sha256.Sum256([]byte(instance))
	return UploadAccount(uploader) + hex.EncodeToString(hash[:4]) + "-"
}

// UploadAccount returns the prefix of an UploaderID that's common to a user and their instances, which all share
// MaxUserUploadBytes.
func UploadAccount(uploader string) string {
	return uploader[:min(len(uploader), uploadAccountLen)]
}

// UploadGroup returns the prefix of an UploaderID that's common to all uploaders who share MaxGroupUploadBytes.
func UploadGroup(uploader string) string {
	return uploader[:min(len(uploader), uploadGroupLen)]
}

// IsUploadID reports whether id is a well-formed upload ID: an UploaderID followed by the archive's SHA-256.
func IsUploadID(id string) bool {
	uploader, digest, _ := strings.Cut(id, "-")
	isHex := strings.Trim(uploader+digest, "0123456789abcdef") == ""
	return isHex && len(uploader) == uploaderLen && len(digest) == uploadDigestLen
}

// Validate checks the fields. A nil upload is valid.
func (u *Upload) Validate() error {
	switch {
	case u == nil:
		return nil
	case !IsUploadID(u.ID):
		return InvalidField("upload.id", "invalid upload ID %.80q", u.ID)
	case u.Size < 0 || u.Size > MaxUploadBytes:
		return InvalidField("upload.size_bytes", "must be between 0 and %d (got %d)", MaxUploadBytes, u.Size)
	}
	return validateName("upload.node", u.Node, MaxNodeID)
}
