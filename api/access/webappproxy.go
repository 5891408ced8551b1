package access

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/http/httputil"
	"net/url"
	"strconv"
	"strings"
	"time"

	"berth/model"
	"berth/state"
)

// This file is the reverse proxy to instances' web apps, such as Jupyter. webappheaders.go filters the headers that
// pass through it, and webapphost.go translates the app's address.

const (
	webAppDialTimeout = 10 * time.Second
	// maxWebAppHeader limits the size of a container's response headers.
	maxWebAppHeader = 256 << 10
	// flushImmediately is the FlushInterval that flushes after every write, so that events aren't delayed.
	flushImmediately = -1
)

var errForeignRedirect = errors.New("it redirects to another host, which could receive your API key")

// IsWebApp reports whether a request is addressed to a web app's hostname.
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

// serveWebApp proxies a request to the container. If it returns an error, it hasn't written a response.
func (g *Gate) serveWebApp(w http.ResponseWriter, r *http.Request, n webAppName) error {
	if r.URL.Path == webAppLoginPath {
		return g.finishWebAppLogin(w, r, n)
	}
	if strings.HasPrefix(r.URL.Path, reservedPath) {
		return errNoWebApp
	}

	v := g.api.Cluster.View()
	inst, port := g.findWebApp(v, n)
	r, err := g.admitVisitor(r, n, inst, port)
	if err != nil {
		return err
	}

	// A service is an instance that sleeps until a request arrives on one particular port.
	isServiceRequest := inst.Spec.Serves(*port)

	// A web app's logout link also ends the visitor's berth session, if they logged in with a browser and so have one.
	_, s, _ := sessionOf(r.Context()) // on error, s.ID is empty
	hasSession := s.ID != ""
	if hasSession && isLogout(r) && !isServiceRequest {
		if err := g.endSession(r, callerOf(r), s); err != nil {
			return err
		}
		redirect(w, r, g.berthOrigin(r)+uiPath)
		return nil
	}

	if isRootServiceWorker(r) {
		return model.Errorf(model.CodeDenied,
			"root-scoped service workers aren't allowed "+
				"because they would also control future instances with this name")
	}

	if isServiceRequest { // handled separately, because it can wake the service
		return g.callService(w, r, inst, "")
	}

	run := v.Run(inst.Run)
	if err := checkWebAppRunning(r, inst, run); err != nil {
		// Send the owner of a stopped instance to its page in the web UI. Starting it costs money, so the start button
		// has to be on berth's own origin, where no other site can trigger it.
		stopped := model.CodeOf(err) == model.CodeConflict
		if stopped && wantsPage(r) && callerOf(r).User == inst.Owner {
			redirect(w, r, g.berthOrigin(r)+uiPath+"instances/"+inst.ID)
			return nil
		}
		return err
	}

	// Cancel the request if the visitor loses access.
	ctx, stop := g.WithRights(r.Context(), func(v state.View, caller Principal) bool {
		current := v.Instance(inst.ID)
		return current != nil && canVisit(v, caller, current)
	})
	defer stop()
	// WithRights doesn't watch the instance's sharing settings, so watch them separately.
	if shared := inst.Spec.WebAccess != model.WebOwner || len(inst.WebUsers) > 0; shared {
		go g.watchWebAppAccess(ctx, stop, inst)
	}

	// Without full duplex, Go reads a whole upload before the client sees an early error.
	_ = http.NewResponseController(w).EnableFullDuplex()

	// Polling requests use their own connections, so that they don't keep an idle instance running.
	transport := g.webAppTransport
	if portUse(r, inst) == model.PortPoll {
		transport = g.pollTransport
	}

	g.webAppProxy(r, run.ID, port, transport).ServeHTTP(w, r.WithContext(ctx))
	return nil
}

// checkWebAppRunning returns an error if an instance has no container. The code is CodeUnavailable if the instance is
// waiting to start.
func checkWebAppRunning(r *http.Request, inst *model.Instance, run *model.Run) error {
	err := model.ErrorOf(inst.CheckContainer(run))
	if err == nil {
		return nil
	}
	if callerOf(r).User == "" { // visitors to a public web app get no details
		err = model.Errorf(model.CodeConflict, "this web app isn't running")
	}
	if inst.Status == model.StatusPending {
		err.Code = model.CodeUnavailable
	}
	return err
}

