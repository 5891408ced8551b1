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

// Proxy is the operator's reverse proxy, such as nginx. The proxy ends the TLS connections of clients, and passes their
// requests to the API socket or the TLS port.
type Proxy struct {
	URL *url.URL // address of berth for clients, such as https://gpu.example.com
	// Secret is the value of the header proxySecretHeader in each request of the proxy. An IP address can't identify the
	// proxy, because the users and containers on the proxy's host have the same address.
	Secret string
}

const (
	proxySecretHeader = "X-Berth-Proxy-Secret" // #nosec G101 -- the name of a header
	proxyAdvice       = "an operator must set the proxy up as in /usr/share/doc/berth/operators/reverse-proxy.md"
)

// forwardingHeaders are headers that proxies add to a request.
var forwardingHeaders = []string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-Ip"}

type proxiedKey struct{}

// IsProxied reports whether a request has come through the operator's proxy.
func IsProxied(ctx context.Context) bool { return ctx.Value(proxiedKey{}) != nil }

// ResolveProxy rewrites a request of the operator's proxy to the request that the client has sent: with TLS, from
// another host, with the client's address. Other requests keep the address of their connection. The error says what is
// wrong in the configuration of the proxy.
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
	r = r.Clone(context.WithValue(WithRemoteClient(r.Context()), proxiedKey{}, true))
	r.RemoteAddr = netip.AddrPortFrom(client, 0).String()
	r.TLS = &tls.ConnectionState{}
	r.Host = hostName(r.Host)
	if port := g.config.Proxy.URL.Port(); port != "" { // some proxies leave the port out
		r.Host = net.JoinHostPort(r.Host, port)
	}
	for _, name := range append([]string{proxySecretHeader}, forwardingHeaders...) { // containers get the other headers
		r.Header.Del(name)
	}
	return r, nil
}

// checkLocalRequest refuses the requests of an unknown proxy on this host. The clients of such a proxy would have the rights
// of local clients: metrics without a key, keys that are limited to 127.0.0.1, and the identity of the control socket.
// A request with the name of another site in its header Host becomes the request of a remote client.
func checkLocalRequest(r *http.Request) (*http.Request, error) {
	switch {
	case r.Context().Value(remoteKey{}) != nil: // the client is known to be remote, and may be behind a proxy of its own
	case slices.ContainsFunc(forwardingHeaders, func(name string) bool { return r.Header.Get(name) != "" }):
		return nil, model.Errorf(model.CodeDenied, "the request has come through a reverse proxy that doesn't send the header %s: %s", proxySecretHeader, proxyAdvice)
	case isForeignHost(r):
		return r.WithContext(WithRemoteClient(r.Context())), nil
	}
	return r, nil
}

// checkProxy checks a request that claims to come from the operator's proxy.
func (g *Gate) checkProxy(r *http.Request) error {
	p, host := g.config.Proxy, hostName(r.Host)
	problem := ""
	switch {
	case p == nil:
		problem = "this berthd has no section [proxy] in its configuration, or is a worker"
	case subtle.ConstantTimeCompare([]byte(r.Header.Get(proxySecretHeader)), []byte(p.Secret)) != 1:
		problem = "the header " + proxySecretHeader + " differs from the secret that berthd has read from proxy.secret_file at its start"
	case hasIdentity(r.Context()):
		problem = "the proxy uses the control socket, which gives the rights of root, instead of api.sock"
	case !r.ProtoAtLeast(1, 1): // HTTP/1.0 has no terminals, and can't tell a broken download from a complete download
		problem = "the proxy sends HTTP/1.0 instead of HTTP/1.1"
	case host != p.URL.Hostname() && !strings.HasSuffix(host, "."+p.URL.Hostname()):
		problem = "the header Host must be the name that the client has used, and this name must be " + p.URL.Hostname() + " or a name below"
	default:
		return nil
	}
	return model.Errorf(model.CodeDenied, "berthd refuses the request of the reverse proxy, because %s: %s", problem, proxyAdvice)
}

// forwardedClient returns the last address in X-Forwarded-For. The proxy has added this address; the client may have
// invented the earlier addresses.
func forwardedClient(h http.Header) (netip.Addr, error) {
	all := strings.Join(h.Values("X-Forwarded-For"), ",")
	last := strings.TrimSpace(all[strings.LastIndex(all, ",")+1:])
	if withPort, err := netip.ParseAddrPort(last); err == nil {
		last = withPort.Addr().String()
	}
	client, err := netip.ParseAddr(last)
	if err != nil {
		return client, model.Errorf(model.CodeDenied,
			"the header X-Forwarded-For of the reverse proxy doesn't end with the IP address of the client: %s", proxyAdvice)
	}
	return client.Unmap().WithZone(""), nil
}
