package registry

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"syscall"
	"time"

	"berth/internal/resume"
	"berth/runtime"
	"berth/runtime/imagearchive"
)

// Limits for registries that don't answer.
const (
	dialTimeout   = 10 * time.Second
	headerTimeout = 30 * time.Second
	stallTimeout  = time.Minute // longest pause within an answer
	maxRedirects  = 10
)

var (
	errNoTLS    = errors.New("without TLS")
	errRedirect = errors.New("too many redirects, or a redirect that would send credentials to another host")
)

// connections has the connections of one pull, and decides which addresses the pull may reach.
type connections struct {
	*Client
	registry string // host:port of the image's registry
	named    bool   // the configuration names the registry, or the pull has a login for it
	// transports has a transport for each host:port with a CAFile, and one with the key "" for all other hosts.
	transports map[string]*http.Transport
}

// connect returns the connections for a pull from a registry. No request is sent. close must be
// called.
func (c *Client) connect(registry string, named bool) *connections {
	n := &connections{Client: c, registry: registry, named: named, transports: map[string]*http.Transport{}}
	n.transports[""] = n.newTransport(nil)
	for key, roots := range c.roots {
		n.transports[key] = n.newTransport(roots)
	}
	return n
}

func (c *connections) close() {
	for _, transport := range c.transports {
		transport.CloseIdleConnections()
	}
}

// newTransport returns a transport that trusts the given certificate authorities; nil: those of the
// host. The transport uses HTTP/1.1, because each layer should have its own connection.
func (c *connections) newTransport(roots *x509.CertPool) *http.Transport {
	return &http.Transport{
		Proxy:                 http.ProxyFromEnvironment,
		DialContext:           c.dial,
		TLSClientConfig:       &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
		TLSHandshakeTimeout:   dialTimeout,
		ResponseHeaderTimeout: headerTimeout,
		IdleConnTimeout:       30 * time.Second,
		MaxIdleConnsPerHost:   ParallelFetches,
	}
}

// dial connects to a host. The check uses the resolved address of the connection, so that no answer
// of DNS can bypass the check.
func (c *connections) dial(ctx context.Context, network, target string) (net.Conn, error) {
	dialer := net.Dialer{Control: func(_, address string, _ syscall.RawConn) error {
		resolved, err := netip.ParseAddrPort(address)
		if err != nil || !c.mayReach(strings.ToLower(target), resolved.Addr()) {
			return errForbidden
		}
		return nil
	}}

	conn, err := resume.DialExternal(ctx, dialer, network, target)
	if err != nil {
		return nil, err
	}
	return &timeoutConn{Conn: conn}, nil
}

// mayReach reports whether the pull may connect to an address of a host. target is the host:port of the request. If
// c.isNamed is set, the registry may have any address, and may redirect to private addresses, for example to its
// storage. Other pulls reach only public addresses and configured hosts; otherwise users could probe the networks of
// the host.
func (c *connections) mayReach(target string, address netip.Addr) bool {
	switch {
	case c.configured[target], c.named && target == c.registry:
		return true
	case runtime.IsReserved(address):
		return false
	}
	return c.named || !isPrivate(address) && !c.denied.Has(address)
}

// timeoutConn is a connection whose Read fails if no data comes for stallTimeout.
type timeoutConn struct {
	net.Conn
}

func (c *timeoutConn) Read(p []byte) (int, error) {
	if err := c.SetReadDeadline(time.Now().Add(stallTimeout)); err != nil {
		return 0, err
	}
	return c.Conn.Read(p)
}

// proxies returns the host and port of each proxy in the environment. A proxy resolves names
// itself. Therefore only literal IP addresses can be checked for requests through a proxy.
func proxies() []string {
	var found []string
	for _, scheme := range []string{"http", "https"} {
		request := &http.Request{URL: &url.URL{Scheme: scheme, Host: "registry.invalid"}}
		if proxy, err := http.ProxyFromEnvironment(request); err == nil && proxy != nil {
			found = append(found, hostPort(proxy.Scheme, proxy.Host))
		}
	}
	return found
}

// RoundTrip implements http.RoundTripper. RoundTrip checks each request, also after a redirect, and
// uses the transport for the host of the request.
func (c *connections) RoundTrip(request *http.Request) (*http.Response, error) {
	key := hostPort(request.URL.Scheme, request.URL.Host)
	if err := c.check(request.URL, key); err != nil {
		if request.Body != nil {
			request.Body.Close()
		}
		return nil, err
	}
	return cmp.Or(c.transports[key], c.transports[""]).RoundTrip(request)
}

// check returns an error if a URL isn't allowed. The address in the URL is checked here too, because a
// proxy may connect to the address.
func (c *connections) check(target *url.URL, key string) error {
	if target.Scheme != "https" && !c.plainHTTP[key] {
		return fmt.Errorf("%s %w", target.Host, errNoTLS)
	}
	if ip, err := netip.ParseAddr(target.Hostname()); err == nil && !c.mayReach(key, ip) {
		return errForbidden
	}
	return nil
}

// documentClient returns a client for small answers that are read into memory.
func (c *connections) documentClient() *http.Client {
	return &http.Client{Transport: limitedTransport{c}, CheckRedirect: dropLogin}
}

// blobClient returns a client for blobs. The reader of a blob limits its size.
func (c *connections) blobClient() *http.Client {
	return &http.Client{Transport: c, CheckRedirect: dropLogin}
}

// tokenClient returns a client for requests that log in. The requests contain the password;
// therefore redirects to other hosts are errors.
func (c *connections) tokenClient() *http.Client {
	return &http.Client{
		Transport: limitedTransport{c},
		CheckRedirect: func(request *http.Request, via []*http.Request) error {
			if len(via) >= maxRedirects || !isSameServer(request.URL, via[0].URL) {
				return errRedirect
			}
			return nil
		},
	}
}

// dropLogin follows redirects. Requests to another host, such as the storage of a registry, don't
// get the credentials of the first host.
func dropLogin(request *http.Request, via []*http.Request) error {
	if len(via) >= maxRedirects {
		return errRedirect
	}
	if !isSameServer(request.URL, via[0].URL) {
		request.Header.Del("Authorization")
	}
	return nil
}

func isSameServer(a, b *url.URL) bool { return a.Scheme == b.Scheme && a.Host == b.Host }

// limitedTransport limits the size of answers.
type limitedTransport struct {
	http.RoundTripper
}

func (s limitedTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := s.RoundTripper.RoundTrip(request)
	if err == nil {
		response.Body = http.MaxBytesReader(nil, response.Body, imagearchive.MaxDocument)
	}
	return response, err
}

// errForbidden reports that a pull may not connect to an address. The error doesn't contain the address, and users get
// the same message as for a failed DNS lookup, so that a user can't learn what exists in the networks of this host.
var errForbidden = errors.New("address not allowed for this pull")

// isPrivate reports whether an address isn't public, or belongs to a network of this host.
func isPrivate(ip netip.Addr) bool {
	ip = runtime.PlainAddress(ip)
	contains := func(network netip.Prefix) bool { return network.Contains(ip) }
	return !runtime.IsPublic(ip) || slices.ContainsFunc(hostNetworks(), contains)
}

// hostNetworks returns the networks of this host's interfaces.
func hostNetworks() []netip.Prefix {
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		return []netip.Prefix{netip.MustParsePrefix("0.0.0.0/0"), netip.MustParsePrefix("::/0")} // without the list, no address is known to be public
	}
	var networks []netip.Prefix
	for _, address := range addresses {
		if network, err := netip.ParsePrefix(address.String()); err == nil {
			networks = append(networks, network)
		}
	}
	return networks
}
