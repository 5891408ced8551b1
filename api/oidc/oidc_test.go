package oidc

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"

	"berth/api/access"
	"berth/model"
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
