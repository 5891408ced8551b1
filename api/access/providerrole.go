package access

import (
	"context"

	"github.com/google/uuid"

	"berth/model"
	"berth/state"
)

// syncClusterRole records whether the identity provider calls the user a cluster admin. If it no longer does, that ends
// the admin sessions and keys that the user already has.
func (g *Gate) syncClusterRole(ctx context.Context, claims TokenClaims) error {
	if !claims.DecidesRole {
		return nil
	}

	view := g.api.Cluster.View()
	if claims.RoleError != nil {
		if view.ProviderRole(claims.User, "") == model.RoleClusterAdmin {
			return claims.RoleError
		}
		return nil
	}

	cmd := &state.SetProviderRole{User: claims.User, Role: model.RoleMember, ClaimedAt: claims.RoleAt}
	if claims.Admin {
		cmd.Role = model.RoleClusterAdmin
	}
	return g.setProviderRole(ctx, view, cmd)
}

// syncWorkspaceRole gives the user the claimed role in a workspace. Providers leave out a claim that has no values, so
// a missing role demotes an admin or owner. It doesn't add a member.
func (g *Gate) syncWorkspaceRole(ctx context.Context, view state.View, claims TokenClaims, workspaceID string) error {
	cmd := &state.SetProviderRole{User: claims.User, Workspace: workspaceID, Role: claims.Role, ClaimedAt: claims.RoleAt}
	if claims.Role != "" {
		return g.setProviderRole(ctx, view, cmd)
	}
	if !claims.DecidesRole {
		return nil
	}

	// If the role is unknown, neither trust the stored one nor change it. A plain member has nothing to lose.
	if claims.RoleError != nil {
		if m := view.Member(workspaceID, claims.User); m != nil && m.Role.IsManager() {
			return claims.RoleError
		}
		return nil
	}

	cmd.Role = model.RoleMember
	cmd.OnlyDemotes = true
	return g.setProviderRole(ctx, view, cmd)
}

// demoteEverywhere handles claims that name no workspace, although they must. They're rejected, but they still show
// that the user isn't a cluster admin. If they have no role either, the user has lost their role in every workspace.
func (g *Gate) demoteEverywhere(ctx context.Context, claims TokenClaims) error {
	if err := g.syncClusterRole(ctx, claims); err != nil {
		return err
	}
	if claims.Role != "" {
		return nil
	}

	view := g.api.Cluster.View()
	for m := range view.Memberships(claims.User) {
		if !view.Workspace(m.Workspace).DeletedAt.IsZero() {
			continue
		}
		if err := g.syncWorkspaceRole(ctx, view, claims, m.Workspace); err != nil {
			return err
		}
	}
	return nil
}

// setProviderRole proposes cmd, unless it would change nothing.
func (g *Gate) setProviderRole(ctx context.Context, view state.View, cmd *state.SetProviderRole) error {
	if !cmd.HasEffect(view) {
		return nil
	}

	by := state.Caller{
		RequestID: uuid.Must(uuid.NewV7()).String(),
		Principal: state.IdentityProvider,
		Role:      model.RoleClusterAdmin,
	}
	if cluster := view.Cluster(); cluster != nil && cluster.Version >= cmd.SinceVersion() {
		_, err := g.api.Cluster.Propose(ctx, cmd, by)
		return err
	}

	// Until a rolling upgrade is complete, the state can only record memberships.
	if cmd.Workspace == "" {
		return nil
	}
	m := view.Member(cmd.Workspace, cmd.User)
	setMember := &state.SetMember{Workspace: cmd.Workspace, User: cmd.User, Role: cmd.Role, New: m == nil || m.Role == ""}
	_, err := g.api.Cluster.Propose(ctx, setMember, by)
	if model.CodeOf(err) == model.CodeExists {
		return nil // another request added the member first
	}
	return err
}

// checkDemotion returns an error if the session or token makes its user a cluster admin on the identity provider's
// word, and the provider has taken that back.
func (s session) checkDemotion(v state.View) error {
	fromProvider := s.Key == "" && !s.Principal.GrantsUntil.IsZero()
	if fromProvider && s.Principal.Role == model.RoleClusterAdmin && v.ProviderRole(s.Principal.User, "") == model.RoleMember {
		return model.Errorf(model.CodeUnauthorized, "user %s is no longer a cluster admin", s.Principal.User).
			Advise("Sign in again")
	}
	return nil
}
