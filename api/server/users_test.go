package server

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"berth/api"
	"berth/api/access"
	"berth/model"
	"berth/state"
)

func TestUsers(t *testing.T) {
	r := newRig(t)
	mine := r.workspaceOf("bob", "mine")
	r.workspaceOf("carl", "other")
	r.As(model.RoleClusterAdmin, "root", &state.SetMember{Workspace: mine, User: "anna", Role: model.RoleMember, New: true})
	r.key(`{"kind":"user","user":"anna"}`)
	names := func(p access.Principal) (names []string) {
		for _, u := range decode[api.Page[model.User]](t, r.requestAs(p, "GET", "users", ""), 200).Items {
			names = append(names, u.Name)
			if u.Name == "anna" && (len(u.Memberships) != 1 || u.Memberships[0].Role != model.RoleMember || u.Keys != 1 && p.User != "bob") {
				t.Errorf("%s sees %+v", p.User, u)
			}
		}
		return names
	}
	if got := names(adminPrincipal); len(got) != 4 {
		t.Errorf("an admin sees %q", got)
	}
	if got := names(access.Principal{User: "bob", Role: model.RoleMember}); len(got) != 2 || got[0] != "anna" {
		t.Errorf("bob sees %q", got)
	}
}

// TestIdentity checks that callers learn their rights and roles, and nothing about workspaces of others.
func TestIdentity(t *testing.T) {
	r := newRig(t)
	first := r.workspaceOf("bob", "first")
	second := r.workspaceOf("carl", "second")
	r.As(model.RoleClusterAdmin, "root", &state.SetMember{Workspace: second, User: "bob", Role: model.RoleMember, New: true})
	bob := access.Principal{User: "bob", Role: model.RoleMember}
	me := decode[model.Identity](t, r.requestAs(bob, "GET", "me", ""), 200)
	if me.User != "bob" || me.ClusterAdmin || me.ReadOnly || len(me.Workspaces) != 2 ||
		me.Workspaces[0].ID != first || me.Workspaces[0].Role != model.RoleOwner || me.Workspaces[1].Slug != "second" || me.Workspaces[1].Role != model.RoleMember {
		t.Errorf("bob is %+v", me)
	}
	bob.Workspace, bob.ReadOnly = second, true
	if me = decode[model.Identity](t, r.requestAs(bob, "GET", "me", ""), 200); !me.ReadOnly || len(me.Workspaces) != 1 || me.Workspaces[0].ID != second {
		t.Errorf("with a read-only key of one workspace, bob is %+v", me)
	}
	if me = decode[model.Identity](t, r.request("GET", "me", ""), 200); !me.ClusterAdmin ||
		len(me.Workspaces) != 3 || me.Workspaces[1].Role != model.RoleClusterAdmin {
		t.Errorf("the cluster admin is %+v", me)
	}
}

// TestColours checks that 15 users have 15 colours, that a colour stays when other users come and go, and that callers
// learn only the colours of the users whom they see.
func TestColours(t *testing.T) {
	r := newRig(t)
	first, second := r.workspaceOf("bob", "first"), r.workspaceOf("carl", "second")
	add := func(workspace, user string) {
		r.As(model.RoleClusterAdmin, "root", &state.SetMember{Workspace: workspace, User: user, Role: model.RoleMember, New: true})
	}
	colours := func() map[string]int { return decode[model.Identity](t, r.request("GET", "me", ""), 200).Colors }
	add(second, "bob")
	for i := len(colours()); i < model.NumColors; i++ {
		add(second, fmt.Sprint("user", i))
	}
	want := colours()
	if used := slices.Compact(slices.Sorted(maps.Values(want))); len(used) != model.NumColors || used[0] != 1 {
		t.Errorf("15 users have the colours %v", want)
	}
	r.As(model.RoleClusterAdmin, "root", &state.RemoveMember{Workspace: second, User: "user7"})
	add(second, "anna")
	add(first, "user9")
	want["anna"] = want["user7"]
	delete(want, "user7")
	if got := colours(); !maps.Equal(got, want) {
		t.Errorf("the colours are %v, want %v", got, want)
	}
	bob := access.Principal{User: "bob", Role: model.RoleMember, Workspace: first}
	got := decode[model.Identity](t, r.requestAs(bob, "GET", "me", ""), 200).Colors
	if !maps.Equal(got, map[string]int{"bob": want["bob"], "user9": want["user9"]}) {
		t.Errorf("in the first workspace, bob sees the colours %v of %v", got, want)
	}
}

// TestManyWorkspaces checks that an Identity has a limited size.
func TestManyWorkspaces(t *testing.T) {
	const maxIdentityWorkspaces = 1000
	r := newRig(t)
	for i := range maxIdentityWorkspaces - 1 { // the cluster has a default workspace
		r.As(model.RoleClusterAdmin, "root", &state.CreateWorkspace{Slug: fmt.Sprintf("w%d", i)})
	}
	if me := decode[model.Identity](t, r.request("GET", "me", ""), 200); me.HasMore || len(me.Workspaces) != maxIdentityWorkspaces {
		t.Errorf("%d workspaces, truncated: %v", len(me.Workspaces), me.HasMore)
	}
	r.As(model.RoleClusterAdmin, "root", &state.CreateWorkspace{Slug: "last"})
	if me := decode[model.Identity](t, r.request("GET", "me", ""), 200); !me.HasMore || len(me.Workspaces) != maxIdentityWorkspaces {
		t.Errorf("%d workspaces, truncated: %v", len(me.Workspaces), me.HasMore)
	}
}
