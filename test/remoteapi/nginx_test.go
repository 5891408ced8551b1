package remoteapi

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"berth/api"
	"berth/api/access"
	"berth/api/client"
	"berth/api/oidc"
	"berth/model"
	"berth/model/process"
	"berth/test/support/fakecluster"
	"berth/test/support/nginx"
	"berth/test/support/tier"
)

// behindNginx is a cluster behind a real nginx. Its instance nb runs, and has a page.
type behindNginx struct {
	*fakecluster.Server
	proxy  *nginx.Proxy
	admin  *client.Client // on the control socket
	remote *client.Client // through the proxy
	key    string
}

// visitorIP is the address of all browsers. nginx and berthd have 127.0.0.1.
const visitorIP = "127.0.0.9"

func startBehindNginx(t *testing.T) *behindNginx {
	t.Helper()
	n := &behindNginx{proxy: nginx.New(t)}
	verifier := must[*oidc.Verifier](t)(oidc.New(oidc.Config{Issuer: newProvider(t).URL, Audience: "api"}))
	login := must[*oidc.Login](t)(oidc.NewLogin(verifier, oidc.LoginConfig{ClientID: "berth", Scopes: []string{"openid"}}))
	text := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, "berth ", r.URL.RequestURI()) })
	n.Server, _, n.admin = startServer(t, func(c *api.Config) {
		c.Proxy, c.PublicURL = &access.Proxy{URL: n.proxy.URL, Secret: n.proxy.Secret}, n.proxy.URL
		c.TokenVerifier, c.LoginProvider, c.UI, c.Metrics = verifier, login, text, text
	})
	socket := filepath.Join(t.TempDir(), "api.sock")
	must[any](t)(nil, n.ListenSocket(socket))
	n.proxy.Start(socket)
	n.key = createKey(t, n.admin, model.KeyAdmin)
	n.remote = must[*client.Client](t)(client.New(client.Options{Addr: n.proxy.URL.String(), CAFile: n.proxy.Certificate, Token: n.key}))
	t.Cleanup(n.remote.Close)

	page := httptest.NewServer(http.HandlerFunc(echoHeaders))
	t.Cleanup(page.Close)
	_, port, _ := net.SplitHostPort(page.Listener.Addr().String())
	nb := model.CreateInstanceRequest{Name: "nb", Template: model.TemplateChoice{Name: "box"}}
	nb.Ports = []model.Port{{Name: "page", Number: port, Protocol: "HTTP"}}
	must[*model.Instance](t)(n.remote.Instances.Create(t.Context(), nb))
	must[any](t)(nil, n.ReportPhase(t.Context(), "nb", model.PhaseRunning, "", ""))
	return n
}

// echoHeaders is the page of an instance. It tries to make nginx answer with another path.
func echoHeaders(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Upgrade") != "" {
		if ws, err := websocket.Accept(w, r, nil); err == nil {
			_ = ws.CloseNow()
		}
		return
	}
	if r.URL.Path != "/redirected" {
		w.Header().Set("X-Accel-Redirect", "/redirected")
	}
	if r.URL.Path == "/hints" { // nginx takes an interim response for the final response
		w.WriteHeader(http.StatusEarlyHints)
	}
	fmt.Fprintln(w, "instance", r.URL.Path)
	_ = r.Header.Write(w)
}

// visitor is a browser at visitorIP.
type visitor struct {
	http.Client
	t    *testing.T
	base string
}

func (n *behindNginx) newVisitor(t *testing.T) *visitor {
	t.Helper()
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		if strings.HasSuffix(address, n.proxy.URL.Host) {
			address = n.proxy.Address()
		}
		return (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(visitorIP)}}).DialContext(ctx, network, address)
	}
	transport := &http.Transport{DialContext: dial, ForceAttemptHTTP2: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	t.Cleanup(transport.CloseIdleConnections)
	return &visitor{http.Client{Jar: must[*cookiejar.Jar](t)(cookiejar.New(nil)), Transport: transport}, t, n.proxy.URL.String()}
}

// open sends a request of berth's own page. target is a path or an address. header holds pairs of name and value.
func (v *visitor) open(method, target, body string, header ...string) *http.Response {
	v.t.Helper()
	if strings.HasPrefix(target, "/") {
		target = v.base + target
	}
	req := must[*http.Request](v.t)(http.NewRequestWithContext(v.t.Context(), method, target, strings.NewReader(body)))
	req.Header.Set("Sec-Fetch-Site", "same-origin")
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	return must[*http.Response](v.t)(v.Do(req))
}

