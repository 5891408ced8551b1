package remoteapi

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"berth/api"
	"berth/api/client"
	"berth/api/oidc"
	"berth/model"
	"berth/test/support/tier"
)

// provider is an identity provider.
type provider struct {
	*httptest.Server
	key  *ecdsa.PrivateKey
	down atomic.Bool

	nonceSuffix string                 // makes the tokens of addLogin invalid
	prompt      atomic.Pointer[string] // the parameter of the last sign-in

	// idClaims and userInfo hold further claims of the ID token, and the answer of the userinfo endpoint. While userInfo
	// is nil, the endpoint fails.
	idClaims, userInfo atomic.Pointer[tokenClaims]
	hasUserInfo        bool
}

func newProvider(t *testing.T) *provider {
	t.Helper()
	p := &provider{key: newKey(t)}
	mux := http.NewServeMux()
	mux.HandleFunc("/.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		if p.down.Load() {
			http.Error(w, "out to lunch", http.StatusServiceUnavailable)
			return
		}
		config := map[string]string{
			"issuer": p.URL, "jwks_uri": p.URL + "/keys", "authorization_endpoint": p.URL + "/authorize", "token_endpoint": p.URL + "/token",
		}
		if p.hasUserInfo {
			config["userinfo_endpoint"] = p.URL + "/userinfo"
		}
		_ = json.NewEncoder(w).Encode(config)
	})
	mux.HandleFunc("/userinfo", func(w http.ResponseWriter, r *http.Request) {
		info := p.userInfo.Load()
		if info == nil || r.Header.Get("Authorization") == "" {
			http.Error(w, "out to lunch", http.StatusServiceUnavailable)
			return
		}
		_ = json.NewEncoder(w).Encode(info)
	})
	p.addLogin(t, mux)
	mux.HandleFunc("/keys", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(keySet(t, p.key)) })
	p.Server = httptest.NewServer(mux)
	t.Cleanup(p.Close)
	return p
}

func newKey(t *testing.T) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func keySet(t *testing.T, key *ecdsa.PrivateKey) []byte {
	t.Helper()
	text, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: key.Public(), KeyID: "one", Use: "sig", Algorithm: "ES256"}}})
	if err != nil {
		t.Error(err)
	}
	return text
}

type tokenClaims map[string]any

// token returns a signed token for berth that is valid for a day, unless the claims say
// otherwise.
func token(t *testing.T, issuer string, algorithm jose.SignatureAlgorithm, key any, c tokenClaims) string {
	t.Helper()
	all := tokenClaims{"iss": issuer, "aud": "berth", "exp": time.Now().Add(24 * time.Hour).Unix()}
	for name, value := range c {
		all[name] = value
	}
	text, err := json.Marshal(all)
	if err != nil {
		t.Fatal(err)
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: algorithm, Key: key}, (&jose.SignerOptions{}).WithHeader("kid", "one"))
	if err != nil {
		t.Fatal(err)
	}
	signed, err := signer.Sign(text)
	if err != nil {
		t.Fatal(err)
	}
	compact, err := signed.CompactSerialize()
	if err != nil {
		t.Fatal(err)
	}
	return compact
}

// startWithOIDC starts a cluster that accepts the tokens of a provider. ask sends a request
// with a token.
func startWithOIDC(t *testing.T, c oidc.Config) (admin *client.Client, ask func(token, path string) (int, string)) {
	t.Helper()
	c.Audience = "berth"
	v, err := oidc.New(c)
	if err != nil {
		t.Fatal(err)
	}
	_, address, admin := startServer(t, func(a *api.Config) { a.TokenVerifier = v })
	web := httpClient(t, "h2")
	return admin, func(token, path string) (int, string) {
		t.Helper()
		res, text, err := get(t.Context(), web, "https://"+address+"/berth/v1/"+path, token)
		if err != nil {
			t.Fatal(err)
		}
		return res.StatusCode, text
	}
}

