package oidc

import (
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"berth/api/access"
	"berth/model"
	"berth/test/support/tier"
)

// The server can't tell a bad token from a good one while the issuer doesn't return its
// keys. go-oidc reports that only by the text of an error.
func TestIssuerWithoutKeys(t *testing.T) {
	mux := http.NewServeMux()
	issuer := httptest.NewServer(mux)
	defer issuer.Close()
	mux.HandleFunc("/.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"issuer":%q,"jwks_uri":%q}`, issuer.URL, issuer.URL+"/keys")
	})
	mux.HandleFunc("/keys", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) })
	v, err := New(Config{Issuer: issuer.URL, Audience: "berth"})
	if err != nil {
		t.Fatal(err)
	}
	encode := func(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }
	payload := fmt.Sprintf(`{"iss":%q,"aud":"berth","sub":"ann","exp":%d}`, issuer.URL, time.Now().Add(time.Hour).Unix())
	token := encode(`{"alg":"RS256","kid":"1"}`) + "." + encode(payload) + "." + encode("signature")
	if _, err := v.Verify(t.Context(), token); model.CodeOf(err) != model.CodeUnavailable {
		t.Errorf("got %v, want %s", err, model.CodeUnavailable)
	}
}

// Strangers can start a sign-in, which asks the issuer. Users with tokens don't wait for the answer.
func TestTokensDontWaitForSignIns(t *testing.T) {
	began, answer := make(chan struct{}), make(chan struct{})
	issuer := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		close(began)
		<-answer
	}))
	defer issuer.Close()
	v, err := New(Config{Issuer: issuer.URL, Audience: "berth"})
	if err != nil {
		t.Fatal(err)
	}
	v.http.Timeout = 0
	v.keys = &oidc.StaticKeySet{}
	login, err := NewLogin(v, LoginConfig{ClientID: "berth"})
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error)
	go func() {
		_, err := login.LoginURL(t.Context(), access.LoginFlow{})
		ended <- err
	}()
	<-began
	if _, err := v.Verify(t.Context(), "x.y.z"); model.CodeOf(err) != model.CodeUnauthorized {
		t.Errorf("got %v, want %s", err, model.CodeUnauthorized)
	}
	close(answer)
	if err := <-ended; model.CodeOf(err) != model.CodeUnavailable {
		t.Errorf("the sign-in without an answer: %v", err)
	}
}

// Each claim can make a token invalid. The keys of the issuer are fetched once for all tokens.
func TestClaims(t *testing.T) {
	tier.Invariant(t)
	public, private, _ := ed25519.GenerateKey(nil)
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.EdDSA, Key: private}, nil)
	if err != nil {
		t.Fatal(err)
	}
	var fetched atomic.Int32
	mux := http.NewServeMux()
	issuer := httptest.NewServer(mux)
	defer issuer.Close()
	mux.HandleFunc("/.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"issuer":%q,"jwks_uri":%q}`, issuer.URL, issuer.URL+"/keys")
	})
	mux.HandleFunc("/keys", func(w http.ResponseWriter, _ *http.Request) {
		fetched.Add(1)
		_ = json.NewEncoder(w).Encode(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: public}}})
	})
	expiry := time.Unix(1_700_000_000, 0)
	v, err := New(Config{Issuer: issuer.URL, Audience: "berth", UserClaim: "email", WorkspaceClaim: "team", RoleClaim: "roles", AdminRole: "root",
		Now: func() time.Time { return expiry.Add(-time.Second) }})
	if err != nil {
		t.Fatal(err)
	}
	member := &access.TokenClaims{User: "ann@lab", Workspace: "lab", DecidesRole: true, ExpiresAt: expiry}
	for _, c := range []struct {
		claim string
		value any
		want  *access.TokenClaims // nil: the token is invalid
	}{
		{"email_verified", true, member}, {"email_verified", false, nil}, {"email_verified", "false", nil},
		{"email_verified", nil, nil}, {"email_verified", "true", nil}, {"email_verified", 1, nil}, {"email", "root", nil}, {"email", "@lab", nil},
		{"email", "", nil}, {"email", []string{"ann", "bob"}, nil}, {"team", "", nil}, {"team", []string{"lab", "other"}, nil},
		{"iss", "https://other.example", nil}, {"aud", "other", nil}, {"exp", expiry.Unix() - 2, nil},
		{"roles", "", member}, {"roles", "root", &access.TokenClaims{User: "ann@lab", Admin: true, DecidesRole: true, ExpiresAt: expiry}},
		{"roles", []string{"member", "owner"}, &access.TokenClaims{User: "ann@lab", Workspace: "lab", Role: model.RoleOwner, DecidesRole: true, ExpiresAt: expiry}},
	} {
		claims := map[string]any{"iss": issuer.URL, "aud": "berth", "exp": expiry.Unix(), "email": "ann@lab", "email_verified": true, "team": "lab"}
		claims[c.claim] = c.value
		token, err := jwt.Signed(signer).Claims(claims).Serialize()
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		got, err := v.Verify(ctx, token)
		cancel()
		if c.want == nil && model.CodeOf(err) != model.CodeUnauthorized || c.want != nil && (err != nil || got != *c.want) {
			t.Errorf("%s = %v: %+v, %v", c.claim, c.value, got, err)
		}
	}
	if n := fetched.Load(); n != 1 {
		t.Errorf("the keys were fetched %d times", n)
	}
}

// No name at the provider is the name of another user of the cluster.
func TestUserNames(t *testing.T) {
	tier.Invariant(t)
	longest := strings.Repeat("a", model.MaxName-len(userPrefix))
	for name, want := range map[string]string{
		"root": "oidc:root", "key-abc": "oidc:key-abc", "uid:0": "oidc:uid:0", "oidc:root": "oidc:oidc:root", "ann@lab": "oidc:ann@lab",
		"Jürgen M": "oidc:Jürgen M", longest: userPrefix + longest, longest + "a": "", "ann ": "", " ann": "", "ann\n": "", "a\u200bnn": "", "ann\ufffd": "",
	} {
		if got, err := (&Verifier{config: Config{UserClaim: "sub"}}).userOf(map[string]any{"sub": name}); got != want || (err == nil) != (want != "") {
			t.Errorf("%q is user %q, %v", name, got, err)
		}
	}
	const claim = "https://lab.example/email"
	if got, err := (&Verifier{config: Config{UserClaim: claim}}).userOf(map[string]any{claim: "ann@lab", "email_verified": true}); err == nil {
		t.Errorf("the verification of another claim makes user %s", got)
	}
}

func TestIncompleteConfig(t *testing.T) {
	for _, c := range []Config{{Audience: "berth"}, {Issuer: "https://issuer.example"}} {
		if _, err := New(c); err == nil {
			t.Errorf("%+v is accepted", c)
		}
	}
}

// Symmetric keys and keys for encryption don't verify tokens.
func TestKeysOfAFile(t *testing.T) {
	public, _, _ := ed25519.GenerateKey(nil)
	file := filepath.Join(t.TempDir(), "keys.json")
	for i, key := range []jose.JSONWebKey{{Key: public}, {Key: public, Use: "enc"}, {Key: []byte("shared")}} {
		text, _ := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{key}})
		if err := os.WriteFile(file, text, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := New(Config{JWKSFile: file, Audience: "berth"}); (err == nil) != (i == 0) {
			t.Errorf("%s: %v", text, err)
		}
	}
}
