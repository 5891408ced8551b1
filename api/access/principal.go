package access

import (
	"context"
	"net/http"
	"time"

	"berth/model"
	"berth/state"
)

// Principal is the caller of a request.
type Principal struct {
	User string
	// Role is RoleClusterAdmin, RoleDrainer (for a key that can only drain GPUs), or RoleMember for a user whose
	// permissions come from their workspace memberships.
	Role model.Role
	// Key is the ID of the caller's API key, or empty if they didn't use one.
	Key string
	// Workspace, if set, is the ID of the only workspace that the caller can see. Otherwise they see all of theirs.
	Workspace    string
	MetricsOnly  bool // the caller can only read /metrics
	ServicesOnly bool // the caller can only call services
	// ReadOnly callers can't change anything. They can't see secrets either, because a secret such as a notebook's
	// token would let them open a terminal.
	ReadOnly bool
	// ReadContents allows a ReadOnly caller to read contents, such as logs and files.
	ReadContents bool
	// GrantsUntil is the latest expiration time allowed for credentials that this caller creates. It's set for users
	// who signed in through the identity provider. The zero time means no limit.
	GrantsUntil time.Time

	// Run and Instance are set if the caller uses a run token, the credential that berth gives to code inside a
	// container. They identify that container. They aren't serialized, because a run token can't be exchanged for a
	// browser session.
	Run, Instance string `json:"-"`
	// NameScope is the namespace for a run token's job names and idempotency keys. It's empty for other callers.
	NameScope string `json:"-"`
	level     string // the run token's API access level, such as model.APIJobs
}

// CheckContents returns an error if the caller can only read metadata, such as names and states, and not logs or files.
func (p Principal) CheckContents() error {
	if p.ReadOnly && !p.ReadContents {
		return model.Errorf(model.CodeDenied, "this API key can only read metadata").
			Advise("To read logs and files, use a key created with --read-contents or without --read-only")
	}
	return nil
}

// StateCaller converts p to the type that package state uses for callers.
func (p Principal) StateCaller() state.Caller {
	return state.Caller{
		Principal:   p.User,
		Key:         p.Key,
		Role:        p.Role,
		Workspace:   p.Workspace,
		GrantsUntil: p.GrantsUntil,
		Run:         p.Run,
		Instance:    p.Instance,
	}
}

type principalKey struct{}

// WithPrincipal sets the caller of all requests with this context. The control socket calls it
// once for each connection.
func WithPrincipal(ctx context.Context, p Principal) context.Context {
	return context.WithValue(ctx, principalKey{}, p)
}

// callerOf returns the caller of a request that has already been authorized. For a visitor to a public web app, that's
// the zero Principal.
func callerOf(r *http.Request) Principal {
	caller, _ := r.Context().Value(principalKey{}).(Principal)
	return caller
}

type authErrorKey struct{}

// WithAuthError makes all requests with this context fail with err.
func WithAuthError(ctx context.Context, err error) context.Context {
	return context.WithValue(ctx, authErrorKey{}, err)
}

var errMetricsOnly = model.Errorf(model.CodeDenied, "this API key is only valid for /metrics")

// PrincipalOf returns the caller of a request, or an error if they aren't authenticated or can't use the API.
func PrincipalOf(ctx context.Context) (Principal, error) {
	if err, ok := ctx.Value(authErrorKey{}).(error); ok {
		return Principal{}, err
	}

	p, ok := ctx.Value(principalKey{}).(Principal)
	if p.MetricsOnly {
		return p, errMetricsOnly
	}
	if !ok || p.Role == "" {
		return p, model.Errorf(model.CodeUnauthorized, "authentication required").
			Advise("Run `berth login`, or send an API key (Authorization: Bearer berth_…)")
	}
	return p, nil
}

type remoteKey struct{}

// WithRemoteClient marks a request as coming from another machine.
func WithRemoteClient(ctx context.Context) context.Context {
	return context.WithValue(ctx, remoteKey{}, true)
}

// CheckMetrics returns an error if the caller isn't allowed to read /metrics. Local clients don't need a credential.
func CheckMetrics(ctx context.Context) error {
	if local := ctx.Value(remoteKey{}) == nil; local {
		return nil
	}
	if err, ok := ctx.Value(authErrorKey{}).(error); ok {
		return err
	}

	caller, ok := ctx.Value(principalKey{}).(Principal)
	if !ok {
		return model.Errorf(model.CodeUnauthorized, "remote access to /metrics requires an API key").
			Advise("To create one: `berth key create --metrics`")
	}
	if !caller.MetricsOnly && caller.Role != model.RoleClusterAdmin {
		return model.Errorf(model.CodeDenied, "/metrics requires a metrics or admin API key").
			Advise("To create one: `berth key create --metrics`")
	}
	return nil
}