func TestTokens(t *testing.T) {
	tier.Invariant(t)
	p := newProvider(t)
	p.down.Store(true)
	admin, ask := startWithOIDC(t, oidc.Config{Issuer: p.URL, UserClaim: "email", RoleClaim: "roles", AdminRole: "gpu-admins"})
	good := token(t, p.URL, jose.ES256, p.key, tokenClaims{"email": "anna@lab", "email_verified": true})
	if status, text := ask(good, "workspaces"); status != 503 || !strings.Contains(text, "out to lunch") {
		t.Errorf("while the provider is down: %d %s", status, text)
	}
	p.down.Store(false)
	unsigned := base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." + strings.Split(good, ".")[1] + "."
	for _, test := range []struct {
		name, token string
		status      int
		says        string
	}{
		{"a good one", good, 200, `"items":[]`},
		{"an admin's", token(t, p.URL, jose.ES256, p.key,
			tokenClaims{"email": "root@lab", "email_verified": true, "roles": []string{"staff", "gpu-admins"}}), 200, "default"},
		{"an expired one", token(t, p.URL, jose.ES256, p.key, tokenClaims{"email": "a", "exp": 1}), 401, "expired at 1970"},
		{"for another program", token(t, p.URL, jose.ES256, p.key, tokenClaims{"email": "a", "aud": "wiki"}), 401, "audience"},
		{"of another provider", token(t, "https://evil.lab", jose.ES256, p.key, tokenClaims{"email": "a"}), 401, "issuer"},
		{"signed by somebody else", token(t, p.URL, jose.ES256, newKey(t), tokenClaims{"email": "a"}), 401, "signature"},
		{"signed with what everybody knows", token(t, p.URL, jose.HS256, keySet(t, p.key), tokenClaims{"email": "a"}), 401, "algorithm"},
		{"not signed", unsigned, 401, "none"},
		{"of nobody", token(t, p.URL, jose.ES256, p.key, nil), 401, "email"},
		{"of who says to be anna", token(t, p.URL, jose.ES256, p.key, tokenClaims{"email": "anna@lab", "email_verified": false}), 401, "isn't verified"},
		{"with a text instead of a truth value",
			token(t, p.URL, jose.ES256, p.key, tokenClaims{"email": "anna@lab", "email_verified": "false"}), 401, "isn't verified"},
		{"silent about the address", token(t, p.URL, jose.ES256, p.key, tokenClaims{"email": "anna@lab"}), 401, "email_verified must be true"},
		{"no token", "hello", 401, "token"},
	} {
		if status, text := ask(test.token, "workspaces"); status != test.status || !strings.Contains(text, test.says) {
			t.Errorf("%s: %d %s, want %d and %q", test.name, status, text, test.status, test.says)
		}
	}
	if status, text := ask(createKey(t, admin, model.KeyAdmin), "workspaces"); status != 200 {
		t.Errorf("an API key beside tokens: %d %s", status, text)
	}
}

