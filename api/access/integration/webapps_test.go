package integration

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"berth/api"
	"berth/api/access"
	"berth/model"
	"berth/state"
	"berth/test/support/tier"
)

// webAppRig has a running instance nb, whose page is a server of the test.
type webAppRig struct {
	*rig
	nb      model.Instance
	ann     *browser // signed in at berth; owns nb
	request func(r *http.Request)
}

// webAppAgent connects to the ports of a container.
type webAppAgent struct {
	model.NodeService
	dial func(context.Context, int) (model.Stream, error)
}

func (a webAppAgent) Dial(ctx context.Context, _ string, port int, _ model.PortUse) (model.Stream, error) {
	return a.dial(ctx, port)
}

func newWebAppRig(t *testing.T, options string) *webAppRig {
	t.Helper()
	p := &webAppRig{rig: newRig(t), request: func(*http.Request) {}}
	content := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.request(r)
		if r.URL.Path == "/events" {
			fmt.Fprintln(w, "first")
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done() // the response has no end
			return
		}
		if r.URL.Path == "/redirect" {
			w.Header().Set("Location", r.Header.Get("X-Redirect-To"))
			w.WriteHeader(http.StatusFound)
			return
		}
		if r.Header.Get("Upgrade") != "" {
			ws, err := websocket.Accept(w, r, nil)
			if err != nil {
				return
			}
			_ = ws.Write(r.Context(), websocket.MessageText, []byte("hello"))
			_ = ws.Close(websocket.StatusNormalClosure, "")
			return
		}
		for _, cookie := range []string{"domain_id=1; Domain=gpu.lab; Path=/", "berth_session=evil; Path=/", "__Host-berth_webapp=evil"} {
			w.Header().Add("Set-Cookie", cookie)
		}
		w.Header().Set("Clear-Site-Data", `"cookies"`)
		w.Header().Set("NEL", `{"report_to":"evil","max_age":31536000,"success_fraction":1.0}`)
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "page %s %s", r.URL.RequestURI(), body)
	})
	webApp, secure := httptest.NewServer(content), httptest.NewTLSServer(content)
	t.Cleanup(webApp.Close)
	t.Cleanup(secure.Close)
	listeners := map[int]net.Listener{8888: webApp.Listener, 8443: secure.Listener}
	p.Agent = webAppAgent{dial: func(ctx context.Context, port int) (model.Stream, error) {
		if listeners[port] == nil {
			return nil, model.Errorf(model.CodeUnavailable, "nothing listens at port %d", port)
		}
		conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", listeners[port].Addr().String())
		if err != nil {
			return nil, err
		}
		return conn.(*net.TCPConn), nil
	}}
	r := p.rig
	decode[model.Template](t, r.request("POST", "templates", `{"name":"notebook","image":"demo","variables":[{"name":"token","type":"secret","generate":true}],
		"env":[{"name":"TOKEN","value":"${token}"}],"ports":[{"name":"ssh","number":"22","protocol":"SSH"},{"name":"web","number":"8888","protocol":"HTTP","path":"/lab?token=${token}"},
		{"name":"board","number":"6006","protocol":"HTTP"},{"name":"secure","number":"8443","protocol":"HTTPS"}]}`), 201)
	r.As(model.RoleClusterAdmin, admin, &state.SetMember{Workspace: r.View().DefaultWorkspace().ID, User: "ann", Role: model.RoleMember, New: true})
	r.As(model.RoleClusterAdmin, admin, &state.SetMember{Workspace: r.View().DefaultWorkspace().ID, User: "bob", Role: model.RoleMember, New: true})
	p.ann = p.signedIn("ann")
	p.nb = decode[model.Instance](t, p.ann.send("POST", api.BasePath+"/instances",
		`{"name":"nb","template":{"name":"notebook"}`+options+`}`, "Content-Type", "application/json"), 201)
	r.Place(p.nb.Run)
	r.SetPhase(p.nb.Run, model.PhaseRunning, "running")
	return p
}

func (p *webAppRig) signedIn(user string) *browser {
	p.T.Helper()
	b := &browser{rig: p.rig}
	b.signInWithKey(p.key(`{"kind":"user","user":"` + user + `"}`).Secret)
	return b
}

