package oci

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
)

// Scope says which users may use the name of an image. A scope is a workspace (a tenant), or one member of a workspace.
// The zero value stands for the whole cluster.
type Scope struct {
	Workspace string // id
	Owner     string // only instances of this user may use the name; empty: all instances of the workspace
}

// ScopeEnd ends the scope in the name of a stored image. No valid reference contains it, so no user can
// request the image of another scope by its name.
const ScopeEnd = "="

// String returns the scope as in the names of stored images. The owner is hashed, so that the length of the result is
// bounded.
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

// Has reports whether a stored image has this scope.
func (s Scope) Has(stored string) bool {
	scope, _ := CutScope(stored)
	return scope == s.String()
}

// MayUse reports whether a stored image was imported for the owner of s, or for all members of the workspace.
func (s Scope) MayUse(stored string) bool {
	return s.Workspace != "" && (s.Has(stored) || Scope{Workspace: s.Workspace}.Has(stored))
}

// CutScope splits the name of a stored image into its scope and the reference. The scope is empty for an
// image of the whole cluster.
func CutScope(stored string) (scope, reference string) {
	scope, reference, hasScope := strings.Cut(stored, ScopeEnd)
	if !hasScope {
		return "", stored
	}
	return scope, reference
}

// WorkspaceOf returns the id of the workspace to which a stored image belongs; empty: none.
func WorkspaceOf(stored string) string {
	scope, _ := CutScope(stored)
	workspace, _ := SplitScope(scope)
	return workspace
}

// SplitScope returns the parts of a result of Scope.String. ownerHash is empty for the scope of a whole workspace.
func SplitScope(scope string) (workspace, ownerHash string) {
	workspace, ownerHash, _ = strings.Cut(scope, ".")
	return workspace, ownerHash
}
