package send

import (
	"bufio"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"time"

	"berth/runtime"
)

// Users choose the URLs that notifications go to. This file keeps them from using that to reach internal services
// (server-side request forgery), by checking each address before connecting to it.

// checkAddress rejects an address that isn't public, is on the operator's deny list, or belongs to this host, unless
// the operator has explicitly allowed it for notifications.
func (s *Sender) checkAddress(ip netip.Addr) error {
	ip = runtime.PlainAddress(ip)
	if slices.ContainsFunc(s.Allowed, func(network netip.Prefix) bool { return network.Contains(ip) }) {
		return nil
	}
	if !runtime.IsPublic(ip) || s.Denied.Has(ip) || isOwnAddress(ip) {
		return errInternalAddress
	}
	return nil
}

// errInternalAddress leaves out the address, so that users can't use it to resolve internal names.
const errInternalAddress = failure(
	"host address is private, local, or listed in network.deny. Ask a cluster admin to add it to notify.allow in berthd.toml")

// isOwnAddress reports whether ip belongs to this host. To be safe, it returns true if it can't tell.
func isOwnAddress(ip netip.Addr) bool {
	own, err := net.InterfaceAddrs()
	if err != nil {
		return true
	}
	return slices.ContainsFunc(own, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.IP.Equal(ip.AsSlice())
	})
}

// connectTimeout is short enough to leave time for trying a host's other addresses.
const connectTimeout = 4 * time.Second

// dial connects to a user-supplied host. To prevent DNS rebinding, it resolves the name once, and dials only the IP
// addresses that pass checkAddress. proxy may be nil.
func (s *Sender) dial(ctx context.Context, address string, proxy *url.URL) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}

	lookUp := net.DefaultResolver.LookupNetIP
	if s.lookUp != nil {
		lookUp = s.lookUp
	}

	ips, err := lookUp(ctx, "ip", host)
	if err != nil {
		return nil, err
	}

	var firstErr error
	for _, ip := range ips {
		if s.checkAddress(ip) != nil {
			continue
		}

		checked := net.JoinHostPort(ip.Unmap().String(), port)
		conn, err := connect(ctx, checked, proxy)
		if err == nil {
			return conn, nil
		}
		if firstErr == nil {
			firstErr = err
		}
	}

	if firstErr != nil {
		return nil, firstErr
	}
	return nil, errInternalAddress // none of the addresses was allowed
}

// connect opens a TCP connection, through an HTTP proxy unless proxy is nil.
func connect(ctx context.Context, address string, proxy *url.URL) (net.Conn, error) {
	dialer := net.Dialer{Timeout: connectTimeout}
	if proxy == nil {
		return dialer.DialContext(ctx, "tcp", address)
	}
	if proxy.Scheme != "http" {
		return nil, failure("berthd's proxy must be an http:// proxy. Contact a cluster admin")
	}

	proxyAddress := net.JoinHostPort(proxy.Hostname(), cmp.Or(proxy.Port(), "80"))
	conn, err := dialer.DialContext(ctx, "tcp", proxyAddress)
	if err != nil {
		return nil, failure("can't reach berthd's proxy. Contact a cluster admin")
	}

	// Ask the proxy for a tunnel to the address.
	_ = conn.SetDeadline(time.Now().Add(timeout)) // fails only for a closed connection
	request := &http.Request{
		Method: http.MethodConnect,
		URL:    &url.URL{Opaque: address},
		Host:   address,
		Header: http.Header{},
	}
	if proxy.User != nil {
		password, _ := proxy.User.Password()
		credentials := []byte(proxy.User.Username() + ":" + password)
		request.Header.Set("Proxy-Authorization", "Basic "+base64.StdEncoding.EncodeToString(credentials))
	}

	if err := request.Write(conn); err != nil {
		return nil, errors.Join(err, conn.Close())
	}

	response, err := http.ReadResponse(bufio.NewReader(conn), request) //nolint:bodyclose // the body is the tunnel
	if err != nil || response.StatusCode != http.StatusOK {
		rejected := failure("berthd's proxy rejected the connection. Contact a cluster admin")
		return nil, errors.Join(rejected, conn.Close())
	}
	return conn, nil
}