// navigation has the headers of a browser that opens an address from a link of another site.
var navigation = []string{"Accept", "text/html", "Sec-Fetch-Site", "cross-site", "Sec-Fetch-Mode", "navigate", "Sec-Fetch-Dest", "document"}

// visit opens an address of nb like a person with the session of b, and returns a browser that shows the page.
func (p *webAppRig) visit(b *browser, path string) (*browser, testResponse) {
	p.T.Helper()
	webApp := &browser{rig: p.rig, url: "http://nb.localhost:7180"}
	login := webApp.send("GET", path, "", navigation...)
	own, ok := strings.CutPrefix(login.Header.Get("Location"), "http://127.0.0.1:7180")
	if login.Status != http.StatusFound || !ok {
		p.T.Fatalf("without a login: %d, to %q: %s", login.Status, own, login.Body)
	}
	open := b.send("GET", own, "")
	host, back, ok := strings.Cut(open.Header.Get("Location"), "/.berth/")
	if open.Status != http.StatusFound || !ok {
		p.T.Fatalf("with a session: %d, to %q: %s", open.Status, open.Header.Get("Location"), open.Body)
	}
	webApp.url = host
	a := webApp.send("GET", "/.berth/"+back, "", navigation...)
	webApp.cookie, _, _ = strings.Cut(a.Header.Get("Set-Cookie"), ";")
	return webApp, a
}

func TestWebAppLogin(t *testing.T) {
	tier.Invariant(t)
	p := newWebAppRig(t, "")
	webApp, a := p.visit(p.ann, "/")
	if to := a.Header.Get("Location"); a.Status != http.StatusFound || !strings.HasPrefix(to, "/lab?token=") || len(to) < 30 {
		t.Errorf("the login leads to %q (%d %s)", to, a.Status, a.Body)
	}
	if _, a := p.visit(p.ann, "/tree?x=a;b"); a.Header.Get("Location") != "/tree?x=a;b" {
		t.Errorf("the login forgets the path: %v", a.Header)
	}
	var seen *http.Request
	p.request = func(r *http.Request) { seen = r }
	webApp.cookie += "; other=2; __Host-berth_session=x"
	a = webApp.send("POST", "/api?x=a;b", "body")
	if string(a.Body) != "page /api?x=a;b body" {
		t.Errorf("the page answers %d %s", a.Status, a.Body)
	}
	if cookies := seen.Header.Get("Cookie"); cookies != "other=2" {
		t.Errorf("the container gets the cookies %q", cookies)
	}
	if seen.Host != "localhost:8888" || "http://"+seen.Header.Get("X-Forwarded-Host") != webApp.url ||
		seen.Header.Get("X-Forwarded-Proto") != "http" || seen.Header.Get("X-Forwarded-For") != "127.0.0.1" {
		t.Errorf("the container gets Host %s and %v", seen.Host, seen.Header)
	}
	if cookies := a.Header.Values("Set-Cookie"); len(cookies) != 1 ||
		cookies[0] != "domain_id=1; Path=/" || a.Header.Get("Clear-Site-Data")+a.Header.Get("NEL") != "" {
		t.Errorf("the container sets %q, and the header %q", cookies, a.Header.Get("Clear-Site-Data"))
	}
}

// The cookie of a page opens only this page, and no code works twice or elsewhere.
func TestWebAppCookiesAreSeparate(t *testing.T) {
	tier.Invariant(t)
	p := newWebAppRig(t, "")
	webApp, _ := p.visit(p.ann, "/")
	berth := &browser{rig: p.rig, cookie: strings.Replace(webApp.cookie, "berth_webapp", "berth_session", 1)}
	wantProblem(t, berth.send("GET", api.BasePath+"/workspaces", ""), 401, model.CodeUnauthorized)
	if a := webApp.send("GET", api.BasePath+"/workspaces", ""); !strings.HasPrefix(string(a.Body), "page ") {
		t.Errorf("the host name of a page leads to the API: %s", a.Body)
	}
	session := &browser{rig: p.rig, url: webApp.url, cookie: strings.Replace(p.ann.cookie, "berth_session", "berth_webapp", 1)}
	wantProblem(t, session.send("GET", "/", ""), 401, model.CodeUnauthorized)
	other := &browser{rig: p.rig, url: "http://6006--nb.localhost:7180", cookie: webApp.cookie}
	wantProblem(t, other.send("GET", "/", ""), 401, model.CodeUnauthorized)

	open := p.ann.send("GET", "/ui/open?app=nb", "").Header.Get("Location")
	_, login, _ := strings.Cut(open, webApp.url)
	code, _ := url.Parse(login)
	wantProblem(t, p.ann.signIn(`{"code":"`+code.Query().Get("code")+`"}`), 401, model.CodeUnauthorized, "invalid")
	wantProblem(t, other.send("GET", login, ""), 401, model.CodeUnauthorized, "invalid")
	if a := webApp.send("GET", login, ""); a.Status != http.StatusFound {
		t.Errorf("a fresh code: %d %s", a.Status, a.Body)
	}
	wantProblem(t, webApp.send("GET", login, ""), 401, model.CodeUnauthorized, "already used. Open the web app's URL again")
}

