package oci

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
)

// Scope determines who can use an image name: a whole workspace, or one member of a workspace. The zero value means the
// whole cluster.
//
// Nodes keep images under a stored name, SCOPE=REFERENCE, so that different scopes can use the same reference for
// different images. A cluster-wide image's stored name is just its reference.
type Scope struct {
	Workspace string // workspace ID
	// Owner is the only user whose instances can use the name. If it's empty, any instance in the workspace can.
	Owner string
}

// ScopeEnd separates the scope from the reference in a stored image's name. A valid reference can't contain it, so
// users can't request another scope's image by name.
const ScopeEnd = "="

// String formats the scope as it appears in the names of stored images. The owner is hashed to keep the length bounded.
func (s Scope) String() string {
	if s.Owner == "" {
		return s.Workspace
	}
	sum := sha256.Sum256([]byte(s.Owner))
	return s.Workspace + "." + hex.EncodeToString(sum[:16])
}

// StoredName returns the name under which nodes store an image.
func (s Scope) StoredName(reference string) string {
	if s == (Scope{}) {
		return reference
	}
	return s.String() + ScopeEnd + reference
}

// Has reports whether the stored image has exactly this scope.
func (s Scope) Has(stored string) bool {
	scope, _ := CutScope(stored)
	return scope == s.String()
}

// CanUse reports whether the stored image was imported either for s.Owner or for the whole workspace.
func (s Scope) CanUse(stored string) bool {
	if s.Workspace == "" {
		return false
	}
	wholeWorkspace := Scope{Workspace: s.Workspace}
	return s.Has(stored) || wholeWorkspace.Has(stored)
}

// CutScope splits a stored image's name into its scope and reference. The scope is empty for a cluster-wide image.
func CutScope(stored string) (scope, reference string) {
	scope, reference, hasScope := strings.Cut(stored, ScopeEnd)
	if !hasScope {
		return "", stored
	}
	return scope, reference
}

// WorkspaceOf returns the ID of the workspace that a stored image belongs to, or "" for a cluster-wide image.
func WorkspaceOf(stored string) string {
	scope, _ := CutScope(stored)
	workspace, _ := SplitScope(scope)
	return workspace
}

// SplitScope splits the output of Scope.String into its parts. ownerHash is empty if the scope is a whole workspace.
func SplitScope(scope string) (workspace, ownerHash string) {
	workspace, ownerHash, _ = strings.Cut(scope, ".")
	return workspace, ownerHash
}
