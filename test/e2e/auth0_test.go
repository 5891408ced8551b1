package e2e

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

// These values are the ones in the guide's instructions for exls.
const (
	auth0ClientID = "your-client-id"
	auth0UserID   = "auth0|6553f1c2"
)

// auth0Tenant stands in for Auth0's device code flow. Its only user approves every login immediately.
type auth0Tenant struct {
	t      *testing.T
	key    jose.JSONWebKey
	domain string
	expiry time.Time // expiry is when all of the tenant's tokens expire.
}

// startAuth0Tenant serves a tenant on localhost. The file has the TLS certificate and its key.
func startAuth0Tenant(t *testing.T, certificateFile string) *auth0Tenant {
	t.Helper()
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	certificate, err := tls.LoadX509KeyPair(certificateFile, certificateFile)
	if err != nil {
		t.Fatal(err)
	}

	mux := http.NewServeMux()
	server := httptest.NewUnstartedServer(mux)
	a := &auth0Tenant{
		t:      t,
		key:    jose.JSONWebKey{Key: key, KeyID: "one", Use: "sig", Algorithm: string(jose.RS256)},
		domain: strings.Replace(server.Listener.Addr().String(), "127.0.0.1", "localhost", 1),
		expiry: time.Now().Add(2 * time.Hour).Truncate(time.Second),
	}
	mux.HandleFunc("GET /.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		a.respond(w, map[string]any{"issuer": a.issuer(), "jwks_uri": a.issuer() + ".well-known/jwks.json"})
	})
	mux.HandleFunc("GET /.well-known/jwks.json", func(w http.ResponseWriter, _ *http.Request) {
		a.respond(w, jose.JSONWebKeySet{Keys: []jose.JSONWebKey{a.key.Public()}})
	})
	mux.HandleFunc("POST /oauth/device/code", a.startLogin)
	mux.HandleFunc("POST /oauth/token", a.issueTokens)

	server.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}}
	server.StartTLS()
	t.Cleanup(server.Close)
	return a
}

func (a *auth0Tenant) issuer() string {
	return "https://" + a.domain + "/"
}

func (a *auth0Tenant) startLogin(w http.ResponseWriter, r *http.Request) {
	if r.FormValue("client_id") != auth0ClientID {
		http.Error(w, "unknown client", http.StatusForbidden)
		return
	}

	// Using the requested audience as the device code saves the tenant from keeping state.
	a.respond(w, map[string]any{
		"device_code":               r.FormValue("audience"),
		"user_code":                 "ABCD-EFGH",
		"verification_uri":          a.issuer() + "activate",
		"verification_uri_complete": a.issuer() + "activate?user_code=ABCD-EFGH",
		"expires_in":                900,
		"interval":                  1,
	})
}

// issueTokens returns an access token for the API and an ID token for the application. As with Auth0, only the ID
// token has the user's profile.
func (a *auth0Tenant) issueTokens(w http.ResponseWriter, r *http.Request) {
	audiences := []string{r.FormValue("device_code"), a.issuer() + "userinfo"}
	a.respond(w, map[string]any{
		"access_token": a.sign(map[string]any{"aud": audiences}),
		"id_token":     a.sign(map[string]any{"aud": auth0ClientID, "email": "anna@lab.example", "nickname": "anna"}),
		"scope":        "openid profile email",
		"token_type":   "Bearer",
		"expires_in":   int(time.Until(a.expiry).Seconds()),
	})
}

// sign returns a token for the user with the given extra claims.
func (a *auth0Tenant) sign(claims map[string]any) string {
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.RS256, Key: a.key}, nil)
	if err != nil {
		a.t.Error(err)
		return ""
	}

	standard := jwt.Claims{
		Issuer:   a.issuer(),
		Subject:  auth0UserID,
		IssuedAt: jwt.NewNumericDate(time.Now()),
		Expiry:   jwt.NewNumericDate(a.expiry),
	}
	token, err := jwt.Signed(signer).Claims(standard).Claims(claims).Serialize()
	if err != nil {
		a.t.Error(err)
	}
	return token
}

func (a *auth0Tenant) respond(w http.ResponseWriter, body any) {
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(body); err != nil {
		a.t.Error(err)
	}
}
