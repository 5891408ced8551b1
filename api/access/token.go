package access

import (
	"cmp"
	"context"
	"time"

	"github.com/google/uuid"

	"berth/model"
	"berth/state"
)

// TokenVerifier verifies tokens issued by an identity provider.
type TokenVerifier interface {
	// Verify returns a token's claims. If the token is invalid, it returns a CodeUnauthorized error that says why.
	Verify(ctx context.Context, token string) (TokenClaims, error)
}

// TokenClaims is the information in a token.
type TokenClaims struct {
	User string
	// Admin makes the user a cluster admin, in which case Workspace and Role are ignored.
	Admin bool
	// Workspace, if set, is the ID or slug of the only workspace that the user can see. Otherwise they see all of
	// their workspaces.
	Workspace string
	// Role is the user's role in Workspace. If it's empty, the user keeps their stored role.
	Role      model.Role
	ExpiresAt time.Time
	// IssuedAt is zero if it's unknown. In that case, the token is rejected if the user has ever been removed, because
	// it might predate the removal.
	IssuedAt time.Time
}

// authenticateToken returns a token's caller, and the session that a browser can get in exchange for the token.
func (g *Gate) authenticateToken(ctx context.Context, token string) (Principal, session, error) {
	claims, err := g.config.TokenVerifier.Verify(ctx, token)
	if err != nil {
		return Principal{}, session{}, err
	}
	caller, err := g.callerOfClaims(ctx, claims)
	return caller, session{Principal: caller, ExpiresAt: claims.ExpiresAt, IssuedAt: claims.IssuedAt}, err
}

// callerOfClaims returns the caller that an identity provider has vouched for. A role in the claims overrides the
// user's stored role, and callerOfClaims updates the cluster's state to match.
func (g *Gate) callerOfClaims(ctx context.Context, claims TokenClaims) (Principal, error) {
	caller := Principal{
		User:        claims.User,
		Role:        model.RoleMember,
		GrantsUntil: claims.ExpiresAt.Add(g.config.KeyLifetime),
	}
	if claims.Admin {
		caller.Role = model.RoleClusterAdmin
	}

	if claims.Admin || claims.Workspace == "" {
		s := session{Principal: caller, IssuedAt: claims.IssuedAt}
		return caller, s.checkRemoval(g.api.Cluster.View())
	}

	// The token is restricted to one workspace, which it names by ID or slug. Any user could have claimed a slug first,
	// so a slug is accepted only if a cluster admin has confirmed it.
	view := g.api.Cluster.Current(ctx)
	w := cmp.Or(view.Workspace(claims.Workspace), view.WorkspaceBySlug(claims.Workspace))
	if w == nil || !w.DeletedAt.IsZero() {
		return Principal{}, model.Errorf(model.CodeDenied,
			"this token is for workspace %q, which doesn't exist", claims.Workspace).
			Advise("Ask a cluster admin to create it")
	}
	if claims.Workspace != w.ID && w.SlugUnconfirmed {
		return Principal{}, model.Errorf(model.CodeDenied,
			"this token is for workspace %s, but a cluster admin hasn't confirmed that this workspace belongs to your team",
			w.Slug).
			Advise("Ask a cluster admin to check who owns the workspace, then change or confirm its slug: "+
				"`berth workspace set %s --confirm-slug`", w.Slug)
	}
	caller.Workspace = w.ID

	s := session{Principal: caller, IssuedAt: claims.IssuedAt}
	if err := s.checkRemoval(view); err != nil {
		return Principal{}, err
	}

	// Store the claimed role, unless the user already has it as a confirmed role. A role is confirmed if it came from a
	// cluster admin or the identity provider, as opposed to a workspace admin.
	member := view.Member(w.ID, claims.User)
	hasRole := member != nil && member.Role == claims.Role && member.IsConfirmed
	if claims.Role == "" || hasRole {
		return caller, nil
	}

	setMember := &state.SetMember{
		Workspace: w.ID,
		User:      claims.User,
		Role:      claims.Role,
		New:       member == nil || member.Role == "",
	}
	by := state.Caller{
		RequestID: uuid.Must(uuid.NewV7()).String(),
		Principal: "identity provider",
		Role:      model.RoleClusterAdmin,
	}
	_, err := g.api.Cluster.Propose(ctx, setMember, by)
	if model.CodeOf(err) == model.CodeExists {
		return caller, nil // another request added the member first
	}
	return caller, err
}
