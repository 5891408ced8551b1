package network

import (
	"fmt"
	"net/netip"
	"slices"

	"berth/runtime"
)

// Policy holds the network settings that can change while containers are running: the fallback DNS servers, the
// networks that containers can't reach, the exceptions to that list, and whether the host may be a router.
type Policy struct {
	dns         []netip.Addr
	deny, allow []netip.Prefix

	allowsRouting bool
}

// DenyList returns the networks that the operator has blocked, along with the exceptions.
func (p Policy) DenyList() runtime.DenyList { return runtime.DenyList{Deny: p.deny, Allow: p.allow} }

// ParsePolicy builds a Policy from cfg's DNS, Deny, Allow and AllowRouting fields.
func ParsePolicy(cfg Config) (p Policy, err error) {
	p.allowsRouting = cfg.AllowRouting

	for _, server := range cfg.DNS {
		address, err := netip.ParseAddr(server)
		if err != nil {
			return p, fmt.Errorf("network.dns must be an IP address (got %q)", server)
		}
		p.dns = append(p.dns, address)
	}

	p.deny, err = parseNetworks("deny", cfg.Deny)
	if err != nil {
		return p, err
	}

	p.allow, err = parseNetworks("allow", cfg.Allow)
	return p, err
}

// SetPolicy replaces the policy. The firewall is updated for all containers on the next call to Attach or Repair.
func (n *Networks) SetPolicy(p Policy) { n.policy.Store(&p) }

// parseNetworks parses a list of CIDR networks. key names the setting in errors. Networks that lie inside another one
// are omitted, because an nftables set can't contain overlapping ranges.
func parseNetworks(key string, texts []string) ([]netip.Prefix, error) {
	var parsed []netip.Prefix
	for _, text := range texts {
		prefix, err := netip.ParsePrefix(text)
		if err != nil {
			return nil, fmt.Errorf("network.%s must be in CIDR notation, e.g. 192.168.0.0/16 (got %q)", key, text)
		}
		parsed = append(parsed, prefix.Masked())
	}

	slices.SortStableFunc(parsed, func(a, b netip.Prefix) int { return a.Bits() - b.Bits() }) // widest first
	var networks []netip.Prefix
	for _, prefix := range parsed {
		if !slices.ContainsFunc(networks, prefix.Overlaps) {
			networks = append(networks, prefix)
		}
	}
	return networks, nil
}
