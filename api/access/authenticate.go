package access

import (
	"cmp"
	"context"
	"crypto/subtle"
	"net/http"
	"regexp"
	"strings"

	"berth/internal/connlimit"
	"berth/model"
	"berth/state"
)

// Authenticate returns the request's context with the caller, or the authentication error, added to it. A credential in
// the headers takes precedence over the connection's identity, which takes precedence over a session cookie.
func (g *Gate) Authenticate(r *http.Request) context.Context {
	ctx := r.Context()
	if g.api.Cluster == nil && HasCredential(r) { // only servers can check credentials, and this is a worker node
		return ctx
	}

	if text := credential(r.Header); text != "" {
		caller, s, err := g.authenticateCredential(r, text)
		if err != nil {
			return WithAuthError(ctx, err)
		}
		return admitWithinKeyLimits(r, caller, s)
	}

	if hasIdentity(ctx) {
		if err := checkSocketRequest(r); err != nil {
			return WithAuthError(ctx, err)
		}
		return ctx // it already holds the caller, or the error from identifying them
	}

	if usesSession(r) {
		caller, s, err := g.authenticateSession(r)
		if err != nil {
			return WithAuthError(ctx, err)
		}
		return admitWithinKeyLimits(r, caller, s)
	}

	return ctx // the request is anonymous
}

// KeyLimitError denies a request to a caller whose API key is valid, but isn't meant for such requests.
type KeyLimitError struct {
	error
	Caller Principal
}

func (e *KeyLimitError) Unwrap() error { return e.error }

// admitWithinKeyLimits returns the request's context with the caller and their session added to it. Some API keys are
// only good for certain requests, so if the caller's key doesn't allow this one, it adds an error instead.
func admitWithinKeyLimits(r *http.Request, caller Principal, s session) context.Context {
	ctx := r.Context()
	if err := checkReadOnly(r, caller); err != nil {
		return WithAuthError(ctx, &KeyLimitError{err, caller})
	}
	if err := checkDrainer(r, caller); err != nil {
		return WithAuthError(ctx, &KeyLimitError{err, caller})
	}
	if err := checkServicesOnly(r, caller); err != nil {
		return WithAuthError(ctx, &KeyLimitError{err, caller})
	}

	return withCredential(ctx, caller, s)
}

// hasIdentity reports whether the connection itself identifies the caller, as it does on berthd's local control socket.
// A failed attempt to identify the caller also counts.
func hasIdentity(ctx context.Context) bool {
	_, ok := ctx.Value(principalKey{}).(Principal)
	return ok || ctx.Value(authErrorKey{}) != nil
}

// HasCredential reports whether a request has an API key, a token or a session.
func HasCredential(r *http.Request) bool { return credential(r.Header) != "" || usesSession(r) }

// credential returns the API key or token in a request's headers, or "" if there is none.
func credential(h http.Header) string {
	authorization := h.Get("Authorization")
	apiKey := h.Get("X-Api-Key")

	// The Authorization header may be meant for an app in a container. Prefer X-Api-Key if it holds a berth key and
	// Authorization doesn't.
	if isAPIKey(apiKey) && !strings.Contains(authorization, "berth_") {
		return apiKey
	}
	if scheme, token, ok := strings.Cut(authorization, " "); ok && strings.EqualFold(scheme, "Bearer") {
		return strings.TrimSpace(token)
	}
	return cmp.Or(authorization, apiKey) // authenticateCredential rejects an unknown scheme
}

func isAPIKey(text string) bool { return strings.HasPrefix(text, "berth_") }

// authenticateCredential returns the owner of an API key or token, and the session that a browser can get in exchange
// for it.
func (g *Gate) authenticateCredential(r *http.Request, text string) (Principal, session, error) {
	// A request from inside a container must use that container's run token.
	if model.IsRunToken(text) || RunOf(r.Context()) != "" {
		return g.authenticateRun(r, text)
	}
	if g.config.TokenVerifier != nil && !isAPIKey(text) {
		return g.authenticateToken(r.Context(), text)
	}

	key, err := g.validKey(r, text)
	if err != nil {
		return Principal{}, session{}, err
	}

	caller := Principal{
		User:         key.User,
		Role:         model.RoleMember,
		Key:          key.ID,
		Workspace:    key.Workspace,
		ReadOnly:     key.ReadOnly,
		ReadContents: key.ReadContents,
		ServicesOnly: key.ServicesOnly,
	}

	switch key.Kind {
	case model.KeyAdmin:
		caller.Role = model.RoleClusterAdmin
	case model.KeyDrain:
		caller.Role = model.RoleDrainer
	case model.KeyMetrics:
		caller.Role = ""
		caller.MetricsOnly = true
	}
	return caller, session{Key: text, ExpiresAt: key.ExpiresAt}, nil
}

