package access

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/test/support/tier"
)

// annsProvider signs everybody in as ann.
type annsProvider struct{ LoginProvider }

func (annsProvider) FinishLogin(context.Context, LoginFlow, string) (TokenClaims, error) {
	return TokenClaims{User: "ann"}, nil
}

// A link to the sign-in leads only to berth's own page.
func TestReturnPath(t *testing.T) {
	for _, to := range []string{"/ui/", "/ui/runs", "/ui/runs/", "/ui/runs?a=/../b", "/ui/#/../b", "/ui/!~"} {
		if got := returnPath(to); got != to {
			t.Errorf("%q leads to %q", to, got)
		}
	}
	for _, to := range []string{"", "/", "/uix", "//evil.example/ui/", "/ui/../metrics", "/ui//x", "/ui/a b", "/ui/\x1f", "/ui/\x7f", `/ui/\evil`} {
		if got := returnPath(to); got != uiPath {
			t.Errorf("%q leads to %q", to, got)
		}
	}
	if got := localPath("/a b"); got != "/a b" {
		t.Errorf("the path of a page with a blank became %q", got)
	}
	if _, ok := parseWebAppName(strings.Repeat("a", model.MaxSlug)); !ok {
		t.Error("the longest label leads to no page")
	}
}

func TestForgedCallbacks(t *testing.T) {
	g := newGate(t, 0, new(time.Time))
	g.config.LoginProvider = annsProvider{}
	flow := flowCookie{LoginFlow: LoginFlow{State: "s"}, ExpiresAt: time.Unix(1, 0)}
	for query, purpose := range map[string]string{"state=s&code=c": codePurpose, "state=s&error=denied": flowPurpose} {
		r := newRequest("GET", "/?"+query, "Cookie", "berth_login="+g.sealer.seal(purpose, flow))
		if _, _, err := g.readCallback(r); model.CodeOf(err) != model.CodeUnauthorized {
			t.Errorf("%s with a cookie for %q: %v", query, purpose, err)
		}
	}
	if g.sealer.open("a", g.sealer.seal("a", "a text"), &session{}) {
		t.Error("a text was read as a session")
	}
	if g.IsWebApp(newRequest("GET", "https://nb./")) {
		t.Error("a server without a domain has pages on its TLS port")
	}
}

func (annsProvider) Host() string { return "provider.example" }

// A sign-in at the identity provider issues credentials for the time of its session.
func TestRestrictionsOfASignIn(t *testing.T) {
	tier.Invariant(t)
	now := time.Unix(1_700_000_000, 0)
	g := newGate(t, 1, &now)
	g.config.LoginProvider = annsProvider{}
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, callbackPath+"?state=s&code=c", http.NoBody)
	flow := flowCookie{LoginFlow: LoginFlow{State: "s"}, ExpiresAt: now.Add(flowTime)}
	r.AddCookie(&http.Cookie{Name: cookieName(r, loginCookie), Value: g.sealer.seal(flowPurpose, flow)})
	if _, s, err := g.readCallback(r); err != nil || !s.Principal.GrantsUntil.Equal(now.Add(maxSessionTime)) {
		t.Errorf("the session %+v, %v", s, err)
	}
}