// The host names of berth and of a page can lead a browser to two servers.
func TestWebAppLoginAtAnotherServer(t *testing.T) {
	p := newWebAppRig(t, "")
	now := time.Now()
	p.now = func() time.Time { return now }
	host, login, _ := strings.Cut(p.ann.send("GET", "/ui/open?app=nb", "").Header.Get("Location"), "/.berth/")
	p.restart()
	webApp := &browser{rig: p.rig, url: host}
	if a := webApp.send("GET", "/.berth/"+login, "", navigation...); a.Status != http.StatusFound || a.Header.Get("Set-Cookie") == "" {
		t.Errorf("%d %s", a.Status, a.Body)
	}
}

// Pages of other instances have neighbouring host names. They can't act in the visitor's name.
func TestWebAppsCantUseEachOther(t *testing.T) {
	tier.Invariant(t)
	p := newWebAppRig(t, "")
	webApp, _ := p.visit(p.ann, "/")
	for name, test := range map[string]struct {
		method string
		header []string
		ok     bool
	}{
		"own script":         {"POST", []string{"Sec-Fetch-Site", "same-origin"}, true},
		"link":               {"GET", navigation, true},
		"other page":         {"POST", []string{"Sec-Fetch-Site", "same-site"}, false},
		"other page reads":   {"GET", []string{"Sec-Fetch-Site", "same-site"}, false},
		"form of other page": {"POST", navigation, false},
		"frame":              {"GET", []string{"Sec-Fetch-Site", "same-site", "Sec-Fetch-Mode", "navigate", "Sec-Fetch-Dest", "iframe"}, false},
		"other websocket":    {"GET", []string{"Sec-Fetch-Site", "", "Origin", "http://evil.localhost:7180"}, false},
	} {
		if a := webApp.send(test.method, "/x", "", test.header...); (a.Status == 200) != test.ok {
			t.Errorf("%s: %d %s", name, a.Status, a.Body)
		}
	}
	wantProblem(t, webApp.send("GET", "/sw.js", "", "Service-Worker", "script"), 403, model.CodeDenied, "service worker")
	for _, path := range []string{"/.berth/sw.js", "/%2eberth/sw.js"} {
		wantProblem(t, webApp.send("GET", path, "", "Service-Worker", "script"), 404, model.CodeNotFound)
	}
	if a := webApp.send("GET", "/static/sw.js", "", "Service-Worker", "script"); a.Status != 200 {
		t.Errorf("a service worker for a part of the page: %d %s", a.Status, a.Body)
	}
}

// An open page, or a service worker, of an earlier instance can use only the login of its own host name. A later
// instance with the same name has another one.
func TestWebAppsOfAReusedName(t *testing.T) {
	tier.Invariant(t)
	p := newWebAppRig(t, "")
	old, _ := p.visit(p.ann, "/")
	p.SetPhase(p.nb.Run, model.PhaseFailed, "exited")
	if a := p.rig.request("DELETE", "instances/"+p.nb.ID, ""); a.Status >= 300 {
		t.Fatalf("%d %s", a.Status, a.Body)
	}
	inst := decode[model.Instance](t, p.ann.send("POST", api.BasePath+"/instances",
		`{"name":"nb","template":{"name":"notebook"}}`, "Content-Type", "application/json"), 201)
	p.Place(inst.Run)
	p.SetPhase(inst.Run, model.PhaseRunning, "running")
	if now, _ := p.visit(p.ann, "/"); now.url == old.url || now.url == "http://nb.localhost:7180" {
		t.Errorf("the login to the new instance is at %s, the old one was at %s", now.url, old.url)
	}
	wantProblem(t, old.send("GET", "/", ""), 401, model.CodeUnauthorized)
}