// validKey returns the stored API key that matches text, if the client is allowed to use it now.
func (g *Gate) validKey(r *http.Request, text string) (*model.Key, error) {
	id, secret, ok := model.ParseKey(text)
	if !ok {
		return nil, model.Errorf(model.CodeUnauthorized, "invalid API key: must start with berth_")
	}

	key, err := g.findKey(r, id, model.HashKey(secret))
	if err != nil {
		return nil, err
	}
	if key == nil {
		return nil, model.Errorf(model.CodeUnauthorized, "unknown API key")
	}

	now := g.api.Now()
	if status := key.Status(now); status != "valid" {
		return nil, model.Errorf(model.CodeUnauthorized, "this API key is %s", status).
			Advise("%s", model.LoginAdvice(key.User))
	}
	if client := model.ClientIP(r.RemoteAddr); !key.Covers([]string{client}) {
		return nil, model.Errorf(model.CodeDenied, "this API key isn't allowed from %s", client)
	}

	g.keyUsage.record(key, now)
	return key, nil
}

// checkReadOnly keeps a read-only key from making changes or opening a terminal.
func checkReadOnly(r *http.Request, caller Principal) error {
	readMethod := r.Method == http.MethodGet || r.Method == http.MethodHead
	onlyReads := readMethod && r.Header.Get("Upgrade") == ""
	if caller.ReadOnly && !onlyReads {
		return model.Errorf(model.CodeDenied, "this API key is read-only").
			Advise("Use another key to make changes or open a terminal")
	}
	return nil
}

// drainerRequest matches the method and escaped path of each request that a drain key is allowed to make. Monitoring
// tools use drain keys to take GPUs out of service.
var drainerRequest = regexp.MustCompile(
	`^(GET /berth/v1/devices(/[^/]+)?|POST /berth/v1/devices/[^/]+/(drain|enable))$`)

var errDrainOnly = model.Errorf(model.CodeDenied, "this API key can only list, drain and enable GPUs")

// checkDrainer returns an error if the caller has a drain key and the request doesn't match drainerRequest.
func checkDrainer(r *http.Request, caller Principal) error {
	if caller.Role == model.RoleDrainer && !drainerRequest.MatchString(r.Method+" "+r.URL.EscapedPath()) {
		return errDrainOnly
	}
	return nil
}

var errServicesOnly = model.Errorf(model.CodeDenied, "this API key can only call services").
	Advise("Use it with a URL below %s/v1 or %s/NAME", model.ModelsPath, model.ServicesPath)

// checkServicesOnly keeps a key that's meant for calling services from using the rest of the API.
func checkServicesOnly(r *http.Request, caller Principal) error {
	if caller.ServicesOnly && !IsServicePath(r.URL.Path) {
		return errServicesOnly
	}
	return nil
}

// findKey returns the key with the given ID and hash, or nil if there is none. Another server may have just created the
// key, so findKey syncs with the leader before giving up. Each sync counts against the rate limit for the client's
// address.
func (g *Gate) findKey(r *http.Request, id, hash string) (*model.Key, error) {
	if k := matchKey(g.api.Cluster.View(), id, hash); k != nil {
		return k, nil
	}
	if err := g.countRequest(connlimit.NameOfAddress(r.RemoteAddr)); err != nil {
		return nil, err
	}
	return matchKey(g.api.Cluster.Current(r.Context()), id, hash), nil
}

func matchKey(view state.View, id, hash string) *model.Key {
	if k := view.Key(id); k != nil && subtle.ConstantTimeCompare([]byte(k.Hash), []byte(hash)) == 1 {
		return k
	}
	return nil
}
