package remoteapi

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"
	"testing"

	"github.com/go-jose/go-jose/v4"

	"berth/api"
	"berth/api/oidc"
	"berth/test/support/fakecluster"
	"berth/test/support/tier"
)

// addLogin lets people sign in at the provider as anna. The provider checks PKCE, and redirects only to
// 127.0.0.1.
func (p *provider) addLogin(t *testing.T, mux *http.ServeMux) {
	flows := map[string]url.Values{} // code → query of the sign-in
	mux.HandleFunc("/authorize", func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		flows["code-1"] = query
		p.prompt.Store(new(query.Get("prompt")))
		back := url.Values{"state": {query.Get("state")}, "code": {"code-1"}}
		http.Redirect(w, r, query.Get("redirect_uri")+"?"+back.Encode(), http.StatusFound)
	})
	mux.HandleFunc("/token", func(w http.ResponseWriter, r *http.Request) {
		flow := flows[r.PostFormValue("code")]
		delete(flows, r.PostFormValue("code"))
		challenge := sha256.Sum256([]byte(r.PostFormValue("code_verifier")))
		if flow.Get("code_challenge") != base64.RawURLEncoding.EncodeToString(challenge[:]) || flow.Get("code_challenge_method") != "S256" {
			http.Error(w, `{"error":"invalid_grant"}`, http.StatusBadRequest)
			return
		}
		claims := tokenClaims{"aud": flow.Get("client_id"), "sub": "anna", "nonce": flow.Get("nonce") + p.nonceSuffix}
		if more := p.idClaims.Load(); more != nil {
			maps.Copy(claims, *more)
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(map[string]string{"access_token": "x", "token_type": "Bearer", "id_token": token(t, p.URL, jose.ES256, p.key, claims)})
	})
}

// browser keeps cookies, and sends the headers of a browser that shows berth's page.
type browser struct {
	http.Client
	t    *testing.T
	base string
}

func newBrowser(t *testing.T, s *fakecluster.Server) *browser {
	t.Helper()
	base, err := s.Listen()
	if err != nil {
		t.Fatal(err)
	}
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	b := &browser{http.Client{Jar: jar, Transport: &http.Transport{}}, t, base}
	t.Cleanup(b.CloseIdleConnections)
	return b
}

// get returns the address after all redirects, the status and the body.
func (b *browser) get(path string) (address string, status int, text string) {
	b.t.Helper()
	req, err := http.NewRequestWithContext(b.t.Context(), http.MethodGet, b.base+path, nil)
	if err != nil {
		b.t.Fatal(err)
	}
	req.Header.Set("Sec-Fetch-Site", "same-origin")
	res, err := b.Do(req)
	if err != nil {
		b.t.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		b.t.Fatal(err)
	}
	return res.Request.URL.String(), res.StatusCode, string(body)
}

func startWithLogin(t *testing.T) (*provider, *browser) {
	t.Helper()
	p := newProvider(t)
	verifier, err := oidc.New(oidc.Config{Issuer: p.URL, Audience: "api"})
	if err != nil {
		t.Fatal(err)
	}
	login, err := oidc.NewLogin(verifier, oidc.LoginConfig{ClientID: "berth", Scopes: []string{"openid"}})
	if err != nil {
		t.Fatal(err)
	}
	s, _, _ := startServer(t, func(c *api.Config) {
		c.TokenVerifier, c.LoginProvider = verifier, login
		c.UI = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, "page ", r.URL.Path) })
	})
	return p, newBrowser(t, s)
}

func TestLoginAtTheProvider(t *testing.T) {
	tier.Invariant(t)
	p, b := startWithLogin(t)
	if _, _, text := b.get("/ui/session"); !strings.Contains(text, `"provider":"`+strings.TrimPrefix(p.URL, "http://")) {
		t.Errorf("the page isn't told about the provider: %s", text)
	}
	for to, want := range map[string]string{
		"/ui/instances?owner=me#nb": "/ui/instances?owner=me#nb", "": "/ui/", "https://evil.example/": "/ui/", "//evil.example/ui/": "/ui/",
		"/ui/../berth/v1/runs": "/ui/", `/ui/\evil.example`: "/ui/", "/ui/%0d%0aSet-Cookie": "/ui/%0d%0aSet-Cookie", "/ui//evil.example": "/ui/",
	} {
		if address, status, text := b.get("/ui/oidc/login?to=" + url.QueryEscape(to)); address != b.base+want || status != 200 {
			t.Errorf("sign in and go to %q: at %s, %d %s", to, address, status, text)
		}
	}
	if _, _, text := b.get("/ui/session"); !strings.Contains(text, `"user":"oidc:anna","role":"member"`) {
		t.Errorf("signed in: %s", text)
	}
	if _, status, text := b.get("/berth/v1/workspaces"); status != 200 {
		t.Errorf("the API: %d %s", status, text)
	}
}

// The provider still knows the person who signed out, so it must ask who is at the computer now. It asks until somebody
// has signed in, and not afterward.
func TestLoginAfterSignOut(t *testing.T) {
	p, b := startWithLogin(t)
	signIn := func(when, wantPrompt string) {
		t.Helper()
		b.get("/ui/oidc/login")
		if prompt := *p.prompt.Load(); prompt != wantPrompt {
			t.Errorf("%s, the provider got prompt=%q, want %q", when, prompt, wantPrompt)
		}
	}
	signIn("at first", "")

	signOut, err := http.NewRequestWithContext(t.Context(), http.MethodDelete, b.base+"/ui/session", nil)
	if err != nil {
		t.Fatal(err)
	}
	signOut.Header.Set("Sec-Fetch-Site", "same-origin")
	signOut.Header.Set("Origin", b.base)
	response, err := b.Do(signOut)
	if err != nil {
		t.Fatal(err)
	}
	if err := response.Body.Close(); err != nil || response.StatusCode != http.StatusNoContent {
		t.Fatalf("sign out: %s, %v", response.Status, err)
	}

	p.nonceSuffix = "x" // fails the sign-in
	signIn("after a sign-out", "login")
	p.nonceSuffix = ""
	signIn("after a failed sign-in", "login")
	signIn("after a sign-in", "")
}

// A callback counts only in the browser that has started the sign-in, and only with its own token.
func TestForgedCallbacks(t *testing.T) {
	tier.Invariant(t)
	p, b := startWithLogin(t)
	if _, status, text := b.get("/ui/oidc/callback?code=code-1&state=x"); status != 401 || !strings.Contains(text, "started in another browser") {
		t.Errorf("a callback without a sign-in: %d %s", status, text)
	}
	p.nonceSuffix = "x"
	if _, status, text := b.get("/ui/oidc/login"); status != 401 || !strings.Contains(text, "nonce doesn't match") {
		t.Errorf("a token with another nonce: %d %s", status, text)
	}
	p.nonceSuffix = ""
	if _, status, text := b.get("/ui/oidc/callback?code=code-1&state=x"); status != 401 || !strings.Contains(text, "started in another browser") {
		t.Errorf("a callback with another state: %d %s", status, text)
	}
	if _, _, text := b.get("/ui/session"); !strings.Contains(text, `"user":""`) {
		t.Errorf("after forged callbacks: %s", text)
	}
}