// TestWebAppsOfANamesake checks that a colleague can neither take nor break the address of an instance, also not by
// renaming an older instance.
func TestWebAppsOfANamesake(t *testing.T) {
	p := newWebAppRig(t, "")
	create := func(name string) string {
		body := fmt.Sprintf(`{"name":%q,"template":{"name":"notebook"},"start":false}`, name)
		return decode[model.Instance](t, p.ann.send("POST", api.BasePath+"/instances", body, "Content-Type", "application/json"), 201).ID
	}
	labelOf := func(id string) string {
		inst := p.View().Instance(id)
		port := &inst.Spec.Ports[slices.IndexFunc(inst.Spec.Ports, func(p model.Port) bool { return p.HasWebApp() })]
		return strings.Replace(new(access.Gate).WebAppLabel(p.View(), inst, port), id, "ID", 1)
	}
	older := create("older")
	first := decode[model.Instance](t, p.rig.request("POST", "instances", `{"name":"web","template":{"name":"notebook"},"start":false}`), 201).ID
	decode[model.Instance](t, p.ann.send("PATCH", api.BasePath+"/instances/"+older, `{"name":"web"}`, "Content-Type", "application/json"), 200)
	if labelOf(first) != "web" || labelOf(older) != "ID" {
		t.Errorf("the first instance is at %s, the renamed one at %s", labelOf(first), labelOf(older))
	}
}

// Everybody may open a public page, but only people with rights get its token.
func TestSecretsOfPublicWebApps(t *testing.T) {
	tier.Invariant(t)
	p := newWebAppRig(t, `,"web_access":"public"`)
	for user, want := range map[string]bool{"ann": true, "bob": false, "carl": false} {
		open := p.signedIn(user).send("GET", "/ui/open?app=nb", "")
		host, login, _ := strings.Cut(open.Header.Get("Location"), "/.berth/")
		webApp := &browser{rig: p.rig, url: host}
		a := webApp.send("GET", "/.berth/"+login, "", navigation...)
		if to := a.Header.Get("Location"); a.Status != http.StatusFound || strings.Contains(to, "token=") != want {
			t.Errorf("%s is led to %q (%d %s)", user, to, a.Status, a.Body)
		}
	}
}

func TestWhoMayOpenWebApps(t *testing.T) {
	tier.Invariant(t)
	for options, want := range map[string]map[string]int{
		``:                        {"ann": 200, "bob": 404, "root": 200, "carl": 404, "": 401},
		`,"web_access":"members"`: {"ann": 200, "bob": 200, "root": 200, "carl": 404, "": 401},
		`,"web_access":"public"`:  {"ann": 200, "bob": 200, "root": 200, "carl": 200, "": 200},
	} {
		p := newWebAppRig(t, options)
		for user, status := range want {
			b := &browser{rig: p.rig, url: "http://nb.localhost:7180"}
			switch user {
			case "root":
				b.header = []string{"Authorization", "Bearer " + p.key(`{"kind":"admin"}`).Secret}
			case "":
			default:
				b.header = []string{"Authorization", "Bearer " + p.key(`{"kind":"user","user":"`+user+`"}`).Secret}
			}
			p.request = func(r *http.Request) {
				if r.Header.Get("Authorization") != "" {
					t.Error("the container gets the API key")
				}
			}
			if a := b.send("GET", "/", ""); a.Status != status {
				t.Errorf("%s opens a page with %q: %d, want %d: %s", user, options, a.Status, status, a.Body)
			}
		}
	}
	p := newWebAppRig(t, "")
	readOnly := &browser{rig: p.rig, url: "http://nb.localhost:7180",
		header: []string{"Authorization", "Bearer " + p.key(`{"kind":"user","user":"ann","read_only":true}`).Secret}}
	wantProblem(t, readOnly.send("GET", "/", ""), 404, model.CodeNotFound)
	wantProblem(t, p.ann.send("POST", api.BasePath+"/instances",
		`{"name":"x","template":{"name":"notebook"},"web_access":"all"}`, "Content-Type", "application/json"), 422, model.CodeInvalid, "web_access")
}

