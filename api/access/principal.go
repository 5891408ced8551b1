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
	User         string
	Role         model.Role // RoleClusterAdmin, RoleDrainer, or RoleMember for a user whose rights come from memberships
	Key          string     // id of the caller's API key; empty: none
	Workspace    string     // id of the only workspace that the caller may see; empty: all workspaces of the user
	MetricsOnly  bool       // the caller may only read /metrics
	ServicesOnly bool       // the caller may only call services
	// ReadOnly callers can't change anything. They also get no secrets, because a notebook's token opens a terminal.
	ReadOnly bool
	// ReadContents permits a ReadOnly caller to read contents, such as logs and files.
	ReadContents bool
	GrantsUntil  time.Time // latest expiry of credentials that a user of the identity provider creates; zero: no limit

	// Run and Instance are set for a run token, as in state.Caller. It never gets a session.
	Run, Instance string `json:"-"`
	// NameScope is the scope of a run token's job names and idempotency keys. It's empty for other callers.
	NameScope string `json:"-"`
	level     string // of the run token
}

// CheckContents refuses callers who may read only metadata.
func (p Principal) CheckContents() error {
	if p.ReadOnly && !p.ReadContents {
		return model.Errorf(model.CodeDenied, "this API key can only read metadata").
			Advise("To read logs and files, use a key created with --read-contents or without --read-only")
	}
	return nil
}

// StateCaller returns how the state knows the caller.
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

// callerOf returns the caller of a request that has been admitted. The visitor of a public web app has no name.
func callerOf(r *http.Request) Principal {
	caller, _ := r.Context().Value(principalKey{}).(Principal)
	return caller
}

type authErrorKey struct{}

// WithAuthError makes all requests with this context fail with an error.
func WithAuthError(ctx context.Context, why error) context.Context {
	return context.WithValue(ctx, authErrorKey{}, why)
}

var errMetricsOnly = model.Errorf(model.CodeDenied, "this API key is only valid for /metrics")

// PrincipalOf returns the caller of a request. The error says why the request has no caller who may use the API.
func PrincipalOf(ctx context.Context) (Principal, error) {
	if why, ok := ctx.Value(authErrorKey{}).(error); ok {
		return Principal{}, why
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

// WithRemoteClient says that a request comes from another host.
func WithRemoteClient(ctx context.Context) context.Context {
	return context.WithValue(ctx, remoteKey{}, true)
}

// CheckMetrics fails if the caller may not read /metrics. Clients on this host need no credential.
func CheckMetrics(ctx context.Context) error {
	if ctx.Value(remoteKey{}) == nil {
		return nil
	}
	if why, ok := ctx.Value(authErrorKey{}).(error); ok {
		return why
	}

	who, ok := ctx.Value(principalKey{}).(Principal)
	switch {
	case !ok:
		return model.Errorf(model.CodeUnauthorized, "remote access to /metrics requires an API key").
			Advise("To create one: `berth key create --metrics`")
	case !who.MetricsOnly && who.Role != model.RoleClusterAdmin:
		return model.Errorf(model.CodeDenied, "/metrics requires a metrics or admin API key").
			Advise("To create one: `berth key create --metrics`")
	}
	return nil
}