// watchWebAppAccess cancels a visitor's request, such as a WebSocket, when the owner stops sharing the instance's web
// apps with them. It returns when ctx is done.
func (g *Gate) watchWebAppAccess(ctx context.Context, cancel context.CancelFunc, inst *model.Instance) {
	visitor, _ := ctx.Value(principalKey{}).(Principal) // zero for a visitor to a public web app
	for {
		v := g.api.Cluster.View()
		if current := v.Instance(inst.ID); current != nil && !canVisit(v, visitor, current) {
			cancel()
		}

		if ctx.Err() != nil {
			return
		}
		if err := v.Wait(ctx, state.TopicInstances, state.TopicCluster); err != nil {
			return
		}
	}
}

// isLogout reports whether the visitor clicked a web app's own logout link, such as Jupyter's or code-server's. The
// click has to end berth's session too. Otherwise that session would sign the next person at this browser right back
// in.
func isLogout(r *http.Request) bool {
	return r.Method == http.MethodGet && r.URL.Path == "/logout" && isSameOrigin(r)
}

// isRootServiceWorker reports whether a browser is loading a service worker that would control every path on the web
// app's hostname, including the login.
func isRootServiceWorker(r *http.Request) bool {
	return r.Header.Get("Service-Worker") != "" && strings.LastIndex(r.URL.Path, "/") == 0
}

// refuseVisitor sends an error as HTML to browsers, and as JSON (RFC 9457) to programs.
func (g *Gate) refuseVisitor(w http.ResponseWriter, r *http.Request, n webAppName, err error) {
	status := g.api.StatusOf(err)
	switch {
	case isBackgroundRequest(r) && status == http.StatusServiceUnavailable:
		writeText(w, status, err)
	case !showsResponse(r):
		g.refuseAPIClient(w, r, err)
	case errors.Is(err, errNoLogin):
		query := url.Values{"app": {n.label}, "to": {r.URL.RequestURI()}}
		redirect(w, r, g.berthOrigin(r)+openPath+"?"+query.Encode())
	default:
		m := message{Title: "Web app unavailable", Text: model.ErrorOf(err).Message, Link: g.berthOrigin(r) + uiPath}

		// If the instance might still start, make the browser reload. Other errors, such as a budget or a limit
		// that blocks the start, get no reload: a forgotten tab would wake the service as soon as the budget resets.
		mightStillStart := status == http.StatusServiceUnavailable || model.CodeOf(err) == model.CodeConflict
		if mightStillStart && r.Method == http.MethodGet { // a reload wouldn't submit a form again
			m.Next = localPath(r.URL.RequestURI())
		}
		writePage(w, status, m)
	}
}

// wantsPage reports whether the client is a browser that expects an HTML page.
func wantsPage(r *http.Request) bool {
	return r.Method == http.MethodGet && strings.Contains(strings.ToLower(r.Header.Get("Accept")), "text/html")
}

func isWebSocket(r *http.Request) bool {
	return strings.EqualFold(r.Header.Get("Upgrade"), "websocket")
}

// refuseAPIClient sends an error as JSON. It sets X-Should-Retry to false if the request shouldn't be retried, because
// OpenAI's clients would otherwise retry a 409 or a 502.
func (g *Gate) refuseAPIClient(w http.ResponseWriter, r *http.Request, err error) {
	_, final := errors.AsType[*FinalError](err)
	code := model.CodeOf(err)
	temporary := code == model.CodeUnavailable || code == model.CodeTooManyRequests
	if final || !temporary {
		w.Header().Set("X-Should-Retry", "false")
	}
	g.api.WriteError(w, r, err)
}

// webAppProxy returns a proxy that forwards r from a web app's hostname to its port. host is the hostname that
// transport dials and pools connections by. If the transport is shared, host must be the run's ID, so that different
// runs never share connections.
func (g *Gate) webAppProxy(r *http.Request, host string, port *model.Port,
	transport http.RoundTripper) *httputil.ReverseProxy {
	return &httputil.ReverseProxy{
		Rewrite: func(p *httputil.ProxyRequest) {
			routeToContainer(p, host, port)
			addressToLocalhost(p, port)
		},
		Transport:     finalResponses{transport},
		FlushInterval: flushImmediately,
		ModifyResponse: func(res *http.Response) error {
			cleanWebAppResponse(res.Header)

			locations := res.Header["Location"]
			for i, location := range locations {
				locations[i] = publicLocation(location, r, port)

				// Don't let a web app redirect an API key elsewhere. Clients drop Authorization when they follow a
				// redirect to another host, but they keep X-Api-Key.
				if isAPIKey(r.Header.Get("X-Api-Key")) && g.leavesWebApp(r, locations[i]) {
					return errForeignRedirect
				}
			}
			return nil
		},
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
			// CodeConflict means that the instance is starting or stopping.
			known, ok := errors.AsType[*model.Error](err)
			if !ok || known.Code == model.CodeConflict {
				err = model.Errorf(model.CodeUnavailable, "instance isn't responding on port %s: %v", port.Number, err)
			}
			g.refuseVisitor(w, r, webAppName{}, err)
		},
	}
}