// want checks the status and a part of the response, and returns the header and the body.
func (v *visitor) want(status int, part, method, target, body string, header ...string) string {
	v.t.Helper()
	res := v.open(method, target, body, header...)
	defer res.Body.Close()
	text := fmt.Sprint(res.Header) + string(must[[]byte](v.t)(io.ReadAll(res.Body)))
	if res.StatusCode != status || !strings.Contains(text, part) {
		v.t.Errorf("%s %s: %d %s, want %d with %q", method, target, res.StatusCode, text, status, part)
	}
	return text
}

// upgrade opens a WebSocket as a page of an origin does, and returns the status.
func (v *visitor) upgrade(address, origin string) int {
	v.t.Helper()
	ws, res, err := websocket.Dial(v.t.Context(), address, &websocket.DialOptions{HTTPClient: &v.Client, HTTPHeader: http.Header{"Origin": {origin}}})
	if res == nil {
		v.t.Fatal(err)
	}
	if err == nil {
		_ = ws.CloseNow()
	}
	return res.StatusCode
}

func TestBehindNginx(t *testing.T) {
	tier.Gate(t)
	tier.Invariant(t)
	n := startBehindNginx(t)
	t.Run("sign-in", n.testSignIn)
	t.Run("pages", n.testWebApps)
	t.Run("strangers", n.testUnauthenticatedClients)
	t.Run("client", n.testClient)
	t.Run("streams", n.testStreams)
}

func (n *behindNginx) testSignIn(t *testing.T) {
	v := n.newVisitor(t)
	v.want(403, "cross-origin", "POST", "/ui/session", `{"key":"`+n.key+`"}`, "Sec-Fetch-Site", "same-site")
	if text := v.want(200, "__Host-berth_session=", "POST", "/ui/session", `{"key":"`+n.key+`"}`); !strings.Contains(text, "Secure") {
		t.Errorf("the cookie may be sent without TLS: %s", text)
	}
	v.want(200, `"name":"nb"`, "GET", "/berth/v1/instances", "")
	v.want(200, "berth /ui/instances?workspace=my_team", "GET", "/workspace/my_team", "")
	terminal := v.base + "/berth/v1/instances/nb/exec"
	for origin, want := range map[string]int{v.base: 101, "https://nb." + n.proxy.URL.Host: 403, "http://" + n.proxy.URL.Host: 403} {
		if got := v.upgrade(terminal, origin); got != want {
			t.Errorf("a terminal for a page of %s: status %d, want %d", origin, got, want)
		}
	}
	code := must[*model.LoginCode](t)(n.admin.CreateLoginCode(t.Context()))
	n.newVisitor(t).want(200, `"user":"root"`, "POST", code.URL+"/ui/session", `{"code":"`+code.Code+`"}`)

	v = n.newVisitor(t)
	v.want(200, "berth /ui/jobs", "GET", "/ui/oidc/login?to=/ui/jobs", "")
	v.want(200, `anna","role":"member"`, "GET", "/ui/session", "")
}

func (n *behindNginx) testWebApps(t *testing.T) {
	page := must[*model.InstanceEndpoints](t)(n.remote.InstanceAccess(t.Context(), "nb")).Endpoints[0].WebAppURL
	if page != "https://nb."+n.proxy.URL.Host {
		t.Fatalf("the page is at %q", page)
	}
	v := n.newVisitor(t)
	v.want(401, "requires a login", "GET", page, "")
	v.want(200, "", "POST", "/ui/session", `{"key":"`+n.key+`"}`)
	text := v.want(200, "instance /lab", "GET", page+"/lab", "", "Accept", "text/html", "X-Forwarded-For", "192.0.2.1")
	if strings.Contains(text, n.proxy.Secret) || strings.Contains(text, "berth_") ||
		!strings.Contains(text, "X-Forwarded-For: "+visitorIP+"\r") || !strings.Contains(text, "X-Forwarded-Proto: https") {
		t.Errorf("the container gets these headers: %s", text)
	}
	byID := "https://" + must[*model.Instance](t)(n.remote.Instances.Get(t.Context(), "nb")).ID + "." + n.proxy.URL.Host
	v.want(200, "instance /hints", "GET", byID+"/hints", "")
	if status := v.upgrade(byID+"/kernel", byID); status != 101 {
		t.Errorf("a WebSocket of the page: status %d", status)
	}
}

