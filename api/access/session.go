package access

import (
	"cmp"
	"context"
	"crypto/rand"
	"net/http"
	"strings"
	"time"

	"berth/model"
	"berth/state"
)

// maxSessionTime is the longest life of a browser's session.
const maxSessionTime = 12 * time.Hour

// session is the content of a session cookie: the caller in whose name a browser sends requests. Servers
// store only the IDs of sessions that have signed out: the cookie is encrypted, and any server can decrypt the cookie.
type session struct {
	// ID is shared by a browser's session cookie and its web app cookies, so that signing out ends all of them.
	ID string `json:"id,omitempty"`
	// Key is the caller's API key. Each request is checked like a request with this key, so
	// changes of the key count at once.
	Key       string    `json:"key,omitempty"`
	Principal Principal `json:"principal,omitzero"` // caller without an API key
	ExpiresAt time.Time `json:"expires_at"`         // zero: no limit (see limitTime)
	IssuedAt  time.Time `json:"issued_at,omitzero"` // of the token or the sign-in
}

// sessionKey is the context key of the session that the caller's credential allows. Requests without a
// credential, whose caller is known by the connection, have none.
type sessionKey struct{}

// withCredential sets the caller of a request with a credential, and the session that the credential allows.
func withCredential(ctx context.Context, caller Principal, s session) context.Context {
	return context.WithValue(WithPrincipal(ctx, caller), sessionKey{}, s)
}

// sessionOf returns the caller of a request, and the session that a browser can get from the caller.
func sessionOf(ctx context.Context) (Principal, session, error) {
	caller, err := PrincipalOf(ctx)
	if err != nil {
		return Principal{}, session{}, err
	}
	if s, ok := ctx.Value(sessionKey{}).(session); ok {
		return caller, s, nil
	}
	return caller, session{Principal: caller}, nil
}

// usesSession reports whether a request has a session cookie, and a path for which the cookie is valid. These are the
// paths that berth's web UI uses: the native API and the sign-in.
func usesSession(r *http.Request) bool {
	return hasSession(r) && (strings.HasPrefix(r.URL.Path, apiPath) || r.URL.Path == sessionPath || r.URL.Path == openPath)
}

func hasSession(r *http.Request) bool {
	_, err := r.Cookie(cookieName(r, sessionCookie))
	return err == nil
}

// authenticateSession returns the caller of a request with a session cookie.
func (g *Gate) authenticateSession(r *http.Request) (Principal, session, error) {
	if !isSameOrigin(r) || !isOwnHost(r) {
		return Principal{}, session{}, errCrossOrigin
	}

	var s session
	if !g.openCookie(r, sessionCookie, cookieName(r, sessionCookie), &s) {
		return Principal{}, session{}, model.Errorf(model.CodeUnauthorized, "your session is no longer valid").Advise("Sign in again")
	}
	if !s.ExpiresAt.After(g.api.Now()) {
		return Principal{}, session{}, model.Errorf(model.CodeUnauthorized, "your session has expired").Advise("Sign in again")
	}

	caller, err := g.callerOfSession(r, s)
	return caller, s, err
}

// callerOfSession returns the caller with the present rights of the API key.
func (g *Gate) callerOfSession(r *http.Request, s session) (Principal, error) {
	caller := s.Principal
	if s.Key != "" {
		var err error
		if caller, _, err = g.authenticateCredential(r, s.Key); err != nil {
			return caller, err
		}
	}
	return caller, s.checkEnded(g.api.Cluster.View(), caller)
}

// checkEnded refuses a session that was ended early, by signing out or by the removal of its user.
func (s session) checkEnded(v state.View, caller Principal) error {
	if v.HasSignedOut(caller.User, s.ID) {
		return model.Errorf(model.CodeUnauthorized, "you've signed out").Advise("Sign in again")
	}
	return s.checkRemoval(v)
}

// checkRemoval refuses a session or a token whose user was removed after it was issued. A session with an API key is
// skipped, because the key itself is checked at each request.
func (s session) checkRemoval(v state.View) error {
	if s.Key == "" && state.WasRemovedSince(v, s.Principal.StateCaller(), s.IssuedAt) {
		return model.Errorf(model.CodeUnauthorized, "user %s was removed after this session started", s.Principal.User).Advise("Sign in again")
	}
	return nil
}

// limitTime returns s with a time of issue, and with an expiry time of at most maxSessionTime from now.
func (s session) limitTime(now time.Time) session {
	if s.IssuedAt.IsZero() {
		s.IssuedAt = now
	}
	if latest := now.Add(maxSessionTime); s.ExpiresAt.IsZero() || s.ExpiresAt.After(latest) {
		s.ExpiresAt = latest
	}
	return s
}

// startSession sets the session cookie. A session that replaces another one keeps its ID, so that signing out also ends
// the web app cookies from before.
func (g *Gate) startSession(w http.ResponseWriter, r *http.Request, s session) session {
	s = s.limitTime(g.api.Now())
	s.ID = rand.Text()
	if _, old, err := g.authenticateSession(r); err == nil {
		s.ID = cmp.Or(old.ID, s.ID)
	}
	setCookie(w, r, sessionCookie, g.sealer.seal(cookieName(r, sessionCookie), s), s.ExpiresAt.Sub(g.api.Now()))
	return s
}

// SignInAs signs the browser of a request in as a user, and redirects to berth's web UI. The caller of SignInAs has
// checked that the client may act as this user.
func (g *Gate) SignInAs(w http.ResponseWriter, r *http.Request, user Principal) {
	g.startSession(w, r, session{Principal: user})
	redirect(w, r, uiPath)
}