// Rights count at once, also for an open page. A new instance with an old name needs a new login.
func TestWebAppRightsEnd(t *testing.T) {
	tier.Invariant(t)
	p := newWebAppRig(t, `,"web_access":"members"`)
	visitor, _ := p.visit(p.signedIn("bob"), "/")
	webApp, _ := p.visit(p.ann, "/")
	if a := webApp.send("GET", "/", ""); a.Status != 200 {
		t.Fatalf("before: %d %s", a.Status, a.Body)
	}
	p.SetPhase(p.nb.Run, model.PhaseFailed, "exited")
	if a := webApp.send("GET", "/", "", navigation...); !strings.HasSuffix(a.Header.Get("Location"), "/ui/instances/"+p.nb.ID) {
		t.Errorf("the owner isn't sent to the Start button: %d %s", a.Status, a.Body)
	}
	if a := visitor.send("GET", "/", "", navigation...); a.Status != http.StatusConflict || !strings.Contains(string(a.Body), "berth start nb") {
		t.Errorf("an instance that has ended: %d %s", a.Status, a.Body)
	}
	if a := visitor.send("GET", "//evil.example/x", "", append(navigation, "Sec-Fetch-Site", "none")...); strings.Contains(string(a.Body), "url=//") {
		t.Errorf("a page that waits for the instance leads to another site: %s", a.Body)
	}
	p.workspaceOf("ann", "second") // so that her key stays valid
	p.As(model.RoleClusterAdmin, admin, &state.RemoveMember{Workspace: p.nb.Workspace, User: "ann"})
	wantProblem(t, webApp.send("GET", "/", ""), 404, model.CodeNotFound)
	outsider := &browser{rig: p.rig, url: "http://none.localhost:7180"}
	if a := outsider.send("GET", "/", "", navigation...); a.Status != http.StatusFound {
		t.Errorf("strangers learn which instances exist: %d %s", a.Status, a.Body)
	}
}

// A container may have a certificate that nobody can verify, and a port without a server.
func TestPortsOfWebApps(t *testing.T) {
	p := newWebAppRig(t, `,"web_access":"public"`)
	for host, want := range map[string]string{"8443--nb": "page /x", "secure--nb--default": "page /x",
		"6006--nb": "nothing listens at port 6006", "22--nb": "requires a login", "ssh--nb--default": "requires a login"} {
		b := &browser{rig: p.rig, url: "http://" + host + ".localhost:7180"}
		if a := b.send("GET", "/x", ""); !strings.Contains(string(a.Body), want) {
			t.Errorf("%s: %d %s, want %q", host, a.Status, a.Body, want)
		}
	}
}

// Events reach the visitor at once, and the end of the visitor's request ends the container's.
func TestWebAppEvents(t *testing.T) {
	p := newWebAppRig(t, `,"web_access":"public"`)
	server := httptest.NewServer(p.api.Handler())
	defer server.Close()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, server.URL+"/events", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Host = "nb.localhost:7180"
	res, err := server.Client().Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	first := make([]byte, len("first"))
	if _, err := io.ReadFull(res.Body, first); err != nil || string(first) != "first" {
		t.Errorf("the first event is %q, %v", first, err)
	}
}

// The scripts of a page can't keep the visitor from the API.
func TestWebAppsLeaveTheRateOfTheVisitor(t *testing.T) {
	tier.Invariant(t)
	p := newWebAppRig(t, "")
	webApp, _ := p.visit(p.ann, "/")
	p.restart(func(c *api.Config) { c.RequestsPerSecond = 1 })
	for n := 0; webApp.send("GET", "/", "").Status != http.StatusTooManyRequests; n++ {
		if n > 100 {
			t.Fatal("a page has no limit")
		}
	}
	if a := p.ann.send("GET", api.BasePath+"/workspaces", ""); a.Status != 200 {
		t.Errorf("the visitor gets %d %s from the API", a.Status, a.Body)
	}
}

