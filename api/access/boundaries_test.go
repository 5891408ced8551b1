package access

import (
	"context"
	"crypto/tls"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"berth/api/apitest"
	"berth/model"
	"berth/state"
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
			_, _, err := g.findVisitor(withCookie(pageCookie, "berth_page nb", s), pageName{label: "nb"}, &model.Instance{})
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

// annsProvider signs everybody in as ann.
type annsProvider struct{ LoginProvider }

func (annsProvider) FinishLogin(context.Context, LoginFlow, string) (TokenClaims, error) {
	return TokenClaims{User: "ann"}, nil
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
		sessionCookie: http.SameSiteStrictMode, loginCookie: http.SameSiteLaxMode, pageCookie: http.SameSiteLaxMode,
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

func TestKindsOfRequests(t *testing.T) {
	mayRead := func(r *http.Request) bool { return checkReadOnly(r, Principal{ReadOnly: true}) == nil }
	isFromSocketUser := func(r *http.Request) bool { return checkSocketRequest(r) == nil }
	const site, mode, dest = "Sec-Fetch-Site", "Sec-Fetch-Mode", "Sec-Fetch-Dest"
	for i, c := range []struct {
		is   func(*http.Request) bool
		r    *http.Request
		want bool
	}{
		{mayRead, newRequest("GET", "/"), true},
		{mayRead, newRequest("HEAD", "/"), true},
		{mayRead, newRequest("POST", "/"), false},
		{mayRead, newRequest("GET", "/", "Upgrade", "websocket"), false},
		{isSameOrigin, newRequest("GET", "/", site, "none"), true},
		{isSameOrigin, newRequest("POST", "/", site, "none"), false},
		{isSameOrigin, newRequest("GET", "/", site, "none", "Upgrade", "websocket"), false},
		{isNavigation, newRequest("GET", "/", mode, "navigate", dest, "document"), true},
		{isNavigation, newRequest("POST", "/", mode, "navigate", dest, "document"), false},
		{isNavigation, newRequest("GET", "/", mode, "cors", dest, "document"), false},
		{isNavigation, newRequest("GET", "/", mode, "navigate", dest, "iframe"), false},
		{isOwnHost, newRequest("GET", "http://[::1]:7180/"), true},
		{isOwnHost, newRequest("GET", "http://10.0.0.1/"), false},
		{isOwnHost, newRequest("GET", "http://berth/"), false},
		{isFromSocketUser, newRequest("GET", "http://berth/"), true},
		{isFromSocketUser, newRequest("GET", "http://127.0.0.1/"), true},
		{isFromSocketUser, newRequest("GET", "http://evil.example/"), false},
		{isRootServiceWorker, newRequest("GET", "/sw.js", "Service-Worker", "script"), true},
		{isRootServiceWorker, newRequest("GET", "/lab/sw.js", "Service-Worker", "script"), false},
		{isRootServiceWorker, newRequest("GET", "/sw.js"), false},
		{usesSession, newRequest("GET", apiPath+"me", "Cookie", "berth_session=x"), true},
		{usesSession, newRequest("GET", "/metrics", "Cookie", "berth_session=x"), false},
		{usesSession, newRequest("GET", apiPath+"me"), false},
		{HasCredential, newRequest("GET", "/", "X-Api-Key", "berth_x"), true},
		{HasCredential, newRequest("GET", sessionPath, "Cookie", "berth_session=x"), true},
		{HasCredential, newRequest("GET", sessionPath), false},
	} {
		if got := c.is(c.r); got != c.want {
			t.Errorf("case %d, %s %s %v: %t", i, c.r.Method, c.r.URL, c.r.Header, got)
		}
	}
}

func TestAddressOfAClient(t *testing.T) {
	for address, want := range map[string]string{"10.0.0.1:5": "10.0.0.1", "[::1]:5": "127.0.0.1", "@": "127.0.0.1", "[::2]:5": "::2"} {
		if got := model.ClientIP(address); got != want {
			t.Errorf("%s: %s, want %s", address, got, want)
		}
	}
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
	if _, ok := parsePageName(strings.Repeat("a", model.MaxSlug)); !ok {
		t.Error("the longest label leads to no page")
	}
}

func TestWhoMayReadMetrics(t *testing.T) {
	remote := WithRemoteClient(t.Context())
	for name, c := range map[string]struct {
		ctx  context.Context
		want model.Code
	}{
		"this host":       {t.Context(), ""},
		"no key":          {remote, model.CodeUnauthorized},
		"a member":        {WithPrincipal(remote, Principal{Role: model.RoleMember}), model.CodeDenied},
		"a cluster admin": {WithPrincipal(remote, Principal{Role: model.RoleClusterAdmin}), ""},
		"a metrics key":   {WithPrincipal(remote, Principal{MetricsOnly: true}), ""},
	} {
		if err := CheckMetrics(c.ctx); model.CodeOf(err) != c.want {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := PrincipalOf(WithPrincipal(t.Context(), Principal{User: "ann"})); model.CodeOf(err) != model.CodeUnauthorized {
		t.Errorf("a caller without a role: %v", err)
	}
	inst := &model.Instance{Owner: "root"}
	for caller, want := range map[Principal]bool{{}: true, {ReadOnly: true}: false, {MetricsOnly: true}: false} {
		caller.Role = model.RoleClusterAdmin
		if got := mayUsePage(apitest.NewCluster(t).View(), caller, inst); got != want {
			t.Errorf("%+v may use a page: %t", caller, got)
		}
	}
}

// The identity provider decides the role of a user, but a token with the present role only confirms the member.
func TestRolesOfTokens(t *testing.T) {
	g := newGate(t, 0, new(time.Time))
	c := g.api.Cluster.(*apitest.Cluster)
	w := c.As(model.RoleClusterAdmin, "root", &state.CreateWorkspace{Slug: "lab"}).Object
	for i, step := range []struct {
		claimed, want model.Role
		isChange      bool
	}{
		{model.RoleMember, model.RoleMember, true}, {model.RoleMember, model.RoleMember, false},
		{model.RoleAdmin, model.RoleAdmin, true}, {"", model.RoleAdmin, false},
	} {
		before := c.View().Index()
		p, err := g.callerOf(t.Context(), TokenClaims{User: "ann", Workspace: "lab", Role: step.claimed})
		if err != nil || p != (Principal{User: "ann", Role: model.RoleMember, Workspace: w}) {
			t.Fatalf("step %d: %+v, %v", i, p, err)
		}
		if role, isChange := c.View().Member(w, "ann").Role, c.View().Index() != before; role != step.want || isChange != step.isChange {
			t.Errorf("step %d: role %s, changed: %t", i, role, isChange)
		}
	}
	c.As(model.RoleClusterAdmin, "root", &state.CreateKey{ID: "k", Kind: model.KeyUser, User: "cleo", Hash: "h"})
	c.As(model.RoleMember, "ann", &state.SetMember{Workspace: w, User: "cleo", Role: model.RoleMember, New: true})
	if _, err := g.callerOf(t.Context(), TokenClaims{User: "cleo", Workspace: w, Role: model.RoleMember}); err != nil || !c.View().Member(w, "cleo").IsConfirmed {
		t.Errorf("the identity provider hasn't confirmed a member that an admin of the workspace had added: %v", err)
	}
	c.As(model.RoleClusterAdmin, "root", &state.BlockUser{Workspace: w, User: "bob", Blocked: true})
	if _, err := g.callerOf(t.Context(), TokenClaims{User: "bob", Workspace: w, Role: model.RoleMember}); err != nil || c.View().Member(w, "bob").Role != model.RoleMember {
		t.Errorf("a blocked user without a role: %v", err)
	}
	c.As(model.RoleClusterAdmin, "root", &state.DeleteWorkspace{ID: w})
	for _, ref := range []string{w, "nowhere"} {
		if _, err := g.callerOf(t.Context(), TokenClaims{User: "ann", Workspace: ref}); model.CodeOf(err) != model.CodeDenied {
			t.Errorf("a token for workspace %s: %v", ref, err)
		}
	}
}

// A long request ends at the moment when its API key, its token or its session ends, and not before.
func TestRightsEndInTime(t *testing.T) {
	wait := func(*apitest.Cluster) { time.Sleep(time.Nanosecond) }
	propose := func(cmd state.Command) func(*apitest.Cluster) {
		return func(c *apitest.Cluster) { c.As(model.RoleClusterAdmin, "root", cmd) }
	}
	const id = "abcdefghijkl"
	for name, c := range map[string]struct {
		key        string
		ttl        int64
		hasSession bool // the caller has a browser session or a token, for an hour
		then       func(*apitest.Cluster)
		wantsEnd   bool
	}{
		"the key expires":           {id, 3600, false, wait, true},
		"the key is revoked":        {id, 0, false, propose(&state.RevokeKey{ID: id}), true},
		"the key is rotated":        {id, 0, false, propose(&state.RotateKey{ID: id, Hash: model.HashKey("new")}), true},
		"another key changes":       {id, 0, false, propose(&state.CreateKey{ID: "bcdefghijklm", Kind: model.KeyAdmin, Hash: model.HashKey("b")}), false},
		"the session or token ends": {"", 0, true, wait, true},
		"the control socket":        {"", 0, false, wait, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			cluster := apitest.NewCluster(t)
			cluster.As(model.RoleClusterAdmin, "root", &state.CreateKey{ID: id, Kind: model.KeyAdmin, Hash: model.HashKey("a"), TTLSeconds: c.ttl})
			time.Sleep(time.Until(cluster.At))
			g := &Gate{api: API{Cluster: cluster, Now: time.Now, Shutdown: t.Context()}}
			caller, s := Principal{User: "root", Role: model.RoleClusterAdmin, Key: c.key}, session{}
			if c.hasSession {
				s.ExpiresAt = cluster.At.Add(time.Hour)
			}
			ctx, stop := g.WithRights(withCredential(t.Context(), caller, s), func(state.View, Principal) bool { return true })
			defer stop()
			time.Sleep(time.Hour - 1)
			if synctest.Wait(); ctx.Err() != nil {
				t.Fatalf("%s: the request has ended too early", name)
			}
			c.then(cluster)
			if synctest.Wait(); errors.Is(context.Cause(ctx), errRightsEnded) != c.wantsEnd {
				t.Errorf("%s: %v", name, context.Cause(ctx))
			}
		})
	}
	if key := (&model.Key{}); isSameKey(nil, key) || isSameKey(key, nil) {
		t.Error("a missing key is valid")
	}
}

// Only callers with a full burst are forgotten, and only callers with a credential have a rate.
func TestWhoHasARate(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	g := newGate(t, 1, &now)
	g.rateLimiter.allow("idle", now)
	g.rateLimiter.allow("busy", now.Add(burstWindow))
	g.rateLimiter.allow("new", now.Add(burstWindow+1))
	if callers := g.rateLimiter.callers; callers["idle"] != nil || callers["busy"] == nil {
		t.Errorf("callers after the clean-up: %v", callers)
	}
	onSocket := newRequest("GET", "/").WithContext(WithPrincipal(t.Context(), Principal{User: "ann", Role: model.RoleMember}))
	if rates := g.ratesOf(onSocket); rates != nil {
		t.Errorf("a caller on the control socket has the rates %v", rates)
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
	if g.IsPage(newRequest("GET", "https://nb./")) {
		t.Error("a server without a domain has pages on its TLS port")
	}
}

func (annsProvider) Host() string { return "provider.example" }

// A sign-in at the identity provider issues credentials for the time of its session.
func TestBoundsOfASignIn(t *testing.T) {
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
