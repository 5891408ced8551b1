package nodeenv

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"berth/runtime"
)

// Firewall describes which addresses the node's containers can't connect to.
type Firewall interface {
	// IsInternal reports whether an address is the node's own, is reserved, or is on one of the node's virtual networks
	// that the operator hasn't allowed.
	IsInternal(netip.Addr) bool
	// DenyList returns network.deny and network.allow.
	DenyList() runtime.DenyList
}

// NeedsRelay reports whether containers can only reach the node's web proxy through a Relay, which berthd serves. A
// direct connection is better where possible, because downloads then continue while berthd restarts.
func (e *Env) NeedsRelay(ctx context.Context, firewall Firewall) bool {
	for _, proxy := range []*url.URL{e.http, e.https} {
		if proxy == nil {
			continue
		}

		// Containers mustn't learn a password, and many programs support only plain HTTP proxies.
		if proxy.User != nil || proxy.Scheme != "http" {
			return true
		}
		if !isReachable(ctx, firewall, proxy.Hostname()) {
			return true
		}
	}
	return false
}

// isReachable reports whether containers can connect to a host by themselves.
func isReachable(ctx context.Context, firewall Firewall, host string) bool {
	// Containers have no IPv6, and they don't see the node's /etc/hosts.
	addresses := slices.DeleteFunc(lookUp(ctx, host), netip.Addr.Is6)
	if len(addresses) == 0 || isInHostsFile(host) {
		return false
	}
	return !slices.ContainsFunc(addresses, firewall.IsInternal) &&
		!slices.ContainsFunc(addresses, firewall.DenyList().Has)
}

// isInHostsFile reports whether a name can be resolved without asking a DNS server.
func isInHostsFile(host string) bool {
	if _, err := netip.ParseAddr(host); err == nil {
		return false
	}

	withoutDNS := net.Resolver{
		PreferGo: true,
		Dial:     func(context.Context, string, string) (net.Conn, error) { return nil, errors.ErrUnsupported },
	}
	_, err := withoutDNS.LookupHost(context.Background(), host)
	return err == nil
}

// lookupTimeout is short, because a node behind a proxy may have no DNS server that knows public names.
const lookupTimeout = 2 * time.Second

// lookUp returns a host's addresses, or nil if it can't be resolved.
func lookUp(ctx context.Context, host string) []netip.Addr {
	if address, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{runtime.PlainAddress(address)}
	}

	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()

	addresses, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for i, address := range addresses {
		addresses[i] = runtime.PlainAddress(address)
	}
	return addresses
}

// Limits on the names that a targetChecker remembers as unresolvable.
const (
	unresolvedTime = time.Minute
	maxUnresolved  = 256
)

// targetChecker decides where one container can go through its relay.
type targetChecker struct {
	firewall Firewall

	mu         sync.Mutex
	unresolved map[string]time.Time // when to look up a name again
}

// lookUp is like the function lookUp, but doesn't repeat a lookup that has just failed. On a node without DNS, every
// request would otherwise wait for lookupTimeout.
func (c *targetChecker) lookUp(ctx context.Context, host string) []netip.Addr {
	c.mu.Lock()
	retryAt := c.unresolved[host]
	c.mu.Unlock()
	if time.Now().Before(retryAt) {
		return nil
	}

	// The container mustn't be able to make a lookup fail by hanging up.
	addresses := lookUp(context.WithoutCancel(ctx), host)
	if len(addresses) > 0 {
		return addresses
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.unresolved == nil || len(c.unresolved) >= maxUnresolved {
		c.unresolved = map[string]time.Time{}
	}
	c.unresolved[host] = time.Now().Add(unresolvedTime)
	return nil
}

var (
	errInternal = errors.New("this node's firewall blocks containers from reaching that address")
	errDenied   = errors.New("blocked by network.deny in this node's berthd.toml. " +
		"To let containers reach everything that the proxy can, add the proxy to network.allow")
)

// localName matches the names that a proxy might resolve to its own address without asking DNS. Those are localhost,
// and unusual ways to write an IP address, such as 2130706433 and 0x7f.1.
var localName = regexp.MustCompile(`(^|\.)(localhost|\d*|0x[0-9a-f]*)$`)

const maxNameLength = 253

// internetAddress is an arbitrary public IPv4 address. It's checked against the deny list in place of a host whose own
// address is unknown or is IPv6.
var internetAddress = netip.MustParseAddr("1.1.1.1")

// check returns an error if the firewall would block a container from connecting to host directly. That keeps the
// relay from being a way around the firewall. The proxy resolves the name again, so check can't catch a name whose
// address changes in between.
func (c *targetChecker) check(ctx context.Context, proxy *url.URL, host string) error {
	firewall := c.firewall
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	_, parseErr := netip.ParseAddr(host)
	isName := parseErr != nil
	if isName && (len(host) > maxNameLength || localName.MatchString(host)) {
		return errInternal
	}

	// By allowing the proxy's address, the operator has left it to the proxy to decide where containers can go.
	proxyAddresses := lookUp(ctx, proxy.Hostname())
	denied := firewall.DenyList()
	for _, network := range denied.Allow {
		if slices.ContainsFunc(proxyAddresses, network.Contains) {
			denied = runtime.DenyList{}
		}
	}

	// Skip the lookup if its result can't matter. That's the case if nothing is denied and the proxy is on another
	// machine, from which it can't reach this node's internal addresses.
	proxyIsInternal := slices.ContainsFunc(proxyAddresses, firewall.IsInternal)
	if isName && !proxyIsInternal && len(denied.Deny) == 0 {
		return nil
	}

	addresses := c.lookUp(ctx, host)
	if slices.ContainsFunc(addresses, firewall.IsInternal) {
		return errInternal
	}

	// Assume that a name that only the proxy can resolve is on the internet.
	if len(addresses) == 0 {
		addresses = []netip.Addr{internetAddress}
	}
	// Containers have only IPv4, so an operator who blocks all of it doesn't expect them to get out over IPv6.
	if slices.ContainsFunc(addresses, netip.Addr.Is6) {
		addresses = append(addresses, internetAddress)
	}
	if slices.ContainsFunc(addresses, denied.Has) {
		return errDenied
	}
	return nil
}
