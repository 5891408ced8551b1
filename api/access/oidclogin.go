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

// LoginProvider signs people in at an identity provider (OpenID Connect, authorization code flow with
// PKCE).
type LoginProvider interface {
	// Host names the provider for people.
	Host() string
	// LoginURL returns the address of the provider's sign-in page.
	LoginURL(ctx context.Context, f LoginFlow) (string, error)
	// FinishLogin exchanges the provider's code for the identity of the person.
	FinishLogin(ctx context.Context, f LoginFlow, code string) (TokenClaims, error)
}

// LoginFlow has the values that LoginURL and FinishLogin share in one sign-in.
type LoginFlow struct {
	State    string `json:"state"`    // sent to the provider and back
	Nonce    string `json:"nonce"`    // part of the identity token
	Verifier string `json:"verifier"` // secret behind the challenge of PKCE
	Redirect string `json:"redirect"` // address of the callback
}

const (
	oidcPath     = "/ui/oidc/"
	callbackPath = oidcPath + "callback"
	// flowTime is how long a person may take at the provider.
	flowTime    = 10 * time.Minute
	flowPurpose = "sign-in at the identity provider"
)

// flowCookie is the content of the cookie that a browser keeps while the person is at the provider.
type flowCookie struct {
	LoginFlow
	To        string    `json:"to"` // path of the page to show afterwards
	ExpiresAt time.Time `json:"expires_at"`
}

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

// finishProviderLogin starts the session when the provider sends the person back.
func (g *Gate) finishProviderLogin(w http.ResponseWriter, r *http.Request) {
	flow, s, err := g.readCallback(r)
	if err != nil {
		g.api.WriteError(w, r, err)
		return
	}
	setCookie(w, r, loginCookie, "", -time.Second)
	g.startSession(w, r, s)
	redirect(w, r, flow.To)
}

func (g *Gate) readCallback(r *http.Request) (flow flowCookie, s session, err error) {
	query := r.URL.Query()
	valid := g.openCookie(r, loginCookie, flowPurpose, &flow) && flow.ExpiresAt.After(g.api.Now())
	switch {
	case !valid || subtle.ConstantTimeCompare([]byte(flow.State), []byte(query.Get("state"))) != 1:
		return flow, s, model.Errorf(model.CodeUnauthorized,
			"sign-in took longer than %s or was started in another browser", words.Duration(flowTime)).
			Advise("Sign in again at %s%s", originOf(r), uiPath)
	case query.Get("code") == "":
		return flow, s, model.Errorf(model.CodeUnauthorized, "%s rejected the sign-in: %.100q %.300q",
			g.config.LoginProvider.Host(), query.Get("error"), query.Get("error_description"))
	}

	claims, err := g.config.LoginProvider.FinishLogin(r.Context(), flow.LoginFlow, query.Get("code"))
	if err != nil {
		return flow, s, err
	}

	// The token's expiry limits how long the token itself is accepted, often some minutes. The session
	// lasts as long as any other.
	s = s.limitTime(g.api.Now())
	claims.IssuedAt = s.IssuedAt
	claims.ExpiresAt = s.ExpiresAt
	s.Principal, err = g.callerOfClaims(r.Context(), claims)
	return flow, s, err
}

// returnPath returns an address to which a browser may go after the sign-in: a path below /ui/. Any other address
// becomes the start page, so that a link to the sign-in can't lead to another site.
func returnPath(to string) string {
	file, _, _ := strings.Cut(to, "?")
	file, _, _ = strings.Cut(file, "#")
	isPlain := localPath(to) == to && !strings.Contains(to, " ")
	if !isPlain || !strings.HasPrefix(file, uiPath) || path.Clean(file) != strings.TrimSuffix(file, "/") {
		return uiPath
	}
	return to
}
