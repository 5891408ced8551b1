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
	// IssuedAt is zero if it's unknown. The token is then invalid if the user has ever been removed.
	IssuedAt time.Time
}

// authenticateToken returns a token's caller, and the session that a browser can get in exchange for the token.
func (g *Gate) authenticateToken(ctx context.Context, token string) (Principal, session, error) {
	claims, err := g.config.TokenVerifier.Verify(ctx, token)
	if err != nil {
		return Principal{}, session{}, err
	}
	p, err := g.callerOfClaims(ctx, claims)
	return p, session{Principal: p, ExpiresAt: claims.ExpiresAt, IssuedAt: claims.IssuedAt}, err
}

// callerOfClaims returns the caller that an identity provider has vouched for. If the claims include a role, it
// overrides the user's stored role, and callerOfClaims updates the state to match.
func (g *Gate) callerOfClaims(ctx context.Context, claims TokenClaims) (Principal, error) {
	p := Principal{User: claims.User, Role: model.RoleMember, GrantsUntil: claims.ExpiresAt.Add(g.config.KeyLifetime)}
	checkRemoval := func(v state.View) error { return session{Principal: p, IssuedAt: claims.IssuedAt}.checkRemoval(v) }
	if claims.Admin {
		p.Role = model.RoleClusterAdmin
	}
	if claims.Admin || claims.Workspace == "" {
		return p, checkRemoval(g.api.Cluster.View())
	}

	view := g.api.Cluster.Current(ctx)
	w := cmp.Or(view.Workspace(claims.Workspace), view.WorkspaceBySlug(claims.Workspace))
	if w == nil || !w.DeletedAt.IsZero() {
		return Principal{}, model.Errorf(model.CodeDenied, "this token is for workspace %q, which doesn't exist", claims.Workspace).
			Advise("Ask a cluster admin to create it")
	}
	if claims.Workspace != w.ID && w.SlugUnconfirmed {
		return Principal{}, model.Errorf(model.CodeDenied,
			"this token is for workspace %s, but a cluster admin hasn't confirmed that this workspace belongs to your team", w.Slug).
			Advise("Ask a cluster admin to check who owns the workspace, then change or confirm its slug: "+
				"`berth workspace set %s --confirm-slug`", w.Slug)
	}

	p.Workspace = w.ID
	if err := checkRemoval(view); err != nil {
		return Principal{}, err
	}

	m := view.Member(w.ID, claims.User)

	// IsConfirmed: a cluster admin or the identity provider has given the role, and not an admin of the workspace.
	hasRole := m != nil && m.Role == claims.Role && m.IsConfirmed
	if claims.Role == "" || hasRole {
		return p, nil
	}

	_, err := g.api.Cluster.Propose(ctx, &state.SetMember{
		Workspace: w.ID,
		User:      claims.User,
		Role:      claims.Role,
		New:       m == nil || m.Role == "",
	},
		state.Caller{
			RequestID: uuid.Must(uuid.NewV7()).String(),
			Principal: "identity provider",
			Role:      model.RoleClusterAdmin,
		})

	if model.CodeOf(err) == model.CodeExists { // another request has added the member first
		err = nil
	}
	return p, err
}
