package integration

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"berth/api"
	"berth/api/access"
	"berth/api/apitest"
	"berth/model"
	"berth/test/support/tier"
)

const (
	secretHeader = "X-Berth-Proxy-Secret"
	proxied      = "http://gpu.example.com"
)

func withProxy(c *api.Config) {
	c.Proxy = &access.Proxy{URL: &url.URL{Scheme: "https", Host: "gpu.example.com"}, Secret: "secret"}
	c.RequestsPerSecond = 1
}

// Only a proxy with the secret names the address of a client. Other proxies on this host are refused.
func TestOnlyTheProxyNamesClients(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	key := r.key(`{"kind":"admin","allowed_ips":["198.51.100.7"]}`).Secret
	ask := func(ctx context.Context, base string, header ...string) testResponse {
		return apitest.Request(ctx, r.api.Handler(), "GET", base+"/berth/v1/nodes", "", append(header, "X-Api-Key", key)...)
	}
	wantProblem(t, ask(t.Context(), proxied, secretHeader, "", "X-Forwarded-For", "198.51.100.7"), 403, model.CodeDenied, "no [proxy] section")
	r.restart(withProxy)
	for _, client := range []string{"198.51.100.7", "192.0.2.1, 198.51.100.7", "198.51.100.7:4711", "::ffff:198.51.100.7"} {
		if a := ask(t.Context(), proxied, secretHeader, "secret", "X-Forwarded-For", client); a.Status != 200 {
			t.Errorf("%s: %d %s", client, a.Status, a.Body)
		}
	}
	root := access.WithPrincipal(t.Context(), access.Principal{User: admin, Role: model.RoleClusterAdmin})
	for _, c := range []struct {
		ctx                        context.Context
		base, secret, client, want string
	}{
		{t.Context(), proxied, "secret", "198.51.100.7, 192.0.2.1", "allowed from 192.0.2.1"},
		{t.Context(), proxied, "secret", "", "doesn't end with the client's IP address"},
		{t.Context(), proxied, "secre", "198.51.100.7", "doesn't match the secret"},
		{t.Context(), proxied, "", "198.51.100.7", "doesn't match the secret"},
		{t.Context(), "http://localhost", "secret", "198.51.100.7", "Host header"},
		{t.Context(), "http://evilgpu.example.com", "secret", "198.51.100.7", "Host header"},
		{root, proxied, "secret", "198.51.100.7", "control socket"},
	} {
		wantProblem(t, ask(c.ctx, c.base, secretHeader, c.secret, "X-Forwarded-For", c.client), 403, model.CodeDenied, c.want)
	}
	for _, name := range []string{"X-Forwarded-For", "X-Real-IP", "Forwarded", "X-Forwarded-Proto", "X-Forwarded-Host"} {
		for _, ctx := range []context.Context{t.Context(), root} {
			wantProblem(t, apitest.Request(ctx, r.api.Handler(), "GET", "/metrics", "", name, "198.51.100.7"), 403, model.CodeDenied, "didn't send the")
		}
	}
	wantProblem(t, apitest.Request(t.Context(), r.api.Handler(), "GET", proxied+"/metrics", ""), 401, model.CodeUnauthorized, "requires an API key")

	old, w := httptest.NewRequestWithContext(t.Context(), "GET", proxied+"/livez", nil), httptest.NewRecorder()
	old.ProtoMinor, old.Header = 0, http.Header{secretHeader: {"secret"}, "X-Forwarded-For": {"192.0.2.1"}}
	r.api.Handler().ServeHTTP(w, old)
	wantProblem(t, apitest.Recorded(w), 403, model.CodeDenied, "HTTP/1.0")
}

// A client who guesses keys doesn't use up the rate of the proxy's other clients.
func TestRateOfAClientOfTheProxy(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	r.now = func() time.Time { return r.At }
	r.restart(withProxy)
	guess := func(client int) int {
		return apitest.Request(t.Context(), r.api.Handler(), "GET", proxied+"/berth/v1/nodes", "",
			secretHeader, "secret", "X-Forwarded-For", fmt.Sprint("192.0.2.", client), "X-Api-Key", "berth_x_y").Status
	}
	for range 10 {
		guess(1)
	}
	if same, other := guess(1), guess(2); same != 429 || other != 401 {
		t.Errorf("the same client gets status %d, another client %d", same, other)
	}
}

// A browser may sign in at the proxy while the pages are at the TLS port of a server, or the other way round.
func TestWebAppsBesideTheProxy(t *testing.T) {
	p := newWebAppRig(t, "")
	open := func(b *browser) testResponse {
		b.signInWithKey(p.key(`{"kind":"user","user":"ann"}`).Secret)
		return b.send("GET", "/ui/open?app=nb", "")
	}
	throughProxy := []string{secretHeader, "secret", "X-Forwarded-For", "192.0.2.1"}
	for webApps, b := range map[string]*browser{
		"gpu.example.com": {rig: p.rig, url: "https://gpu-1.example.com:7181"},
		"gpu.lab:7181":    {rig: p.rig, url: proxied, header: throughProxy},
	} {
		p.restart(withProxy, func(c *api.Config) { c.PublicURL, c.RequestsPerSecond = &url.URL{Scheme: "https", Host: webApps}, 0 })
		if to := open(b).Header.Get("Location"); !strings.HasPrefix(to, "https://"+p.nb.ID+"."+webApps+"/") {
			t.Errorf("%s leads to %s, but the pages are at %s", b.url, to, webApps)
		}
	}

	// Without a domain for the pages, only browsers on this host can open them.
	const local = "127.0.0.1:7180"
	p.restart(withProxy, func(c *api.Config) { c.LocalURL, c.RequestsPerSecond = &url.URL{Scheme: "http", Host: local}, 0 })
	remote := &browser{rig: p.rig, url: proxied, header: throughProxy}
	wantProblem(t, open(remote), 404, model.CodeNotFound, "berth port-forward")
	if got := remote.code().URL; got != "http://"+local {
		t.Errorf("berth ui on the server prints %s", got)
	}
	if got := decode[model.LoginCode](t, remote.send("POST", api.BasePath+"/login-codes", ""), 201).URL; got != "https://gpu.example.com" {
		t.Errorf("a client of the proxy gets a code for %s", got)
	}
}

// Certificates and browsers don't accept all host names with underscores, so such pages have the id of their instance.
func TestWebAppsOfASlugWithUnderscores(t *testing.T) {
	r := newRig(t)
	r.restart(func(c *api.Config) { c.LocalURL = &url.URL{Scheme: "http", Host: "127.0.0.1:7180"} })
	r.workspaceOf("ann", "my_team")
	inst := decode[model.Instance](t, r.request("POST", "instances",
		`{"name":"nb","workspace":"my_team","template":{"name":"demo"},"ports":[{"name":"page","number":"80","protocol":"HTTP"}]}`), 201)
	r.Place(inst.Run)
	r.SetPhase(inst.Run, model.PhaseRunning, "running")
	shown := decode[model.InstanceEndpoints](t, r.request("GET", "instances/"+inst.ID+"/access", ""), 200)
	if len(shown.Endpoints) != 1 || shown.Endpoints[0].WebAppURL != "http://"+inst.ID+".localhost:7180" {
		t.Errorf("the endpoints are %+v", shown.Endpoints)
	}
}
