package runtime

import (
	"net/netip"
	"slices"
)

// reserved lists the networks that users must not reach through this host.
var reserved = parsePrefixes(
	// Loopback, link-local, multicast and reserved addresses.
	"0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/4", "240.0.0.0/4",
	"::1/128", "fe80::/10", "ff00::/8",
	// Cloud metadata services, which hand the host's credentials to anyone who connects from that host. Most clouds use
	// a link-local address, which is covered above.
	"100.100.100.200/32", "fd00:100::100:200/128", // Alibaba
	"fd00:a9fe:a9fe::1/128",          // Akamai
	"fd00:ec2::/32",                  // AWS
	"168.63.129.16/32",               // Azure
	"192.80.8.124/32",                // Equinix Metal
	"fd20:ce::254/128",               // Google
	"192.0.0.192/32", "fd00:c1::/32", // Oracle
	"fd00:42::42/128", // Scaleway
	"100.88.222.5/32", // Tencent
	"100.80.80.80/32", // UCloud
	"100.96.0.96/32",  // Volcano Engine, BytePlus
)

// embeddings lists the IPv6 networks whose addresses embed an IPv4 address. start is the index of the first byte of the
// IPv4 address.
var embeddings = []struct {
	prefix netip.Prefix
	start  int
}{
	{netip.MustParsePrefix("::/96"), 12},        // IPv4-compatible
	{netip.MustParsePrefix("64:ff9b::/96"), 12}, // NAT64
	{netip.MustParsePrefix("2002::/16"), 2},     // 6to4
}

func parsePrefixes(texts ...string) (prefixes []netip.Prefix) {
	for _, text := range texts {
		prefixes = append(prefixes, netip.MustParsePrefix(text))
	}
	return prefixes
}

// ReservedNetworks returns the networks that containers and image pulls must never reach: loopback, link-local and
// multicast addresses, and cloud metadata services. The networks don't overlap.
func ReservedNetworks() []netip.Prefix { return slices.Clone(reserved) }

// IsReserved reports whether an address, or the IPv4 address embedded in it, is in one of the ReservedNetworks.
func IsReserved(address netip.Addr) bool { return isIn(reserved, address) }

// private lists the non-public networks that netip doesn't recognize: shared, site-local and tunneled addresses.
var private = parsePrefixes(
	"100.64.0.0/10", "192.0.0.0/24", "198.18.0.0/15",
	"::/64", "64:ff9b:1::/48", "2001::/32", "fec0::/10",
)

// IsPublic reports whether an address is on the internet, and isn't reserved.
func IsPublic(address netip.Addr) bool {
	address = PlainAddress(address)
	return address.IsGlobalUnicast() && !address.IsPrivate() && !IsReserved(address) && !isIn(private, address)
}

// DenyList holds the networks that the operator has blocked (network.deny), and the exceptions (network.allow). It
// applies to containers, and to berthd's own connections to addresses that users choose.
type DenyList struct{ Deny, Allow []netip.Prefix }

// Has reports whether users are blocked from reaching an address.
func (l DenyList) Has(address netip.Addr) bool {
	return isIn(l.Deny, address) && !isIn(l.Allow, address)
}

// isIn reports whether an address, or the IPv4 address embedded in it, is in one of the networks.
func isIn(networks []netip.Prefix, address netip.Addr) bool {
	address = PlainAddress(address)
	return slices.ContainsFunc(networks, func(p netip.Prefix) bool { return p.Contains(address) })
}

// PlainAddress returns the IPv4 address embedded in an IPv6 address. If there is none, it returns the address without
// its zone.
func PlainAddress(address netip.Addr) netip.Addr {
	address = address.Unmap().WithZone("")
	for _, e := range embeddings {
		// The loopback address ::1 is in ::/96, but doesn't embed an IPv4 address.
		if address.Is6() && e.prefix.Contains(address) && !address.IsLoopback() {
			raw := address.As16()
			return netip.AddrFrom4([4]byte(raw[e.start : e.start+4]))
		}
	}
	return address
}
