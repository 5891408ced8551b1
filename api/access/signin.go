package access

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"time"

	"berth/internal/connlimit"
	"berth/model"
	"berth/state"
)

// A browser signs in to the web UI with an API key, a one-time code from `berth ui`, or an identity provider, and gets
// a session cookie in return.

const (
	uiPath      = "/ui/"
	sessionPath = "/ui/session"
	// MaxSignInBody limits the size of a sign-in request, whose caller isn't authenticated yet.
	MaxSignInBody = 16 << 10
	// signOutTimeout limits how long signing out waits for a Raft leader, because the browser doesn't delete its cookie
	// until the response arrives.
	signOutTimeout = 5 * time.Second
)

// IsSignIn reports whether path is part of the browser sign-in flow, which doesn't need a credential.
func IsSignIn(path string) bool {
	return path == sessionPath || path == openPath || strings.HasPrefix(path, oidcPath)
}

// SessionInfo tells the web UI who is signed in. User and Role are empty if nobody is.
type SessionInfo struct {
	User      string     `json:"user"`
	Role      model.Role `json:"role"` // cluster_admin or member
	Workspace string     `json:"workspace"`
	ReadOnly  bool       `json:"read_only"`
	ExpiresAt *time.Time `json:"expires_at"`
	Provider  string     `json:"provider"`          // the identity provider's hostname, if there is one
	Problem   string     `json:"problem,omitempty"` // why the browser's session is no longer valid
	IsDemo    bool       `json:"is_demo,omitempty"`
}

// Register adds the routes for the web UI, which needs no credential, and for browser sign-in. Workers serve only the
// web UI. If Config.UI is nil, the web UI's paths don't exist.
func (g *Gate) Register(mux *http.ServeMux) {
	if g.config.UI != nil {
		mux.Handle("GET "+uiPath, withUIHeaders(g.config.UI))
		mux.Handle("GET /{$}", http.RedirectHandler(uiPath, http.StatusFound))

		toWorkspace := func(w http.ResponseWriter, r *http.Request) {
			redirect(w, r, WorkspacePage(r.PathValue("slug")))
		}
		mux.HandleFunc("GET /workspace/{slug}", toWorkspace)
		mux.HandleFunc("GET /workspace/{slug}/{$}", toWorkspace)
	}

	if g.api.Cluster == nil { // this node is a worker
		return
	}

	handle := func(method, path string, h http.HandlerFunc) {
		mux.Handle(method+" "+path, withUIHeaders(h))
	}
	handle(http.MethodGet, sessionPath, g.getSession)
	handle(http.MethodPost, sessionPath, g.signIn)
	handle(http.MethodDelete, sessionPath, g.signOut)
	handle(http.MethodGet, openPath, g.openWebApp)
	if g.config.LoginProvider != nil {
		handle(http.MethodGet, oidcPath+"login", g.startProviderLogin)
		handle(http.MethodGet, callbackPath, g.finishProviderLogin)
	}
}

// WorkspacePage returns the path of the web UI page for a workspace. It doesn't check that the workspace exists,
// because only signed-in users are allowed to know that.
func WorkspacePage(ref string) string { return uiPath + "instances?workspace=" + url.QueryEscape(ref) }

// uiPolicy is the web UI's Content-Security-Policy. It allows only the UI's own files and same-origin requests. Inline
// styles are allowed because the terminal and the charts use them. Users' images are shown as blobs, after the UI has
// checked their format and size.
const uiPolicy = "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; connect-src 'self'; " +
	"img-src 'self' data: blob:; font-src 'self'; manifest-src 'self'; frame-ancestors 'none'; base-uri 'none'; " +
	"form-action 'self'"

func withUIHeaders(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Security-Policy", uiPolicy)
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Referrer-Policy", "no-referrer")
		w.Header().Set("Cross-Origin-Opener-Policy", "same-origin")
		w.Header().Set("Cross-Origin-Resource-Policy", "same-origin")
		h.ServeHTTP(w, r)
	})
}

// getSession tells the web UI who is signed in.
func (g *Gate) getSession(w http.ResponseWriter, r *http.Request) {
	caller, s, err := sessionOf(r.Context())
	info := g.describeSession(caller, s)
	if err != nil && hasSession(r) {
		info.Problem = model.ErrorOf(err).Message
	}
	writeSession(w, info)
}

func (g *Gate) describeSession(caller Principal, s session) SessionInfo {
	info := SessionInfo{
		User:      caller.User,
		Role:      caller.Role,
		Workspace: caller.Workspace,
		ReadOnly:  caller.ReadOnly,
		IsDemo:    g.config.IsDemo,
	}

	if g.config.LoginProvider != nil {
		info.Provider = g.config.LoginProvider.Host()
	}
	if !s.ExpiresAt.IsZero() {
		info.ExpiresAt = &s.ExpiresAt
	}
	return info
}