// routeToContainer directs a request to a container's port, without berth's credentials. host is the hostname that the
// transport dials.
func routeToContainer(p *httputil.ProxyRequest, host string, port *model.Port) {
	p.Out.URL.Scheme = strings.ToLower(port.Protocol)
	p.Out.URL.Host = net.JoinHostPort(host, port.Number)
	p.Out.URL.RawQuery = p.In.URL.RawQuery
	p.SetXForwarded()
	removeCredentials(p.Out.Header)

	// After an upgrade to HTTP/2, later requests would bypass this proxy, along with their API keys.
	if strings.EqualFold(p.Out.Header.Get("Upgrade"), "h2c") {
		p.Out.Header.Del("Upgrade")
		p.Out.Header.Del("Connection")
	}
}

// leavesWebApp reports whether a redirect to location could lead away from the web app that r was sent to.
func (g *Gate) leavesWebApp(r *http.Request, location string) bool {
	isLocal := localPath(location) == location // localPath replaces anything but a safe path on this host with "/"
	if isLocal {
		return false
	}
	label, _, _ := strings.Cut(r.Host, ".")
	return !strings.HasPrefix(location, g.webAppOrigin(r, label)+"/")
}

// finalResponses drops a container's interim (1xx) responses. httputil.ReverseProxy would forward their headers without
// calling cleanWebAppResponse, and nginx mistakes an interim response for the final one.
type finalResponses struct{ http.RoundTripper }

func (t finalResponses) RoundTrip(r *http.Request) (*http.Response, error) {
	// httputil.ReverseProxy creates a new trace for each request, so it's safe to modify.
	if trace := httptrace.ContextClientTrace(r.Context()); trace != nil {
		trace.Got1xxResponse = nil
	}
	return t.RoundTripper.RoundTrip(r)
}

// newContainerTransport returns a transport for connecting to containers. It skips TLS verification, because a
// container's certificate can't be verified, and the connection goes through the node's agent rather than a network.
func newContainerTransport(dial func(ctx context.Context, network, address string) (net.Conn, error)) *http.Transport {
	return &http.Transport{
		DialContext:            dial,
		TLSClientConfig:        &tls.Config{InsecureSkipVerify: true}, //nolint:gosec // see above
		TLSHandshakeTimeout:    webAppDialTimeout,
		MaxResponseHeaderBytes: maxWebAppHeader,
		MaxIdleConnsPerHost:    8,
		MaxIdleConns:           512,
		IdleConnTimeout:        30 * time.Second,
		DisableCompression:     true,
	}
}

// newWebAppTransport returns a transport that all runs can share. use says how its connections count toward an
// instance's idle timeout.
func (g *Gate) newWebAppTransport(use model.PortUse) *http.Transport {
	return newContainerTransport(func(ctx context.Context, _, address string) (net.Conn, error) {
		return g.dialWebApp(ctx, address, use)
	})
}

// dialWebApp connects to an address of the form RUN:PORT.
func (g *Gate) dialWebApp(ctx context.Context, address string, use model.PortUse) (net.Conn, error) {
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
	return g.dialRun(ctx, run, port, use)
}

// dialRun connects to a port in a run's container, through the agent on the run's node.
func (g *Gate) dialRun(ctx context.Context, run *model.Run, port int, use model.PortUse) (net.Conn, error) {
	agent, err := g.api.Cluster.Node(run.Node)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, webAppDialTimeout)
	defer cancel()

	stream, err := g.api.Responses.Dial(ctx, agent, run.ID, port, use)
	if err != nil {
		return nil, err
	}
	return webAppConn{stream}, nil
}

// webAppConn adapts a stream to net.Conn. It stubs out addresses and deadlines, which http.Transport doesn't use.
type webAppConn struct{ model.Stream }

func (webAppConn) LocalAddr() net.Addr              { return &net.UnixAddr{} }
func (webAppConn) RemoteAddr() net.Addr             { return &net.UnixAddr{} }
func (webAppConn) SetDeadline(time.Time) error      { return nil }
func (webAppConn) SetReadDeadline(time.Time) error  { return nil }
func (webAppConn) SetWriteDeadline(time.Time) error { return nil }