// The role in a token is the role in the cluster.
func TestTokenDecidesMembership(t *testing.T) {
	key, file := newKey(t), filepath.Join(t.TempDir(), "keys.json")
	if err := os.WriteFile(file, keySet(t, key), 0o600); err != nil {
		t.Fatal(err)
	}
	admin, ask := startWithOIDC(t, oidc.Config{JWKSFile: file, WorkspaceClaim: "team", RoleClaim: "role"})
	of := func(user, team, role string) string {
		return token(t, "anybody", jose.ES256, key, tokenClaims{"sub": user, "team": team, "role": role})
	}
	if _, err := admin.Workspaces.Create(t.Context(), model.CreateWorkspaceRequest{Slug: "research"}); err != nil {
		t.Fatal(err)
	}
	as := func(user, role string) int {
		status, _ := ask(of(user, "research", role), "workspaces/research/members")
		return status
	}
	for _, role := range []string{"member", "owner", "admin"} {
		if status := as("anna", role); status != 200 {
			t.Errorf("as %s: %d", role, status)
		}
		_, text := ask(of("carl", "research", "member"), "workspaces/research/members")
		if !strings.Contains(text, `"user":"oidc:anna","role":"`+role+`"`) {
			t.Errorf("a token that says %s leaves %s", role, text)
		}
	}
	if status, text := ask(of("bob", "research", ""), "workspaces/research"); status != 404 {
		t.Errorf("who is no member, and has no role by the token: %d %s", status, text)
	}
	if status, text := ask(of("anna", "default", ""), "workspaces/research"); status != 404 {
		t.Errorf("a token for another workspace: %d %s", status, text)
	}
	if status, text := ask(of("anna", "nowhere", "owner"), "workspaces"); status != 403 || !strings.Contains(text, "nowhere") {
		t.Errorf("a token for no workspace: %d %s", status, text)
	}
	// The provider changes its keys while the server runs.
	old := of("anna", "research", "admin")
	key = newKey(t)
	if err := os.WriteFile(file, keySet(t, key), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chtimes(file, time.Time{}, time.Now().Add(time.Minute)); err != nil { // file times are coarse
		t.Fatal(err)
	}
	if status, _ := ask(old, "workspaces"); status != 401 {
		t.Errorf("a token by an old key: %d", status)
	}
	if status, _ := ask(of("anna", "research", "admin"), "workspaces"); status != 200 {
		t.Errorf("a token by the new key: %d", status)
	}
}

// Whoever gets a name at the provider, or a slug in berth, doesn't get what belongs to others of this name.
func TestNamesOfOthers(t *testing.T) {
	tier.Invariant(t)
	p, ctx := newProvider(t), t.Context()
	verifier, err := oidc.New(oidc.Config{Issuer: p.URL, Audience: "berth", WorkspaceClaim: "team", RoleClaim: "role"})
	if err != nil {
		t.Fatal(err)
	}
	_, address, admin := startServer(t, func(a *api.Config) { a.TokenVerifier = verifier })
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	web := httpClient(t, "h2")
	send := func(credential, method, path, body string, want int) {
		t.Helper()
		r, err := http.NewRequestWithContext(ctx, method, "https://"+address+"/berth/v1/"+path, strings.NewReader(body))
		must(nil, err)
		r.Header = http.Header{"Authorization": {"Bearer " + credential}, "Content-Type": {"application/json"}}
		res, err := web.Do(r)
		must(nil, err)
		defer res.Body.Close()
		if text, _ := io.ReadAll(res.Body); res.StatusCode != want {
			t.Errorf("%s %s %s: %d %s, want %d", method, path, body, res.StatusCode, text, want)
		}
	}
	of := func(user, team, role string) string {
		return token(t, p.URL, jose.ES256, p.key, tokenClaims{"sub": user, "team": team, "role": role})
	}
	must(admin.Workspaces.Create(ctx, model.CreateWorkspaceRequest{Slug: "staff"}))
	must(admin.Members("staff").Create(ctx, model.AddMemberRequest{User: "eve", Role: model.RoleOwner}))
	status, err := admin.Status(ctx)
	must(nil, err)
	for _, user := range []string{status.User, "eve"} { // the user of the control socket, and a user with an API key
		send(of(user, "staff", ""), "GET", "workspaces/staff", "", 404)
	}

	must(admin.UpdateCluster(ctx, model.UpdateClusterRequest{Creation: new(model.CreationByAnyone)}, 0))
	eve, err := admin.CreateKey(ctx, model.CreateKeyRequest{Kind: model.KeyUser, User: "eve"})
	must(nil, err)
	send(eve.Secret, "POST", "workspaces", `{"slug":"vision"}`, 201)
	send(eve.Secret, "PATCH", "workspaces/staff", `{"slug":"speech","slug_unconfirmed":false}`, 200)
	for _, team := range []string{"vision", "speech"} {
		send(eve.Secret, "PATCH", "workspaces/"+team, `{"slug_unconfirmed":false}`, 403)
		send(of("anna", team, "member"), "GET", "workspaces", "", 403)
		if members, err := admin.Members(team).List(ctx, client.ListOptions{}); err != nil || strings.Contains(fmt.Sprint(members), "anna") {
			t.Errorf("the members of %s: %v, %v", team, members, err)
		}
	}
	vision, err := admin.Workspaces.Get(ctx, "vision")
	must(nil, err)
	send(of("anna", vision.ID, "member"), "GET", "workspaces/vision", "", 200)
	must(admin.Workspaces.Update(ctx, "speech", model.UpdateWorkspaceRequest{SlugUnconfirmed: new(false)}, 0))
	send(eve.Secret, "PATCH", "workspaces/speech", `{"slug":"speech","description":"the slug stays"}`, 200)
	send(of("anna", "speech", "member"), "GET", "workspaces/speech", "", 200)
	send(eve.Secret, "DELETE", "workspaces/speech", "", 204)
	send(eve.Secret, "POST", "workspaces", `{"slug":"speech"}`, 201)
	send(of("anna", "speech", "member"), "GET", "workspaces", "", 403)
}
