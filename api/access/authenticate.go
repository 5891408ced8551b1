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

// Authenticate adds the caller to the request's context. The order of precedence is: a credential in the request's
// headers, the identity of the connection, a session cookie.
func (g *Gate) Authenticate(r *http.Request) context.Context {
	ctx := r.Context()
	if g.api.Cluster == nil && HasCredential(r) { // a worker can't check keys
		return ctx
	}

	var (
		caller Principal
		s      session
		err    error
	)

	switch text := credential(r.Header); {
	case text != "":
		caller, s, err = g.authenticateCredential(r, text)
	case hasIdentity(ctx):
		if err := checkSocketRequest(r); err != nil {
			return WithAuthError(ctx, err)
		}
		return ctx
	case usesSession(r):
		caller, s, err = g.authenticateSession(r)
	default:
		return ctx
	}

	if err == nil {
		err = cmp.Or(checkReadOnly(r, caller), checkDrainer(r, caller), checkServicesOnly(r, caller))
	}
	if err != nil {
		return WithAuthError(ctx, err)
	}
	return withCredential(ctx, caller, s)
}

// hasIdentity reports whether the connection itself identifies the caller, as on the control socket.
func hasIdentity(ctx context.Context) bool {
	_, ok := ctx.Value(principalKey{}).(Principal)
	return ok || ctx.Value(authErrorKey{}) != nil
}

// HasCredential reports whether a request has an API key, a token or a session.
func HasCredential(r *http.Request) bool { return credential(r.Header) != "" || usesSession(r) }

func credential(h http.Header) string {
	if key := h.Get("X-Api-Key"); isAPIKey(key) && !strings.Contains(h.Get("Authorization"), "berth_") { // Authorization may be for a container
		return key
	}
	if scheme, text, ok := strings.Cut(h.Get("Authorization"), " "); ok && strings.EqualFold(scheme, "Bearer") {
		return strings.TrimSpace(text)
	}
	return cmp.Or(h.Get("Authorization"), h.Get("X-Api-Key")) // authenticateCredential refuses an unknown scheme
}

func isAPIKey(text string) bool { return strings.HasPrefix(text, "berth_") }

// authenticateCredential returns the owner of an API key or token, and the session that a browser
// can get for this credential.
func (g *Gate) authenticateCredential(r *http.Request, text string) (Principal, session, error) {
	if model.IsRunToken(text) || RunOf(r.Context()) != "" {
		return g.authenticateRun(r, text)
	}
	if g.config.TokenVerifier != nil && !isAPIKey(text) {
		return g.authenticateToken(r.Context(), text)
	}

	k, err := g.validKey(r, text)
	if err != nil {
		return Principal{}, session{}, err
	}

	p := Principal{
		User:         k.User,
		Role:         model.RoleMember,
		Key:          k.ID,
		Workspace:    k.Workspace,
		ReadOnly:     k.ReadOnly,
		ReadContents: k.ReadContents,
		ServicesOnly: k.ServicesOnly,
	}

	switch k.Kind {
	case model.KeyAdmin:
		p.Role = model.RoleClusterAdmin
	case model.KeyDrain:
		p.Role = model.RoleDrainer
	case model.KeyMetrics:
		p.Role = ""
		p.MetricsOnly = true
	}
	return p, session{Key: text, ExpiresAt: k.ExpiresAt}, nil
}

// validKey returns the stored API key for the credential text, if the client may use the key now.
func (g *Gate) validKey(r *http.Request, text string) (*model.Key, error) {
	id, secret, ok := model.ParseKey(text)
	if !ok {
		return nil, model.Errorf(model.CodeUnauthorized, "invalid API key: must start with berth_")
	}

	k, err := g.findKey(r, id, model.HashKey(secret))
	switch {
	case err != nil:
		return nil, err
	case k == nil:
		return nil, model.Errorf(model.CodeUnauthorized, "unknown API key")
	}

	now := g.api.Now()
	if status := k.Status(now); status != "valid" {
		return nil, model.Errorf(model.CodeUnauthorized, "this API key is %s", status).Advise("%s", model.LoginAdvice(k.User))
	}
	if client := model.ClientIP(r.RemoteAddr); !k.Covers([]string{client}) {
		return nil, model.Errorf(model.CodeDenied, "this API key isn't allowed from %s", client)
	}

	g.keyUsage.record(k, now)
	return k, nil
}

// checkReadOnly refuses changes and terminals with a read-only key.
func checkReadOnly(r *http.Request, caller Principal) error {
	isReading := (r.Method == http.MethodGet || r.Method == http.MethodHead) && r.Header.Get("Upgrade") == ""
	if caller.ReadOnly && !isReading {
		return model.Errorf(model.CodeDenied, "this API key is read-only").Advise("Use another key to make changes or open a terminal")
	}
	return nil
}

// drainerRequest matches the method and the escaped path of the requests that an API key of the kind drain permits.
var drainerRequest = regexp.MustCompile(`^(GET /berth/v1/devices(/[^/]+)?|POST /berth/v1/devices/[^/]+/(drain|enable))$`)

var errDrainOnly = model.Errorf(model.CodeDenied, "this API key can only list, drain and enable GPUs")

// checkDrainer limits an API key of the kind drain, with which a monitoring tool takes GPUs out of use.
func checkDrainer(r *http.Request, caller Principal) error {
	if caller.Role == model.RoleDrainer && !drainerRequest.MatchString(r.Method+" "+r.URL.EscapedPath()) {
		return errDrainOnly
	}
	return nil
}

var errServicesOnly = model.Errorf(model.CodeDenied, "this API key can only call services").
	Advise("Use it with a URL below %s/v1 or %s/NAME", model.ModelsPath, model.ServicesPath)

func checkServicesOnly(r *http.Request, caller Principal) error {
	if caller.ServicesOnly && !IsServicePath(r.URL.Path) {
		return errServicesOnly
	}
	return nil
}

// findKey returns nil when no key has this id and hash. Another server may have created the key
// a moment ago, so findKey asks the leader for an unknown key. The rate limit of the client's
// address applies to such questions.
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
