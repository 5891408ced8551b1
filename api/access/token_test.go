package access

import (
	"testing"
	"time"

	"berth/api/apitest"
	"berth/model"
	"berth/state"
)

// The identity provider decides the role of a user, but a token with the present role only confirms the member.
func TestRolesOfTokens(t *testing.T) {
	g := newGate(t, 0, new(time.Time))
	c := g.api.Cluster.(*apitest.Cluster)
	w := c.As(model.RoleClusterAdmin, "root", &state.CreateWorkspace{Slug: "lab"}).Object
	for i, step := range []struct {
		claimed, want model.Role
		isChange      bool
	}{
		{model.RoleMember, model.RoleMember, true}, {model.RoleMember, model.RoleMember, false},
		{model.RoleAdmin, model.RoleAdmin, true}, {"", model.RoleAdmin, false},
	} {
		before := c.View().Index()
		p, err := g.callerOfClaims(t.Context(), TokenClaims{User: "ann", Workspace: "lab", Role: step.claimed})
		if err != nil || p != (Principal{User: "ann", Role: model.RoleMember, Workspace: w}) {
			t.Fatalf("step %d: %+v, %v", i, p, err)
		}
		if role, isChange := c.View().Member(w, "ann").Role, c.View().Index() != before; role != step.want || isChange != step.isChange {
			t.Errorf("step %d: role %s, changed: %t", i, role, isChange)
		}
	}
	c.As(model.RoleClusterAdmin, "root", &state.CreateKey{ID: "k", Kind: model.KeyUser, User: "cleo", Hash: "h"})
	c.As(model.RoleMember, "ann", &state.SetMember{Workspace: w, User: "cleo", Role: model.RoleMember, New: true})
	if _, err := g.callerOfClaims(t.Context(), TokenClaims{User: "cleo", Workspace: w, Role: model.RoleMember}); err != nil ||
		!c.View().Member(w, "cleo").IsConfirmed {
		t.Errorf("the identity provider hasn't confirmed a member that an admin of the workspace had added: %v", err)
	}
	c.As(model.RoleClusterAdmin, "root", &state.BlockUser{Workspace: w, User: "bob", Blocked: true})
	if _, err := g.callerOfClaims(t.Context(), TokenClaims{User: "bob", Workspace: w, Role: model.RoleMember}); err != nil ||
		c.View().Member(w, "bob").Role != model.RoleMember {
		t.Errorf("a blocked user without a role: %v", err)
	}
	c.As(model.RoleClusterAdmin, "root", &state.DeleteWorkspace{ID: w})
	for _, ref := range []string{w, "nowhere"} {
		if _, err := g.callerOfClaims(t.Context(), TokenClaims{User: "ann", Workspace: ref}); model.CodeOf(err) != model.CodeDenied {
			t.Errorf("a token for workspace %s: %v", ref, err)
		}
	}
}