func writeSession(w http.ResponseWriter, info SessionInfo) {
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(info) // fails only when the client is gone
}

// signIn starts a session for an API key or a one-time code.
func (g *Gate) signIn(w http.ResponseWriter, r *http.Request) {
	caller, s, err := g.readSignIn(r)
	if err != nil {
		g.api.WriteError(w, r, err)
		return
	}

	s = g.startSession(w, r, s)
	writeSession(w, g.describeSession(caller, s))
}

// readSignIn checks a sign-in request, and returns its caller and the session to start.
func (g *Gate) readSignIn(r *http.Request) (caller Principal, s session, err error) {
	// Without this check, another site could sign the user in as someone else.
	if !isSameOrigin(r) || !isOwnHost(r) {
		return caller, s, errCrossOrigin
	}

	var in struct{ Key, Code string }
	d := json.NewDecoder(r.Body)
	d.DisallowUnknownFields()
	err = d.Decode(&in)
	hasKey := in.Key != ""
	hasCode := in.Code != ""
	if err != nil || hasKey == hasCode { // exactly one is required
		return caller, s, model.Errorf(model.CodeMalformed, `request body must be {"key": "berth_…"} or {"code": "…"}`)
	}

	if hasKey {
		caller, s, err = g.authenticateCredential(r, in.Key)
	} else {
		caller, s, err = g.authenticateCode(r, in.Code)
	}
	if err != nil {
		// Failed attempts count against the rate limit for the client's address.
		if limitErr := g.countRequest(connlimit.NameOfAddress(r.RemoteAddr)); limitErr != nil {
			return caller, s, limitErr
		}
		return caller, s, err
	}

	// Special-purpose keys can't sign in.
	switch {
	case caller.MetricsOnly:
		return caller, s, errMetricsOnly
	case caller.ServicesOnly:
		return caller, s, errServicesOnly
	case caller.Role == model.RoleDrainer:
		return caller, s, errDrainOnly
	}

	// Prevent login CSRF: a link on another site could contain an attacker's code and replace the user's session.
	current, err := PrincipalOf(r.Context())
	signedIn := err == nil
	if signedIn && hasCode && current.User != caller.User {
		return caller, s, model.Errorf(model.CodeConflict,
			"this sign-in code is for %s, but you're signed in as %s", caller.User, current.User).
			Advise("Sign out, then run `berth ui` again")
	}
	return caller, s, nil
}

// authenticateCode redeems a one-time code from `berth ui`, and returns its caller and session.
func (g *Gate) authenticateCode(r *http.Request, code string) (Principal, session, error) {
	s, err := g.redeemCode(codePurpose, code)
	if err != nil {
		return Principal{}, s, err
	}
	caller, err := g.callerOfSession(r, s)
	return caller, s, err
}

// signOut ends the session and deletes its cookie. It rejects cross-origin requests, so another site can't sign the
// user out.
func (g *Gate) signOut(w http.ResponseWriter, r *http.Request) {
	if err := CheckOrigin(r); err != nil {
		g.api.WriteError(w, r, err)
		return
	}

	setCookie(w, r, sessionCookie, "", -time.Second) // delete the cookie
	if g.config.LoginProvider != nil {
		setCookie(w, r, signedOutCookie, "1", signedOutTime)
	}

	// Read the cookie directly instead of calling sessionOf. If the session holds a read-only key, this DELETE request
	// has already failed authorization, and sessionOf would return that error.
	caller, s, err := g.authenticateSession(r)
	if err == nil && s.ID != "" {
		if err := g.endSession(r, caller, s); err != nil {
			g.api.WriteError(w, r, err)
			return
		}
	}
	w.WriteHeader(http.StatusNoContent)
}

// endSession makes all servers refuse a session's cookies.
func (g *Gate) endSession(r *http.Request, caller Principal, s session) error {
	// Keep going if the client disconnects, because people often close the tab right after signing out.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), signOutTimeout)
	defer cancel()

	signOut := &state.SignOut{User: caller.User, Workspace: caller.Workspace, Session: s.ID}
	if _, err := g.api.Cluster.Propose(ctx, signOut, state.Caller{Role: model.RoleSystem}); err != nil {
		return model.Errorf(model.CodeUnavailable,
			"couldn't sign you out of your notebooks and web apps: %s", model.ErrorOf(err).Message).
			Advise("On a shared computer, clear the browser's cookies")
	}
	return nil
}
