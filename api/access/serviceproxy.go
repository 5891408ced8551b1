package access

import (
	"context"
	"maps"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"path"
	"strings"

	"berth/model"
)

// forward sends a request to a service over conn, and copies the response. mount is the path under which the caller
// sees the service, or empty if the caller uses the service's own hostname.
func (g *Gate) forward(w http.ResponseWriter, r *http.Request, port *model.Port, conn net.Conn, mount string) {
	// The transport never reuses a connection, so it never retries a request that the service may have received.
	transport := newContainerTransport(func(context.Context, string, string) (net.Conn, error) { return conn, nil })
	transport.DisableKeepAlives = true

	var proxy *httputil.ReverseProxy
	if mount == "" {
		proxy = g.webAppProxy(r, "localhost", port, transport)
	} else {
		proxy = mountProxy(r, mount, port, transport)
	}

	proxy.ErrorHandler = func(w http.ResponseWriter, r *http.Request, err error) {
		err = model.Errorf(model.CodeUnavailable,
			"the service received the request but sent no usable response: %v", err)
		g.refuseVisitor(w, r, webAppName{}, &FinalError{Status: http.StatusBadGateway, Err: err})
	}

	// Without full duplex, Go reads a whole upload before the client sees an early error.
	_ = http.NewResponseController(w).EnableFullDuplex()
	proxy.ServeHTTP(w, r)
}

// mountProxy returns a proxy that forwards r to a service that the caller sees under a path of berth's own hostname.
func mountProxy(r *http.Request, mount string, port *model.Port, transport http.RoundTripper) *httputil.ReverseProxy {
	return &httputil.ReverseProxy{
		Rewrite: func(p *httputil.ProxyRequest) {
			routeToContainer(p, "localhost", port)

			// The service has no origin of its own here, so Origin and Referer never name it, and stay as they are.
			// Every caller has sent a key, and cookies are removed, so a foreign page gains nothing from this Host.
			p.Out.Host = localHost(port)
		},
		Transport:     finalResponses{transport},
		FlushInterval: flushImmediately,
		ModifyResponse: func(res *http.Response) error {
			cleanWebAppResponse(res.Header)
			sandboxResponse(res.Header)
			return confineRedirect(res, r, mount, port)
		},
	}
}

// sandboxResponse keeps a response on berth's origin from acting as berth. It can't run scripts, set cookies, ask for
// a password or change which sites may read it.
func sandboxResponse(h http.Header) {
	h.Del("Set-Cookie")
	h.Del("Www-Authenticate")
	h.Del("Refresh")
	maps.DeleteFunc(h, func(name string, _ []string) bool { return strings.HasPrefix(name, "Access-Control-") })

	h.Set("Content-Security-Policy", "sandbox")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cache-Control", "no-store")
}

// confineRedirect moves the Location of the response to r under the mount path. Clients follow redirects with their
// API key, so it returns errForeignRedirect for a redirect to another host.
func confineRedirect(res *http.Response, r *http.Request, mount string, port *model.Port) error {
	if res.Header["Location"] == nil {
		return nil
	}

	to, err := res.Location() // resolves a relative location against the service's local address
	if err != nil {
		return errForeignRedirect
	}
	if !isLocalHost(to.Host, port) && to.Host != r.Host {
		return errForeignRedirect
	}

	// Cleaning resolves "..", which could otherwise climb out of the mount path. It also drops a trailing slash.
	cleaned := strings.TrimSuffix(path.Clean("/"+to.Path), "/")
	inside := url.URL{Path: mount + cleaned, RawQuery: to.RawQuery}
	if strings.HasSuffix(to.Path, "/") {
		inside.Path += "/"
	}

	res.Header.Set("Location", inside.String())
	return nil
}
