package access

import (
	"context"
	"crypto/tls"
	"errors"
	"maps"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/http/httputil"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"berth/model"
	"berth/state"
)

// The page of an instance is a web page that a program in the container serves, such as Jupyter. This file is the
// reverse proxy to it. The program isn't trusted: it never gets berth's credentials, and its headers are filtered.

const (
	webAppDialTimeout = 10 * time.Second
	// maxWebAppHeader limits the headers of a container's response.
	maxWebAppHeader = 256 << 10
)

// IsWebApp reports whether a request is for the page of an instance, which has a host name of its own.
func (g *Gate) IsWebApp(r *http.Request) bool {
	_, ok := g.webAppNameOf(r)
	return ok
}

// ServeWebApp answers a request for which IsWebApp is true.
func (g *Gate) ServeWebApp(w http.ResponseWriter, r *http.Request) {
	n, _ := g.webAppNameOf(r)
	if err := g.serveWebApp(w, r, n); err != nil {
		g.refuseVisitor(w, r, n, err)
	}
}

// serveWebApp passes a request on to the container. An error means that nothing was sent.
func (g *Gate) serveWebApp(w http.ResponseWriter, r *http.Request, n webAppName) error {
	if r.URL.Path == webAppLoginPath {
		return g.finishWebAppLogin(w, r, n)
	}
	if strings.HasPrefix(r.URL.Path, reservedPath) {
		return errNoWebApp
	}
	v := g.api.Cluster.View()
	inst, port := g.findWebApp(v, n)
	r, err := g.admitVisitor(r, n, inst)
	if err != nil {
		return err
	}
	run := v.Run(inst.Run)
	if err := inst.CheckContainer(run); err != nil {
		// An anonymous visitor of a public page gets no details about the instance.
		if _, ok := r.Context().Value(principalKey{}).(Principal); !ok {
			err = model.Errorf(model.CodeConflict, "this web app isn't running")
		}
		return err
	}
	if isRootServiceWorker(r) {
		return model.Errorf(model.CodeDenied, "root-scoped service workers aren't allowed because they would also control future instances with this name")
	}
	ctx, stop := g.WithRights(r.Context(), func(v state.View, caller Principal) bool {
		current := v.Instance(inst.ID)
		return current != nil && mayVisit(v, caller, current)
	})
	defer stop()
	if inst.Spec.WebAccess != model.WebOwner || len(inst.WebUsers) > 0 {
		go g.watchWebAppAccess(ctx, stop, inst)
	}
	// Without full duplex, Go reads a whole upload before the client sees an early error.
	_ = http.NewResponseController(w).EnableFullDuplex()
	g.webAppProxy(run, port).ServeHTTP(w, r.WithContext(ctx))
	return nil
}

// watchWebAppAccess cancels the request of a visitor, such as a websocket, when the owner closes the pages of an instance
// to this visitor. watchWebAppAccess returns when ctx ends.
func (g *Gate) watchWebAppAccess(ctx context.Context, cancel context.CancelFunc, inst *model.Instance) {
	visitor, _ := ctx.Value(principalKey{}).(Principal) // the visitor of a public page has no name
	for {
		v := g.api.Cluster.View()
		if current := v.Instance(inst.ID); current != nil && !mayVisit(v, visitor, current) {
			cancel()
		}
		if ctx.Err() != nil || v.Wait(ctx, state.TopicInstances, state.TopicCluster) != nil {
			return
		}
	}
}

// isRootServiceWorker reports whether a browser loads a service worker that would control all paths of the page,
// also the login.
func isRootServiceWorker(r *http.Request) bool {
	return r.Header.Get("Service-Worker") != "" && strings.LastIndex(r.URL.Path, "/") == 0
}

// refuseVisitor sends an error as HTML to browsers, and as JSON (RFC 9457) to programs.
func (g *Gate) refuseVisitor(w http.ResponseWriter, r *http.Request, n webAppName, err error) {
	status := g.api.StatusOf(err)
	switch {
	case r.Method != http.MethodGet || !strings.Contains(strings.ToLower(r.Header.Get("Accept")), "text/html"):
		g.api.WriteError(w, r, err)
	case errors.Is(err, errNoLogin):
		redirect(w, r, g.berthOrigin(r)+openPath+"?"+url.Values{"app": {n.label}, "to": {r.URL.RequestURI()}}.Encode())
	default:
		m := message{Title: "Web app unavailable", Text: model.ErrorOf(err).Message, Link: g.berthOrigin(r) + uiPath}
		if status == http.StatusServiceUnavailable || status == http.StatusConflict { // the browser tries again, because the instance may start
			m.Next = localPath(r.URL.RequestURI())
		}
		writePage(w, status, m)
	}
}