func TestWebAppWebSocket(t *testing.T) {
	p := newWebAppRig(t, `,"web_access":"public"`)
	server := httptest.NewServer(p.api.Handler())
	defer server.Close()
	ws, res, err := websocket.Dial(t.Context(), server.URL, &websocket.DialOptions{Host: "nb.localhost:7180"})
	if err != nil {
		t.Fatal(err)
	}
	if res.Body != nil {
		defer res.Body.Close()
	}
	if _, text, err := ws.Read(t.Context()); string(text) != "hello" {
		t.Errorf("the websocket says %q, %v", text, err)
	}
	_ = ws.CloseNow()
	if err := p.api.Wait(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestOpenWebAppNeedsASession(t *testing.T) {
	r := newRig(t)
	b := &browser{rig: r}
	bounce := b.send("GET", "/ui/open?app=nb&to=%2Fx", "", navigation...)
	if !strings.Contains(string(bounce.Body), "url=/ui/open?again=1&amp;app=nb") {
		t.Errorf("from another site: %d %s", bounce.Status, bounce.Body)
	}
	wantProblem(t, b.send("GET", "/ui/open?app=nb", ""), 401, model.CodeUnauthorized)
	for _, bad := range []string{"", "evil.example", "nb/x", "nb:80"} {
		wantProblem(t, b.send("GET", "/ui/open?app="+url.QueryEscape(bad), ""), 404, model.CodeNotFound)
	}
}

// Each instance has an address that leads to the instance, and to no other instance.
func TestWebAppLabels(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	decode[model.Template](t, r.request("POST", "templates", `{"name":"web","image":"demo","ports":[{"name":"web","number":"80","protocol":"HTTP"}]}`), 201)
	workspace := r.workspaceOf("ann", "research")
	for _, test := range []struct{ name, workspace, want string }{
		{"nb", "", "nb"}, {"a--b", "", "ID"}, {"nb", workspace, "nb--research"}, {"8888", workspace, "ID"}, {strings.Repeat("a", 60), workspace, "ID"},
	} {
		body := fmt.Sprintf(`{"name":%q,"workspace":%q,"template":{"name":"web"},"start":false}`, test.name, test.workspace)
		id := decode[model.Instance](t, r.request("POST", "instances", body), 201).ID
		inst := r.View().Instance(id)
		if got := strings.Replace(new(access.Gate).WebAppLabel(r.View(), inst, &inst.Spec.Ports[0]), id, "ID", 1); got != test.want {
			t.Errorf("%s in %q: %s, want %s", test.name, test.workspace, got, test.want)
		}
	}
}

// Each step of the login checks the visitor's rights, and each port has a login of its own.
func TestWebAppLoginChecksRights(t *testing.T) {
	p := newWebAppRig(t, "")
	wantProblem(t, p.signedIn("bob").send("GET", "/ui/open?app=nb", ""), 404, model.CodeNotFound)
	wantProblem(t, p.ann.send("GET", "/ui/open?app=none", ""), 404, model.CodeNotFound)
	wantProblem(t, p.ann.send("GET", "/ui/open?app=nb&again=1", "", navigation...), 403, model.CodeDenied)
	outsider := &browser{rig: p.rig, url: "http://none.localhost:7180", header: []string{"X-Api-Key", p.key(`{"kind":"admin"}`).Secret}}
	wantProblem(t, outsider.send("GET", "/", ""), 404, model.CodeNotFound)

	login := p.ann.send("GET", "/ui/open?app=6006--nb", "").Header.Get("Location")
	if !strings.HasPrefix(login, "http://6006--"+p.nb.ID+".localhost:7180/") {
		t.Fatalf("the login for the second page is at %s", login)
	}
	if inst := p.View().Instance(p.nb.ID); new(access.Gate).WebAppLabel(p.View(), inst, &inst.Spec.Ports[2]) != "6006--nb" {
		t.Error("the second page doesn't have its number in its address")
	}
	p.workspaceOf("ann", "second") // so that her key stays valid
	p.As(model.RoleClusterAdmin, admin, &state.RemoveMember{Workspace: p.nb.Workspace, User: "ann"})
	wantProblem(t, (&browser{rig: p.rig, url: login}).send("GET", "", ""), 404, model.CodeNotFound)
}

// A response without an end stops when the visitor loses the right to open the page.
func TestOpenResponsesEndWithTheRights(t *testing.T) {
	p := newWebAppRig(t, "")
	webApp, _ := p.visit(p.ann, "/")
	p.request = func(*http.Request) {
		p.As(model.RoleClusterAdmin, admin, &state.RemoveMember{Workspace: p.nb.Workspace, User: "ann"})
	}
	webApp.send("GET", "/events", "") // returns only if berth ends the request
}

// A response without an end stops when the owner closes a public page.
func TestOpenResponsesEndWhenTheWebAppCloses(t *testing.T) {
	tier.Invariant(t)
	p := newWebAppRig(t, `,"web_access":"public"`)
	p.request = func(*http.Request) {
		p.As(model.RoleMember, "ann", &state.UpdateInstance{ID: p.nb.ID, Spec: model.Spec{WebAccess: "owner"}})
	}
	outsider := &browser{rig: p.rig, url: "http://nb.localhost:7180"}
	outsider.send("GET", "/events", "") // returns only if berth ends the request
	wantProblem(t, outsider.send("GET", "/", ""), 401, model.CodeUnauthorized)
}

func TestRequiredLoginClosesPublicWebApps(t *testing.T) {
	tier.Invariant(t)
	p := newWebAppRig(t, `,"web_access":"public"`)
	p.request = func(*http.Request) {
		p.As(model.RoleClusterAdmin, admin, &state.UpdateCluster{RequiresLogin: new(true)})
	}
	outsider := &browser{rig: p.rig, url: "http://nb.localhost:7180"}
	outsider.send("GET", "/events", "") // returns only if berth ends the request
	wantProblem(t, outsider.send("GET", "/", ""), 401, model.CodeUnauthorized)
}

// A visitor opens the page with its token, and gets nothing else. The owner, or the end of the membership, takes that back.
func TestVisitors(t *testing.T) {
	tier.Invariant(t)
	p := newWebAppRig(t, "")
	join := func(user string) {
		p.As(model.RoleClusterAdmin, admin, &state.SetMember{Workspace: p.nb.Workspace, User: user, Role: model.RoleMember, New: true})
	}
	join("carl")
	bob, carl, path := p.signedIn("bob"), p.signedIn("carl"), api.BasePath+"/instances/"+p.nb.ID
	share := func(by *browser, visitors string) testResponse {
		return by.send("PATCH", path, `{"web_users":[`+visitors+`]}`, "Content-Type", "application/json")
	}
	wantProblem(t, share(p.ann, `"bob","stranger"`), 422, model.CodeInvalid, "web users")
	decode[model.Instance](t, share(p.ann, `"bob"`), 200)
	webApp, login := p.visit(bob, "/")
	if to := login.Header.Get("Location"); !strings.HasPrefix(to, "/lab?token=") || webApp.send("GET", "/", "").Status != 200 {
		t.Fatalf("the visitor is led to %q: %s", to, login.Body)
	}
	if a := p.rig.request("GET", "audit?actor=bob", ""); strings.Count(string(a.Body), "enter_web_app") != 1 {
		t.Errorf("want one audit record of the visit: %s", a.Body)
	}
	if got := decode[model.InstanceEndpoints](t, bob.send("GET", path+"/access", ""), 200); len(got.Secrets) > 0 {
		t.Errorf("the visitor gets %+v", got)
	}
	wantProblem(t, share(bob, `"bob","carl"`), 403, model.CodeDenied)
	wantProblem(t, bob.send("GET", path+"/logs", ""), 403, model.CodeDenied)
	wantProblem(t, carl.send("GET", path+"/access", ""), 403, model.CodeDenied)
	wantProblem(t, carl.send("GET", "/ui/open?app=nb", ""), 404, model.CodeNotFound)

	p.request = func(*http.Request) {
		p.As(model.RoleMember, "ann", &state.UpdateInstance{ID: p.nb.ID, WebUsers: &[]string{}})
	}
	webApp.send("GET", "/events", "") // returns only if berth ends the request
	wantProblem(t, webApp.send("GET", "/", ""), 404, model.CodeNotFound)

	decode[model.Instance](t, share(p.ann, `"carl","bob","carl"`), 200)
	p.As(model.RoleClusterAdmin, admin, &state.RemoveMember{Workspace: p.nb.Workspace, User: "bob"})
	join("bob")
	if got := p.View().Instance(p.nb.ID).WebUsers; len(got) != 1 || got[0] != "carl" {
		t.Errorf("visitors after bob has left: %q", got)
	}

	names := make([]string, model.MaxWebUsers+1)
	for i := range names {
		join(fmt.Sprint("user", i))
		names[i] = fmt.Sprintf(`"user%d"`, i)
	}
	decode[model.Instance](t, share(p.ann, strings.Join(names[1:], ",")), 200)
	wantProblem(t, share(p.ann, strings.Join(names, ",")), 422, model.CodeInvalid, "web users")
}
