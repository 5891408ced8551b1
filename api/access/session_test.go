package access

import (
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"berth/model"
)

// newRequest returns a request to this host. header holds pairs of name and value.
func newRequest(method, target string, header ...string) *http.Request {
	r := httptest.NewRequest(method, target, nil)
	if strings.HasPrefix(target, "/") {
		r.Host = "localhost"
	}
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	return r
}

// Sessions, codes and sign-ins are valid before their expiry, and not at that time.
func TestExpiryBoundaries(t *testing.T) {
	start := time.Unix(1_700_000_000, 0)
	now := start
	g := newGate(t, 0, &now)
	g.config.LoginProvider = annsProvider{}
	s := session{Principal: Principal{User: "ann", Role: model.RoleMember}, ExpiresAt: start.Add(time.Minute)}
	withCookie := func(kind, purpose string, content any) *http.Request {
		r := newRequest("GET", "/?state=s&code=c", "Sec-Fetch-Site", "same-origin")
		r.AddCookie(&http.Cookie{Name: cookieName(r, kind), Value: g.sealer.seal(purpose, content)})
		return r
	}
	for name, use := range map[string]func() error{
		"session": func() error {
			_, _, err := g.authenticateSession(withCookie(sessionCookie, "berth_session", s))
			return err
		},
		"session of a page": func() error {
			_, _, err := g.findVisitor(withCookie(webAppCookie, "berth_webapp nb", s), webAppName{label: "nb"}, &model.Instance{})
			return err
		},
		"sign-in at the provider": func() error {
			_, _, err := g.readCallback(withCookie(loginCookie, flowPurpose, flowCookie{LoginFlow: LoginFlow{State: "s"}, ExpiresAt: s.ExpiresAt}))
			return err
		},
		"code": func() error {
			_, err := g.redeemCode(codePurpose, g.sealer.seal(codePurpose, loginCode{ID: now.String(), IssuedAt: start, ExpiresAt: s.ExpiresAt}))
			return err
		},
	} {
		if now = s.ExpiresAt.Add(-1); use() != nil {
			t.Errorf("%s before its end: %v", name, use())
		}
		if now = s.ExpiresAt; model.CodeOf(use()) != model.CodeUnauthorized {
			t.Errorf("%s at its end: %v", name, use())
		}
	}
	for state, want := range map[string]model.Code{"s": "", "other": model.CodeUnauthorized} {
		flow := flowCookie{LoginFlow: LoginFlow{State: state}, ExpiresAt: now.Add(1)}
		if _, _, err := g.readCallback(withCookie(loginCookie, flowPurpose, flow)); model.CodeOf(err) != want {
			t.Errorf("a sign-in with the state %q: %v", state, err)
		}
	}
}

func TestLongestSession(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	latest := now.Add(maxSessionTime)
	for _, c := range []struct{ credential, want time.Time }{{time.Time{}, latest}, {latest.Add(1), latest}, {latest.Add(-1), latest.Add(-1)}} {
		if got := (session{ExpiresAt: c.credential}).limitTime(now).ExpiresAt; !got.Equal(c.want) {
			t.Errorf("a credential until %s gives a session until %s, want %s", c.credential, got, c.want)
		}
	}
}

func TestCookieAttributes(t *testing.T) {
	for kind, want := range map[string]http.SameSite{
		sessionCookie: http.SameSiteStrictMode, loginCookie: http.SameSiteLaxMode, webAppCookie: http.SameSiteLaxMode,
	} {
		for prefix, connection := range map[string]*tls.ConnectionState{"berth_": nil, "__Host-berth_": {}} {
			w := httptest.NewRecorder()
			setCookie(w, &http.Request{TLS: connection}, kind, "x", time.Minute)
			if c := w.Result().Cookies()[0]; c.Name != prefix+kind || c.SameSite != want || c.Secure != (connection != nil) || !c.HttpOnly || c.MaxAge != 60 {
				t.Errorf("cookie %s%s: %v", prefix, kind, c)
			}
		}
	}
}
