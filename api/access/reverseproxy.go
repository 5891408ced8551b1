package access

import (
	"context"
	"crypto/subtle"
	"crypto/tls"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"berth/model"
)

// Proxy is the operator's reverse proxy, such as nginx. It terminates clients' TLS connections and forwards their
// requests to the API socket or the TLS port.
type Proxy struct {
	URL *url.URL // where clients reach berth, such as https://gpu.example.com
	// Secret is what the proxy sends in proxySecretHeader with every request. An IP address can't identify the proxy,
	// because users and containers on the same machine share its address.
	Secret string
}

const (
	proxySecretHeader = "X-Berth-Proxy-Secret" // #nosec G101 -- the name of a header
	proxyAdvice       = "Ask an operator to configure the proxy as described in /usr/share/doc/berth/operators/reverse-proxy.md"
)

// forwardingHeaders are headers that proxies add to a request.
var forwardingHeaders = []string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-Ip"}

type proxiedKey struct{}

// IsProxied reports whether a request has come through the operator's proxy.
func IsProxied(ctx context.Context) bool { return ctx.Value(proxiedKey{}) != nil }

// ResolveProxy turns a request from the operator's proxy back into the request that the client sent: a remote request
// over TLS from the client's address. Other requests keep their connection's address. An error explains how the proxy
// is misconfigured.
func (g *Gate) ResolveProxy(r *http.Request) (*http.Request, error) {
	if _, hasSecret := r.Header[proxySecretHeader]; !hasSecret {
		return checkLocalRequest(r)
	}
	if err := g.checkProxy(r); err != nil {
		return nil, err
	}

	client, err := forwardedClient(r.Header)
	if err != nil {
		return nil, err
	}

	ctx := WithRemoteClient(r.Context())
	ctx = context.WithValue(ctx, proxiedKey{}, true)
	r = r.Clone(ctx)
	r.RemoteAddr = netip.AddrPortFrom(client, 0).String()
	r.TLS = &tls.ConnectionState{} // the client used TLS to reach the proxy, and other code only checks for nil
	r.Host = hostName(r.Host)
	if port := g.config.Proxy.URL.Port(); port != "" { // some proxies leave the port out
		r.Host = net.JoinHostPort(r.Host, port)
	}

	// Remove the proxy's headers, because whatever remains can be passed on to a container.
	r.Header.Del(proxySecretHeader)
	for _, name := range forwardingHeaders {
		r.Header.Del(name)
	}
	return r, nil
}

// checkLocalRequest handles a request that doesn't carry the proxy's secret. It rejects the request if it came through
// an unknown proxy on this machine. That proxy's clients would otherwise be treated as local, so they could read
// metrics without a key, use keys restricted to 127.0.0.1, and take on the control socket's identity. A request whose
// Host header names another site is marked as remote.
func checkLocalRequest(r *http.Request) (*http.Request, error) {
	// A client that's already known to be remote is free to use its own proxy.
	if r.Context().Value(remoteKey{}) != nil {
		return r, nil
	}

	forwarded := slices.ContainsFunc(forwardingHeaders, func(name string) bool { return r.Header.Get(name) != "" })
	if forwarded {
		return nil, model.Errorf(model.CodeDenied, "reverse proxy didn't send the %s header", proxySecretHeader).
			Advise(proxyAdvice)
	}

	if isForeignHost(r) {
		return r.WithContext(WithRemoteClient(r.Context())), nil
	}
	return r, nil
}

// checkProxy checks a request that claims to come from the operator's proxy.
func (g *Gate) checkProxy(r *http.Request) error {
	p := g.config.Proxy
	host := hostName(r.Host)

	problem := ""
	switch {
	case p == nil:
		problem = "this node is a worker or has no [proxy] section in berthd.toml"
	case subtle.ConstantTimeCompare([]byte(r.Header.Get(proxySecretHeader)), []byte(p.Secret)) != 1:
		problem = "the " + proxySecretHeader + " header doesn't match the secret read from proxy.secret_file at startup"
	case hasIdentity(r.Context()):
		problem = "the proxy must use api.sock, not the control socket (which grants root access)"
	case !r.ProtoAtLeast(1, 1):
		// HTTP/1.0 can't carry terminals, and can't tell a broken download from a complete one.
		problem = "the proxy must use HTTP/1.1, not HTTP/1.0"
	case host != p.URL.Hostname() && !strings.HasSuffix(host, "."+p.URL.Hostname()):
		problem = "the proxy must pass on the client's Host header, which must be " + p.URL.Hostname() +
			" or a subdomain"
	default:
		return nil
	}
	return model.Errorf(model.CodeDenied, "reverse proxy request rejected: %s", problem).Advise(proxyAdvice)
}

// forwardedClient returns the last address in X-Forwarded-For, which is the one that the proxy added. The client could
// have forged the earlier ones.
func forwardedClient(h http.Header) (netip.Addr, error) {
	addresses := strings.Join(h.Values("X-Forwarded-For"), ",")
	last := strings.TrimSpace(addresses[strings.LastIndex(addresses, ",")+1:])
	if withPort, err := netip.ParseAddrPort(last); err == nil {
		last = withPort.Addr().String()
	}

	client, err := netip.ParseAddr(last)
	if err != nil {
		return client, model.Errorf(model.CodeDenied,
			"the reverse proxy's X-Forwarded-For header doesn't end with the client's IP address").Advise(proxyAdvice)
	}
	return client.Unmap().WithZone(""), nil
}
