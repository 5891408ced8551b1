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

// maxSessionTime is the maximum lifetime of a browser session.
const maxSessionTime = 12 * time.Hour

// session is the payload of a session cookie, and identifies the caller that a browser acts as. The cookie is encrypted
// and any server can decrypt it, so servers don't store sessions. They only store the IDs of those that signed out.
type session struct {
	// ID is shared by a browser's session cookie and its web app cookies, so that signing out ends all of them.
	ID string `json:"id,omitempty"`
	// Key is the caller's API key. Each request is checked as if it carried this key, so changes to the key take effect
	// immediately.
	Key string `json:"key,omitempty"`
	// Principal is the caller if there's no API key.
	Principal Principal `json:"principal,omitzero"`
	// ExpiresAt is zero for a credential that never expires. limitTime caps it before the session is sent to a browser.
	ExpiresAt time.Time `json:"expires_at"`
	// IssuedAt is when the token was issued or the user signed in.
	IssuedAt time.Time `json:"issued_at,omitzero"`
}

// sessionKey is the context key for the session that goes with the caller's credential. It isn't set if the caller is
// identified by the connection instead.
type sessionKey struct{}

// withCredential returns a context that carries a caller who presented a credential, and that credential's session.
func withCredential(ctx context.Context, caller Principal, s session) context.Context {
	return context.WithValue(WithPrincipal(ctx, caller), sessionKey{}, s)
}

// sessionOf returns the caller of a request, and the session that a browser would get to act as that caller.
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

// usesSession reports whether a request has a session cookie and is for a path that accepts one. Sessions are accepted
// only on the paths that the web UI needs: the native API and sign-in.
func usesSession(r *http.Request) bool {
	path := r.URL.Path
	acceptsCookie := strings.HasPrefix(path, apiPath) || path == sessionPath || path == openPath
	return acceptsCookie && hasSession(r)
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
		return Principal{}, session{}, model.Errorf(model.CodeUnauthorized, "your session is no longer valid").
			Advise("Sign in again")
	}
	if !s.ExpiresAt.After(g.api.Now()) {
		return Principal{}, session{}, model.Errorf(model.CodeUnauthorized, "your session has expired").
			Advise("Sign in again")
	}

	caller, err := g.callerOfSession(r, s)
	return caller, s, err
}

// callerOfSession returns a session's caller. If the session holds an API key, the caller has the key's current
// permissions.
func (g *Gate) callerOfSession(r *http.Request, s session) (Principal, error) {
	caller := s.Principal
	if s.Key != "" {
		var err error
		caller, _, err = g.authenticateCredential(r, s.Key)
		if err != nil {
			return caller, err
		}
	}
	return caller, s.checkEnded(g.api.Cluster.View(), caller)
}

// checkEnded returns an error if the session ended early because its user signed out, was demoted or was removed.
func (s session) checkEnded(v state.View, caller Principal) error {
	if v.HasSignedOut(caller.User, s.ID) {
		return model.Errorf(model.CodeUnauthorized, "you've signed out").Advise("Sign in again")
	}
	if err := s.checkDemotion(v); err != nil {
		return err
	}
	return s.checkRemoval(v)
}

// checkRemoval returns an error if the user was removed after the session or token was issued. It skips sessions that
// hold an API key, because the key itself is checked on every request.
func (s session) checkRemoval(v state.View) error {
	if s.Key == "" && state.WasRemovedSince(v, s.Principal.StateCaller(), s.IssuedAt) {
		return model.Errorf(model.CodeUnauthorized, "user %s was removed after this session started", s.Principal.User).
			Advise("Sign in again")
	}
	return nil
}

// limitTime returns a copy of s that expires at most maxSessionTime from now. It also sets IssuedAt if that's missing.
func (s session) limitTime(now time.Time) session {
	if s.IssuedAt.IsZero() {
		s.IssuedAt = now
	}

	latest := now.Add(maxSessionTime)
	if s.ExpiresAt.IsZero() || s.ExpiresAt.After(latest) {
		s.ExpiresAt = latest
	}
	return s
}

// startSession sets the session cookie. If the browser already has a session, the new one takes over its ID, so that
// signing out also ends the web app cookies that were issued earlier.
func (g *Gate) startSession(w http.ResponseWriter, r *http.Request, s session) session {
	s = s.limitTime(g.api.Now())
	s.ID = rand.Text()
	if _, previous, err := g.authenticateSession(r); err == nil {
		s.ID = cmp.Or(previous.ID, s.ID)
	}

	sealed := g.sealer.seal(cookieName(r, sessionCookie), s)
	lifetime := s.ExpiresAt.Sub(g.api.Now())
	setCookie(w, r, sessionCookie, sealed, lifetime)
	return s
}

// SignInAs signs the browser in as user and redirects it to the web UI. It doesn't check that the client is allowed to
// act as that user, so check that first.
func (g *Gate) SignInAs(w http.ResponseWriter, r *http.Request, user Principal) {
	g.startSession(w, r, session{Principal: user})
	redirect(w, r, uiPath)
}