// webAppProxy returns the proxy to a port of a run. The run's id is the host name for the transport, so
// different runs never share connections.
func (g *Gate) webAppProxy(run *model.Run, port *model.Port) http.Handler {
	return &httputil.ReverseProxy{
		Rewrite: func(p *httputil.ProxyRequest) {
			p.Out.URL.Scheme, p.Out.URL.Host = strings.ToLower(port.Protocol), net.JoinHostPort(run.ID, port.Number)
			p.Out.URL.RawQuery = p.In.URL.RawQuery
			p.SetXForwarded()
			removeCredentials(p.Out.Header)
		},
		Transport:      finalResponses{g.webAppTransport},
		FlushInterval:  -1, // events are sent at once
		ModifyResponse: func(res *http.Response) error { cleanWebAppResponse(res.Header); return nil },
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
			if _, isKnown := errors.AsType[*model.Error](err); !isKnown {
				err = model.Errorf(model.CodeUnavailable, "instance isn't responding on port %s: %v", port.Number, err)
			}
			g.refuseVisitor(w, r, webAppName{}, err)
		},
	}
}

// finalResponses drops the interim responses (status 1xx) of a container. httputil.ReverseProxy would pass their headers
// on without cleanWebAppResponse, and nginx takes an interim response for the final response.
type finalResponses struct{ http.RoundTripper }

func (t finalResponses) RoundTrip(r *http.Request) (*http.Response, error) {
	if trace := httptrace.ContextClientTrace(r.Context()); trace != nil { // httputil.ReverseProxy creates a trace for each request
		trace.Got1xxResponse = nil
	}
	return t.RoundTripper.RoundTrip(r)
}

// newWebAppTransport returns the transport to containers. A container's certificate can't be verified; the
// connection goes through the container's agent, not through a network.
func (g *Gate) newWebAppTransport() *http.Transport {
	return &http.Transport{
		DialContext: g.dialWebApp, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, //nolint:gosec // see above
		TLSHandshakeTimeout: webAppDialTimeout, MaxResponseHeaderBytes: maxWebAppHeader, MaxIdleConnsPerHost: 8, MaxIdleConns: 512, IdleConnTimeout: 30 * time.Second,
		DisableCompression: true,
	}
}

// dialWebApp connects to an address of the form RUN:PORT.
func (g *Gate) dialWebApp(ctx context.Context, _, address string) (net.Conn, error) {
	id, number, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	port, err := strconv.Atoi(number)
	if err != nil {
		return nil, err
	}
	run := g.api.Cluster.View().Run(id)
	if run == nil {
		return nil, model.Errorf(model.CodeUnavailable, "run %s is no longer running", id)
	}
	agent, err := g.api.Cluster.Node(run.Node)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, webAppDialTimeout)
	defer cancel()
	stream, err := agent.Dial(ctx, run.ID, port)
	if err != nil {
		return nil, err
	}
	return webAppConn{stream}, nil
}

// webAppConn makes a stream a net.Conn without addresses and deadlines, which http.Transport doesn't use.
type webAppConn struct{ model.Stream }

func (webAppConn) LocalAddr() net.Addr              { return &net.UnixAddr{} }
func (webAppConn) RemoteAddr() net.Addr             { return &net.UnixAddr{} }
func (webAppConn) SetDeadline(time.Time) error      { return nil }
func (webAppConn) SetReadDeadline(time.Time) error  { return nil }
func (webAppConn) SetWriteDeadline(time.Time) error { return nil }

// isBerthCookie reports whether a cookie belongs to berth.
func isBerthCookie(cookie string) bool {
	name, _, _ := strings.Cut(strings.TrimSpace(cookie), "=")
	return strings.HasPrefix(strings.TrimPrefix(strings.ToLower(name), "__host-"), "berth_")
}

// removeCredentials removes berth's cookies and API keys from a request to a container.
func removeCredentials(h http.Header) {
	var others []string
	for _, line := range h.Values("Cookie") {
		others = append(others, slices.DeleteFunc(strings.Split(line, ";"), isBerthCookie)...)
	}
	h.Del("Cookie")
	if len(others) > 0 {
		h.Set("Cookie", strings.TrimSpace(strings.Join(others, ";")))
	}
	if isAPIKey(credential(h)) {
		h.Del("Authorization")
	}
	if isAPIKey(h.Get("X-Api-Key")) {
		h.Del("X-Api-Key")
	}
}

// cleanWebAppResponse removes headers whose effect would go beyond the page of this instance: cookies of berth, the
// domain of other cookies, instructions to the browser about other host names or later instances, and instructions to a
// reverse proxy.
func cleanWebAppResponse(h http.Header) {
	for _, name := range []string{"Clear-Site-Data", "Service-Worker-Allowed", "Alt-Svc", "Strict-Transport-Security", "Nel", "Report-To", "X-Request-Id"} {
		h.Del(name)
	}
	maps.DeleteFunc(h, func(name string, _ []string) bool { return strings.HasPrefix(name, "X-Accel-") })
	cookies := slices.DeleteFunc(h.Values("Set-Cookie"), isBerthCookie)
	h.Del("Set-Cookie")
	for _, cookie := range cookies {
		parts := strings.Split(cookie, ";") // name and value, then the attributes
		attributes := slices.DeleteFunc(parts[1:], func(attribute string) bool {
			name, _, _ := strings.Cut(attribute, "=")
			return strings.EqualFold(strings.TrimSpace(name), "domain")
		})
		h.Add("Set-Cookie", strings.Join(append(parts[:1], attributes...), ";"))
	}
}
