package access

import (
	"net"
	"net/http"
	"net/netip"
	"strings"

	"berth/model"
)

// A browser adds cookies also to requests that other pages cause. The web pages that instances serve, such as Jupyter,
// run the code of their owners, often on a neighbouring host name, so SameSite doesn't separate these pages from berth's
// own web UI. The headers Sec-Fetch-Site and Origin separate them: no page can change these headers.

var errCrossOrigin = model.Errorf(model.CodeDenied, "cross-origin requests can't use your session").
	Advise("Use the web UI directly, or send an API key. Is berth behind a reverse proxy? %s", proxyAdvice)

// isSameOrigin reports whether the request was caused by a page of this origin, or by a person who has typed
// the address. Without the headers Sec-Fetch-Site and Origin, the result is false.
func isSameOrigin(r *http.Request) bool {
	switch r.Header.Get("Sec-Fetch-Site") {
	case "same-origin":
		return true
	case "none":
		return r.Method == http.MethodGet && r.Header.Get("Upgrade") == ""
	case "": // browsers send only Origin with a websocket
		return r.Header.Get("Origin") == originOf(r)
	}
	return false
}

// CheckOrigin fails if a browser says that another page has caused the request. Other clients send neither header.
func CheckOrigin(r *http.Request) error {
	if r.Header.Get("Sec-Fetch-Site")+r.Header.Get("Origin") != "" && !isSameOrigin(r) {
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

// isOwnHost reports whether the Host header names this server. Without TLS, only browsers on this host reach berthd, so
// the name must be localhost or a loopback address. An attacker's domain can resolve to 127.0.0.1 (DNS rebinding), but
// the Host header then still has that domain.
func isOwnHost(r *http.Request) bool {
	if r.TLS != nil {
		return true
	}
	host := hostName(r.Host)
	address, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && address.IsLoopback()
}

// isForeignHost reports whether a request without TLS has the name of another site in its Host header. Only a name with
// a dot counts as a site, because programs that use a socket send any word, as in http://berth/.
func isForeignHost(r *http.Request) bool {
	return !isOwnHost(r) && strings.Contains(hostName(r.Host), ".")
}

// checkSocketRequest refuses requests that other sites cause through a control socket that is forwarded to a
// port (ssh -L). After DNS rebinding, such a request differs from a request of berth's own page only by the name
// of the host.
func checkSocketRequest(r *http.Request) error {
	if err := CheckOrigin(r); err != nil {
		return err
	}
	if isForeignHost(r) {
		return model.Errorf(model.CodeDenied, "host %.100q isn't allowed", r.Host).Advise("Use localhost or 127.0.0.1 in the URL")
	}
	return nil
}

// hostName returns the host of a Host header in lower case, without the port and the brackets of IPv6.
func hostName(header string) string {
	host, _, err := net.SplitHostPort(header)
	if err != nil {
		host = strings.Trim(header, "[]")
	}
	return strings.ToLower(host)
}
