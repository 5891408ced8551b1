package access

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"path"
	"strings"

	"berth/model"
)

// forward sends a request over conn, and copies the response.
func (g *Gate) forward(w http.ResponseWriter, r *http.Request, port *model.Port, conn net.Conn, mount string) {
	transport := newContainerTransport(func(context.Context, string, string) (net.Conn, error) { return conn, nil })
	transport.DisableKeepAlives = true
	proxy := g.webAppProxy(r, "localhost", port, transport)
	proxy.ErrorHandler = func(w http.ResponseWriter, r *http.Request, err error) {
		g.refuseVisitor(w, r, webAppName{}, &FinalError{http.StatusBadGateway,
			model.Errorf(model.CodeUnavailable, "the service received the request but sent no usable response: %v", err)})
	}
	if mount != "" {
		confineToMount(proxy, r, mount)
	}
	_ = http.NewResponseController(w).EnableFullDuplex()
	proxy.ServeHTTP(w, r)
}

// confineToMount keeps the response to r from acting as berth: it can't run scripts, set cookies or ask for a password.
// Clients follow redirects with their API key, so a redirect can't leave the mount path either.
func confineToMount(proxy *httputil.ReverseProxy, r *http.Request, mount string) {
	rewrite := proxy.Rewrite
	proxy.Rewrite = func(p *httputil.ProxyRequest) {
		rewrite(p)
		p.Out.Host = "" // servers such as Ollama and MLflow accept only localhost by default
	}
	proxy.ModifyResponse = func(res *http.Response) error {
		h := res.Header
		cleanWebAppResponse(h)
		maps.DeleteFunc(h, func(name string, _ []string) bool {
			return name == "Set-Cookie" || name == "Www-Authenticate" || name == "Refresh" || strings.HasPrefix(name, "Access-Control-")
		})
		h.Set("Content-Security-Policy", "sandbox")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Cache-Control", "no-store")
		if h["Location"] == nil {
			return nil
		}
		to, err := res.Location()
		if err != nil || to.Host != res.Request.URL.Host && to.Host != r.Host {
			return errForeignRedirect
		}
		inside := url.URL{Path: mount + strings.TrimSuffix(path.Clean("/"+to.Path), "/"), RawQuery: to.RawQuery}
		if strings.HasSuffix(to.Path, "/") {
			inside.Path += "/"
		}
		h.Set("Location", inside.String())
		return nil
	}
}

var errForeignRedirect = errors.New("it redirects to another host, which could receive your API key")