// The clients of a proxy on berthd's host aren't local clients, and can't choose their address.
func (n *behindNginx) testUnauthenticatedClients(t *testing.T) {
	keyFor := func(ip string) string {
		return must[*model.IssuedKey](t)(n.admin.CreateKey(t.Context(), model.CreateKeyRequest{Kind: model.KeyAdmin, AllowedIPs: []string{ip}})).Secret
	}
	v := n.newVisitor(t)
	v.want(401, "requires an API key", "GET", "/metrics", "")
	v.want(401, "requires an API key", "GET", "/w/default/metrics", "")
	v.want(401, "authentication required", "GET", "/berth/v1/nodes", "")
	v.want(200, "host1", "GET", "/berth/v1/nodes", "", "X-Api-Key", keyFor(visitorIP))
	v.want(403, "allowed from "+visitorIP, "GET", "/berth/v1/nodes", "", "X-Api-Key", keyFor("127.0.0.1"), "X-Forwarded-For", "127.0.0.1")
	v.want(200, `"name":"nb"`, "GET", "/w/default//v1/workspaces", "", "X-Api-Key", n.key)
}

// zeros is an endless archive.
type zeros struct{}

func (zeros) Read(p []byte) (int, error) { clear(p); return len(p), nil }

func (n *behindNginx) testClient(t *testing.T) {
	var out bytes.Buffer
	streams := process.ExecStreams{Stdin: strings.NewReader("hello"), Stdout: &out, Stderr: io.Discard}
	if code, err := n.remote.Exec(t.Context(), "nb", process.ExecSpec{Command: []string{"cat"}}, streams); code != 0 || err != nil || out.String() != "hello" {
		t.Errorf("exec: %d, %v, %q", code, err, out.String())
	}
	const size = 8 << 20 // nginx accepts 1 MiB by default
	images := must[[]model.NodeImage](t)(n.remote.ImportImage(t.Context(), io.LimitReader(zeros{}, size), client.ImportOptions{}, nil))
	if len(images) != 1 || images[0].Size != size {
		t.Errorf("imported %+v", images)
	}
}

// Events and logs arrive before their response ends, and a response that ends with an error doesn't look complete.
func (n *behindNginx) testStreams(t *testing.T) {
	v := n.newVisitor(t)
	key := must[*model.IssuedKey](t)(n.admin.CreateKey(t.Context(), model.CreateKeyRequest{Kind: model.KeyAdmin}))
	events := v.open("GET", "/berth/v1/events/stream?after=now", "", "X-Api-Key", key.Secret)
	defer events.Body.Close()
	must[*model.Workspace](t)(n.admin.Workspaces.Create(t.Context(), model.CreateWorkspaceRequest{Slug: "new"}))
	for lines := bufio.NewScanner(events.Body); !strings.Contains(lines.Text(), "workspace new created"); {
		if !lines.Scan() {
			t.Fatalf("the events end: %v", lines.Err())
		}
	}

	must[any](t)(nil, n.AppendLog(t.Context(), "nb", "epoch 1\n"))
	logs := v.open("GET", "/berth/v1/instances/nb/logs?follow=true", "", "X-Api-Key", key.Secret, "Sec-Fetch-Site", "")
	defer logs.Body.Close()
	lines := bufio.NewReader(logs.Body)
	if line := must[string](t)(lines.ReadString('\n')); line != "epoch 1\n" {
		t.Errorf("the log begins with %q", line)
	}
	must[any](t)(nil, n.admin.Keys.Delete(t.Context(), key.ID))
	if _, err := lines.ReadByte(); err == nil || errors.Is(err, io.EOF) {
		t.Errorf("after the end of the key, the log ends with %v", err)
	}
}

// A proxy with HTTP/2 sends the requests of all its clients on one connection. Each request counts for its own client.
func TestClientsOfAProxyHaveTheirOwnLimits(t *testing.T) {
	tier.Invariant(t)
	const secret = "secret"
	_, address, admin := startServerWith(t, fakecluster.Config{MaxConnections: 8, API: func(c *api.Config) { // 2 for each user
		c.Proxy = &access.Proxy{URL: &url.URL{Scheme: "https", Host: "127.0.0.1"}, Secret: secret}
	}})
	proxy := &visitor{*httpClient(t, "h2"), t, "https://" + address}
	keys := map[string]string{}
	for _, user := range []string{"anna", "bob"} {
		keys[user] = must[*model.IssuedKey](t)(admin.CreateKey(t.Context(), model.CreateKeyRequest{Kind: model.KeyUser, User: user})).Secret
	}
	for i, c := range []struct {
		user   string
		status int
	}{{"anna", 200}, {"anna", 200}, {"anna", 429}, {"bob", 200}} {
		res := proxy.open("GET", "/berth/v1/events/stream", "", "X-Berth-Proxy-Secret", secret, "X-Forwarded-For", "192.0.2.1", "X-Api-Key", keys[c.user])
		defer res.Body.Close()
		if res.StatusCode != c.status || res.ProtoMajor != 2 {
			t.Errorf("stream %d, of %s: %s %s, want %d", i, c.user, res.Proto, res.Status, c.status)
		}
	}
}
