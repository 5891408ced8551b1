package oci

import (
	"strings"
	"testing"
)

// TestScopes checks that no reference of a user is the stored name of an image with a scope, and that the
// names of two scopes differ.
func TestScopes(t *testing.T) {
	names := map[string]Scope{}
	for _, scope := range []Scope{{}, {Workspace: "w1"}, {Workspace: "w2"}, {Workspace: "w1", Owner: "eve"},
		{Workspace: "w1", Owner: "bob"}, {Workspace: "w1", Owner: strings.Repeat("x", 300)}} {
		stored := scope.StoredName("docker.io/library/demo:latest")
		if other, taken := names[stored]; taken {
			t.Errorf("%+v and %+v have the name %s", scope, other, stored)
		}
		names[stored] = scope
		if _, err := ParseReference(stored); (err == nil) != (scope == Scope{}) {
			t.Errorf("%s: %v", stored, err)
		}
		if _, reference := CutScope(stored); reference != "docker.io/library/demo:latest" || WorkspaceOf(stored) != scope.Workspace || len(stored) > 128 {
			t.Errorf("%s: reference %s, workspace %s", stored, reference, WorkspaceOf(stored))
		}
		for _, other := range names {
			if other.Has(stored) != (other == scope) {
				t.Errorf("%+v has %s: %v", other, stored, other.Has(stored))
			}
		}
	}
}
