package model

import (
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// Restrictions limit how long a credential (an API key, SSH key or join token) is valid and which clients can use it.
// A new credential is at least as restricted as the credential used to create it. The zero value is unrestricted.
//
// A struct that embeds Restrictions must not reuse its CBOR field numbers.
type Restrictions struct {
	ExpiresAt  time.Time `json:"expires_at,omitzero" cbor:"10,keyasint,omitzero" doc:"expiration time; omitted if the key never expires"`
	AllowedIPs []string  `json:"allowed_ips,omitempty" cbor:"14,keyasint,omitempty" doc:"IP addresses and CIDR ranges allowed to use the key; omitted if unrestricted"`
	IssuedWith []string  `json:"issued_with,omitempty" cbor:"17,keyasint,omitempty" doc:"IDs of the API keys that created or rotated this key. Revoking one of them also revokes this key"`
	// IssuedBy lists the people who might know the secret: everyone in the IssuedBy list of the API key that issued
	// this credential, followed by the user who made the request.
	IssuedBy []string `json:"-" cbor:"641,keyasint,omitempty"`
}

// IsEmpty reports whether the credential has no limits and doesn't depend on any API key.
func (r *Restrictions) IsEmpty() bool { return !r.HasLimits() && len(r.IssuedWith) == 0 }

// HasLimits reports whether the credential expires or is limited to certain client addresses.
func (r *Restrictions) HasLimits() bool { return !r.ExpiresAt.IsZero() || len(r.AllowedIPs) > 0 }

// HasExpired reports whether the credential has expired as of now.
func (r *Restrictions) HasExpired(now time.Time) bool {
	return !r.ExpiresAt.IsZero() && !r.ExpiresAt.After(now)
}

// Outlasts reports whether the credential expires later than other. One that never expires outlasts any that does.
func (r *Restrictions) Outlasts(other *Restrictions) bool {
	return !other.ExpiresAt.IsZero() && !r.HasExpired(other.ExpiresAt)
}

// ClientIP extracts the IP address from a connection's remote address, for comparison with Restrictions.AllowedIPs.
// Clients on a Unix socket or at ::1 count as 127.0.0.1.
func ClientIP(remoteAddress string) string {
	ip, _, err := net.SplitHostPort(remoteAddress)
	if err != nil || ip == "::1" {
		return "127.0.0.1"
	}
	return ip
}

// AuthorizedLine returns an authorized_keys line for publicKey, with the restrictions expressed as OpenSSH options.
func (r *Restrictions) AuthorizedLine(publicKey string) string {
	var options []string
	if !r.ExpiresAt.IsZero() {
		options = append(options, `expiry-time="`+r.ExpiresAt.UTC().Format("20060102150405")+`Z"`)
	}
	if len(r.AllowedIPs) > 0 {
		options = append(options, `from="`+strings.Join(r.AllowedIPs, ",")+`"`)
	}
	return strings.TrimSpace(strings.Join(options, ",") + " " + publicKey)
}

// MaxAllowedIPs is the maximum number of addresses and networks in Restrictions.AllowedIPs.
const MaxAllowedIPs = 100

// parseNetwork parses an IP address or a network such as 10.0.0.0/8. An address is treated as a single-address network.
func parseNetwork(text string) (netip.Prefix, error) {
	if ip, err := netip.ParseAddr(text); err == nil {
		ip = ip.Unmap().WithZone("")
		return netip.PrefixFrom(ip, ip.BitLen()), nil
	}
	network, err := netip.ParsePrefix(text)
	return network.Masked(), err
}

// NormalizeNetworks returns the given IP addresses and networks in canonical form, without duplicates. field is the
// field name to use in error messages.
func NormalizeNetworks(field string, texts []string) (normalized []string, err error) {
	if len(texts) > MaxAllowedIPs {
		return nil, InvalidField(field, "too many addresses and networks (%d, max %d)", len(texts), MaxAllowedIPs)
	}

	for _, text := range texts {
		network, err := parseNetwork(text)
		if err != nil {
			return nil, InvalidField(field, "must be an IP address or CIDR range, e.g. 10.0.0.0/8 (got %.40q)", text)
		}

		canonical := network.String()
		if network.IsSingleIP() {
			canonical = network.Addr().String()
		}
		if !slices.Contains(normalized, canonical) {
			normalized = append(normalized, canonical)
		}
	}
	return normalized, nil
}

// Covers reports whether the credential can be used from every address in networks. An empty list stands for all
// addresses.
func (r *Restrictions) Covers(networks []string) bool {
	if len(r.AllowedIPs) == 0 {
		return true
	}
	if len(networks) == 0 {
		return false
	}

	for _, text := range networks {
		network, err := parseNetwork(text)
		if err != nil || !r.allowsNetwork(network) {
			return false
		}
	}
	return true
}

// allowsNetwork reports whether one of the entries in AllowedIPs contains all of network.
func (r *Restrictions) allowsNetwork(network netip.Prefix) bool {
	for _, text := range r.AllowedIPs {
		allowed, err := parseNetwork(text)
		if err == nil && allowed.Bits() <= network.Bits() && allowed.Contains(network.Addr()) {
			return true
		}
	}
	return false
}
