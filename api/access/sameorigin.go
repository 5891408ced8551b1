package access

import (
	"net"
	"net/http"
	"net/netip"
	"strings"

	"berth/model"
)

// This file protects against cross-site request forgery. Browsers attach berth's cookies even to requests made by other
// pages. Instances' web apps, such as Jupyter, run their owners' code, often on a sibling hostname, so SameSite cookies
// can't tell their requests from those of berth's own web UI. The Sec-Fetch-Site and Origin headers can, because a page
// can't change them.

var errCrossOrigin = model.Errorf(model.CodeDenied, "cross-origin requests can't use your session").
	Advise("Use the web UI directly, or send an API key. Is berth behind a reverse proxy? %s", proxyAdvice)

// isSameOrigin reports whether a request came from a page on this origin, or from a user who typed in the URL. It
// returns false if the request has neither a Sec-Fetch-Site nor an Origin header.
func isSameOrigin(r *http.Request) bool {
	switch r.Header.Get("Sec-Fetch-Site") {
	case "same-origin":
		return true
	case "none": // the user typed the URL or opened a bookmark
		return r.Method == http.MethodGet && r.Header.Get("Upgrade") == ""
	case "": // browsers send only Origin for WebSockets
		return r.Header.Get("Origin") == originOf(r)
	}
	return false
}

// CheckOrigin returns an error if a browser says that the request came from another origin. Requests from other clients
// pass, because they send neither Sec-Fetch-Site nor Origin.
func CheckOrigin(r *http.Request) error {
	fromBrowser := r.Header.Get("Sec-Fetch-Site") != "" || r.Header.Get("Origin") != ""
	if fromBrowser && !isSameOrigin(r) {
		return errCrossOrigin
	}
	return nil
}

func originOf(r *http.Request) string {
	if r.TLS != nil {
		return "https://" + r.Host
	}
	return "http://" + r.Host
}

// isOwnHost reports whether the Host header names this server. Only local browsers can reach berthd without TLS, so in
// that case the name must be localhost or a loopback address. An attacker's domain can resolve to 127.0.0.1 (DNS
// rebinding), but the Host header still shows that domain.
func isOwnHost(r *http.Request) bool {
	if r.TLS != nil {
		return true
	}

	host := hostName(r.Host)
	if host == "localhost" {
		return true
	}
	address, err := netip.ParseAddr(host)
	return err == nil && address.IsLoopback()
}

// isForeignHost reports whether a non-TLS request names another site in its Host header. Only a name with a dot counts
// as a site, because clients that connect over a Unix socket send an arbitrary word, as in http://berth/.
func isForeignHost(r *http.Request) bool {
	return !isOwnHost(r) && strings.Contains(hostName(r.Host), ".")
}

// checkSocketRequest rejects cross-site requests to berthd's control socket, which a browser can reach if the socket
// has been forwarded to a port with ssh -L. After DNS rebinding, only the hostname distinguishes such a request from
// one made by berth's own web UI.
func checkSocketRequest(r *http.Request) error {
	if err := CheckOrigin(r); err != nil {
		return err
	}
	if isForeignHost(r) {
		return model.Errorf(model.CodeDenied, "host %.100q isn't allowed", r.Host).
			Advise("Use localhost or 127.0.0.1 in the URL")
	}
	return nil
}

// hostName returns the host from a Host header in lower case, without the port or IPv6 brackets.
func hostName(header string) string {
	host, _, err := net.SplitHostPort(header)
	if err != nil {
		host = strings.Trim(header, "[]")
	}
	return strings.ToLower(host)
}
