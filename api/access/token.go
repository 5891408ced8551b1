package access

import (
	"cmp"
	"context"
	"errors"
	"time"

	"berth/model"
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
	// Role is the user's role in Workspace, or empty if the provider gives none.
	Role model.Role
	// DecidesRole is true if berth is configured to take roles from the provider. Admin being false and Role being
	// empty then mean that the user doesn't have those rights, unless RoleError is set.
	DecidesRole bool
	// RoleError says why the user's role is unknown. It's nil if the provider has answered, even with no role.
	RoleError error
	// RoleAt is when the provider stated the role, or zero if that's unknown.
	RoleAt time.Time

	ExpiresAt time.Time
	// IssuedAt is zero if it's unknown. In that case, the token is rejected if the user has ever been removed, because
	// it might predate the removal.
	IssuedAt time.Time
}

// NoWorkspaceError rejects a genuine token that lacks the workspace claim. That's what a provider issues once the user
// has lost every role, so Claims is still needed to demote the user.
type NoWorkspaceError struct {
	Claims TokenClaims
	Err    error
}

func (e *NoWorkspaceError) Error() string { return e.Err.Error() }
func (e *NoWorkspaceError) Unwrap() error { return e.Err }

// rejectToken returns the error for a token or sign-in that failed with cause, after demoting its user if need be.
func (g *Gate) rejectToken(ctx context.Context, cause error) error {
	rejected, ok := errors.AsType[*NoWorkspaceError](cause)
	if !ok {
		return cause
	}
	if err := g.demoteEverywhere(ctx, rejected.Claims); err != nil {
		return err
	}
	return rejected.Err
}

// authenticateToken returns a token's caller, and the session that a browser can get in exchange for the token.
func (g *Gate) authenticateToken(ctx context.Context, token string) (Principal, session, error) {
	claims, err := g.config.TokenVerifier.Verify(ctx, token)
	if err != nil {
		return Principal{}, session{}, g.rejectToken(ctx, err)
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

	s := session{Principal: caller, IssuedAt: claims.IssuedAt}
	if err := s.checkRemoval(g.api.Cluster.View()); err != nil {
		return Principal{}, err
	}
	if err := g.api.Cluster.View().CheckUserName(claims.User); err != nil {
		return Principal{}, &model.Error{Code: model.CodeDenied, Text: model.ErrorOf(err).Text}
	}

	if err := g.syncClusterRole(ctx, claims); err != nil {
		return Principal{}, err
	}
	if claims.Admin || claims.Workspace == "" {
		if err := s.checkDemotion(g.api.Cluster.View()); err != nil {
			return Principal{}, err
		}
		return caller, nil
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

	s.Principal = caller
	if err := s.checkRemoval(view); err != nil {
		return Principal{}, err
	}

	if err := g.syncWorkspaceRole(ctx, view, claims, w.ID); err != nil {
		return Principal{}, err
	}
	return caller, nil
}
