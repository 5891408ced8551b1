package access

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"net/http"
	"path"
	"strings"
	"time"

	"berth/internal/words"
	"berth/model"
)

// LoginProvider signs users in through an identity provider, using the OpenID Connect authorization code flow with
// PKCE.
type LoginProvider interface {
	// Host returns the provider's hostname, for display to users.
	Host() string
	// LoginURL returns the URL of the provider's sign-in page.
	LoginURL(ctx context.Context, f LoginFlow) (string, error)
	// FinishLogin exchanges the provider's code for the user's identity.
	FinishLogin(ctx context.Context, f LoginFlow, code string) (TokenClaims, error)
}

// LoginFlow holds the values that LoginURL and FinishLogin share during one sign-in.
type LoginFlow struct {
	State    string `json:"state"`    // echoed back by the provider
	Nonce    string `json:"nonce"`    // included in the ID token
	Verifier string `json:"verifier"` // PKCE code verifier
	Redirect string `json:"redirect"` // callback URL

	// Reauthenticate makes the provider ask for credentials even if the browser still has a session there.
	Reauthenticate bool `json:"-"`
}

const (
	oidcPath     = "/ui/oidc/"
	callbackPath = oidcPath + "callback"
	// flowTime is how long a user has to sign in at the provider.
	flowTime = 10 * time.Minute
	// signedOutTime is how long a browser remembers a sign-out. Chrome keeps no cookie for longer.
	signedOutTime = 400 * 24 * time.Hour
	// flowPurpose labels an encrypted flowCookie, so that it can't be passed off as any other encrypted value.
	flowPurpose = "sign-in at the identity provider"
)

// flowCookie is the payload of the cookie that the browser keeps while the user signs in at the provider.
type flowCookie struct {
	LoginFlow
	To        string    `json:"to"` // path of the page to show afterward
	ExpiresAt time.Time `json:"expires_at"`
}

// startProviderLogin redirects the browser to the identity provider's sign-in page.
func (g *Gate) startProviderLogin(w http.ResponseWriter, r *http.Request) {
	if !isOwnHost(r) {
		g.api.WriteError(w, r, errCrossOrigin)
		return
	}

	flow := flowCookie{
		LoginFlow: LoginFlow{
			State:    rand.Text(),
			Nonce:    rand.Text(),
			Verifier: rand.Text() + rand.Text(),
			Redirect: originOf(r) + callbackPath,

			// Signing out doesn't end the session at the provider, and somebody else may be at the computer now.
			Reauthenticate: len(r.CookiesNamed(cookieName(r, signedOutCookie))) > 0,
		},
		To:        returnPath(r.URL.Query().Get("to")),
		ExpiresAt: g.api.Now().Add(flowTime),
	}

	address, err := g.config.LoginProvider.LoginURL(r.Context(), flow.LoginFlow)
	if err != nil {
		g.api.WriteError(w, r, err)
		return
	}

	setCookie(w, r, loginCookie, g.sealer.seal(flowPurpose, flow), flowTime)
	http.Redirect(w, r, address, http.StatusFound)
}

// finishProviderLogin starts a session when the provider redirects the browser back.
func (g *Gate) finishProviderLogin(w http.ResponseWriter, r *http.Request) {
	flow, s, err := g.readCallback(r)
	if err != nil {
		g.api.WriteError(w, r, err)
		return
	}

	setCookie(w, r, loginCookie, "", -time.Second) // delete the cookie
	setCookie(w, r, signedOutCookie, "", -time.Second)
	g.startSession(w, r, s)
	redirect(w, r, flow.To)
}

// readCallback verifies the provider's callback, and returns the sign-in that it completes and the session to start.
func (g *Gate) readCallback(r *http.Request) (flow flowCookie, s session, err error) {
	query := r.URL.Query()
	opened := g.openCookie(r, loginCookie, flowPurpose, &flow)
	valid := opened && flow.ExpiresAt.After(g.api.Now())
	sameState := subtle.ConstantTimeCompare([]byte(flow.State), []byte(query.Get("state"))) == 1
	if !valid || !sameState {
		return flow, s, model.Errorf(model.CodeUnauthorized,
			"sign-in took longer than %s or was started in another browser", words.Duration(flowTime)).
			Advise("Sign in again at %s%s", originOf(r), uiPath)
	}
	if query.Get("code") == "" {
		return flow, s, model.Errorf(model.CodeUnauthorized, "%s rejected the sign-in: %.100q %.300q",
			g.config.LoginProvider.Host(), query.Get("error"), query.Get("error_description"))
	}

	claims, err := g.config.LoginProvider.FinishLogin(r.Context(), flow.LoginFlow, query.Get("code"))
	if err != nil {
		return flow, s, g.rejectToken(r.Context(), err)
	}

	// The ID token often expires within minutes, but that only limits how long the token itself is accepted. Give the
	// session the normal lifetime, and use its times in place of the token's.
	s = s.limitTime(g.api.Now())
	claims.IssuedAt = s.IssuedAt
	claims.RoleAt = s.IssuedAt
	claims.ExpiresAt = s.ExpiresAt
	s.Principal, err = g.callerOfClaims(r.Context(), claims)
	return flow, s, err
}

// returnPath returns where to send the browser after it signs in. That's target if it's a path under /ui/, and
// otherwise the start page. This keeps a sign-in link from redirecting to another site.
func returnPath(target string) string {
	pathOnly, _, _ := strings.Cut(target, "?")
	pathOnly, _, _ = strings.Cut(pathOnly, "#")

	local := localPath(target) == target && !strings.Contains(target, " ")
	clean := path.Clean(pathOnly) == strings.TrimSuffix(pathOnly, "/")
	if !local || !strings.HasPrefix(pathOnly, uiPath) || !clean {
		return uiPath
	}
	return target
}
