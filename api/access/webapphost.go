package access

import (
	"mime"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"

	"berth/model"
)

// Many web apps, such as marimo, MLflow and Ollama, trust only localhost, as a defense against DNS rebinding. berth has
// already checked the hostname, so it presents each request as if the visitor had opened the app at localhost. This
// file translates between the two addresses. It changes only headers, never a body.

// localHost returns the Host header of a request to a port from inside its container.
func localHost(port *model.Port) string {
	// Browsers leave a default port out of Origin, and apps compare Origin with Host as text.
	if port.Number == "80" || port.Number == "443" {
		return "localhost"
	}
	return net.JoinHostPort("localhost", port.Number)
}

// isLocalHost reports whether the host of a URL is the port's address inside its container.
func isLocalHost(host string, port *model.Port) bool {
	host = strings.ToLower(host)
	return host == localHost(port) || host == net.JoinHostPort("localhost", port.Number)
}

// addressToLocalhost rewrites the headers that name the web app's own hostname. Call it after SetXForwarded.
func addressToLocalhost(p *httputil.ProxyRequest, port *model.Port) {
	// A request from another origin keeps its Host, so the app refuses it just as it would without berth. Otherwise a
	// page at http://localhost:8888 on the visitor's machine would pass for one of the app's own.
	if hasForeignOrigin(p.In) {
		return
	}
	p.Out.Host = localHost(port)

	// The scheme stays the visitor's, because marimo and Gradio compare it with X-Forwarded-Proto.
	publicOrigin := originOf(p.In)
	scheme, _, _ := strings.Cut(publicOrigin, "://")
	localOrigin := scheme + "://" + p.Out.Host

	if p.In.Header.Get("Origin") == publicOrigin {
		p.Out.Header.Set("Origin", localOrigin)

		// X-Forwarded-Host has two uses. code-server and Next.js compare it with Origin, on the requests that any site
		// could send. Gradio builds URLs from it, so all other requests keep the visitor's address.
		if skipsPreflight(p.In) {
			p.Out.Header.Set("X-Forwarded-Host", p.Out.Host)
		}
	}

	referer := p.In.Referer()
	if path, ok := strings.CutPrefix(referer, publicOrigin+"/"); ok {
		p.Out.Header.Set("Referer", localOrigin+"/"+path)
	} else if from, err := url.Parse(referer); err == nil && isLocalHost(from.Host, port) {
		// This page is on the visitor's machine, but the app would take it for its own.
		p.Out.Header.Del("Referer")
	}
}

// hasForeignOrigin reports whether a request's Origin header names anything but the origin that it was sent to.
func hasForeignOrigin(r *http.Request) bool {
	switch r.Header.Get("Origin") {
	case "", originOf(r):
		return false
	case "null": // the app's own forms send this too, if its referrer policy is no-referrer
		return r.Header.Get("Sec-Fetch-Site") != "same-origin"
	}
	return true
}

// skipsPreflight reports whether a request is a WebSocket or a form. Browsers let any site send those without a CORS
// preflight, so they're the requests whose Origin an app has to check itself.
func skipsPreflight(r *http.Request) bool {
	mediaType, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	switch mediaType {
	case "application/x-www-form-urlencoded", "multipart/form-data", "text/plain":
		return true
	}
	return isWebSocket(r)
}

// publicLocation translates a redirect to the app's local address into one to the address that r was sent to. It
// returns any other location unchanged.
func publicLocation(location string, r *http.Request, port *model.Port) string {
	to, err := url.Parse(location)
	if err != nil || !isLocalHost(to.Host, port) {
		return location
	}

	public := originOf(r) + to.RequestURI()
	if to.Fragment != "" {
		public += "#" + to.EscapedFragment()
	}
	return public
}
