package model

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
)

// Limits for the uploaded files of instances.
const (
	MaxUploadBytes   = 1 << 30 // of one archive
	MaxUploadsOfUser = 4 << 30 // of all archives of a user in a workspace, on one server
	// MaxUploadsTogether limits the archives of all users of a workspace, on one server. Workspaces that one user has
	// created count together.
	MaxUploadsTogether = 16 * MaxUploadsOfUser
	MaxUploadChunk     = 1 << 20 // of an answer of ReadUpload
)

// Upload is a directory that a user has uploaded for an instance: a compressed tar archive on a server.
// The other servers copy the archive. Each node that starts the instance on a new disk fetches the archive.
type Upload struct {
	ID   string `json:"id" cbor:"1,keyasint"`
	Size int64  `json:"size_bytes" cbor:"2,keyasint"`
	Node string `json:"node" cbor:"3,keyasint" doc:"ID of the server that received the archive"`
}

// UploadChunks lists the parts of a user's earlier uploads that a server can reuse.
type UploadChunks struct {
	Chunks []string `json:"chunks" doc:"BLAKE3 hashes of the uncompressed chunks"`
}

// UploaderID identifies a user in a workspace. The ids of the user's uploads begin with this text, and only this user
// can use these uploads. limitOwner names the group that shares MaxUploadsTogether: the workspace, or all workspaces of
// its creator.
func UploaderID(limitOwner, workspace, user string) string {
	groupHash := sha256.Sum256([]byte(limitOwner))
	userHash := sha256.Sum256([]byte(workspace + "\x00" + user))
	return hex.EncodeToString(groupHash[:4]) + hex.EncodeToString(userHash[:8]) + "-"
}

// InsideUploaderID returns the UploaderID for one of a user's instances, which must not see the user's other uploads.
func InsideUploaderID(uploader, instance string) string {
	hash := sha256.Sum256([]byte(instance))
	return UploadAccount(uploader) + hex.EncodeToString(hash[:4]) + "-"
}

// UploadAccount returns the part of an UploaderID that a user and their instances share, along with MaxUploadsOfUser.
func UploadAccount(uploader string) string { return uploader[:min(len(uploader), 16)] }

// UploadGroup returns the first part of an UploaderID. All uploaders of a group share MaxUploadsTogether.
func UploadGroup(uploader string) string { return uploader[:min(len(uploader), 8)] }

// IsUploadID reports whether a text can be the id of an upload: an UploaderID, and the SHA-256 of
// the archive.
func IsUploadID(id string) bool {
	uploader, digest, _ := strings.Cut(id, "-")
	return len(uploader) == 24 && len(digest) == 64 && strings.Trim(uploader+digest, "0123456789abcdef") == ""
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
