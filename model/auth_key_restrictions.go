package model

import (
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// Restrictions say how long and for which clients a credential is valid. A credential is an API key, an SSH key or a join
// token. A new credential stays within the restrictions of the caller who creates it. The zero value has no limits. A struct
// that embeds Restrictions must not use the same CBOR field numbers.
type Restrictions struct {
	ExpiresAt  time.Time `json:"expires_at,omitzero" cbor:"10,keyasint,omitzero" doc:"expiration time; omitted if the key never expires"`
	AllowedIPs []string  `json:"allowed_ips,omitempty" cbor:"14,keyasint,omitempty" doc:"IP addresses and CIDR ranges allowed to use the key; omitted if unrestricted"`
	IssuedWith []string  `json:"issued_with,omitempty" cbor:"17,keyasint,omitempty" doc:"IDs of the API keys that created or rotated this key. Revoking one of them also revokes this key"`
	// IssuedBy has the people who may know the secret: the IssuedBy of the caller's API key, and then the caller.
	IssuedBy []string `json:"-" cbor:"641,keyasint,omitempty"`
}

// IsEmpty reports whether the restrictions have no limits and depend on no API key.
func (b *Restrictions) IsEmpty() bool { return !b.HasLimits() && len(b.IssuedWith) == 0 }

// HasLimits reports whether the credential expires, or is for some clients only.
func (b *Restrictions) HasLimits() bool { return !b.ExpiresAt.IsZero() || len(b.AllowedIPs) > 0 }

// HasExpired reports whether the credential has expired at a time.
func (b *Restrictions) HasExpired(now time.Time) bool {
	return !b.ExpiresAt.IsZero() && !b.ExpiresAt.After(now)
}

// Outlasts reports whether the credential expires later than another credential. No expiry is later than any time.
func (b *Restrictions) Outlasts(other *Restrictions) bool {
	return !other.ExpiresAt.IsZero() && !b.HasExpired(other.ExpiresAt)
}

// ClientIP returns the IP address in the remote address of a connection, for a comparison with Restrictions.AllowedIPs.
// Clients of a Unix socket and clients at ::1 count as 127.0.0.1.
func ClientIP(remoteAddress string) string {
	ip, _, err := net.SplitHostPort(remoteAddress)
	if err != nil || ip == "::1" {
		return "127.0.0.1"
	}
	return ip
}

// AuthorizedLine returns a line of the file authorized_keys: a public key, with the restrictions as options of OpenSSH.
func (b *Restrictions) AuthorizedLine(publicKey string) string {
	var options []string
	if !b.ExpiresAt.IsZero() {
		options = append(options, `expiry-time="`+b.ExpiresAt.UTC().Format("20060102150405")+`Z"`)
	}
	if len(b.AllowedIPs) > 0 {
		options = append(options, `from="`+strings.Join(b.AllowedIPs, ",")+`"`)
	}
	return strings.TrimSpace(strings.Join(options, ",") + " " + publicKey)
}

// MaxAllowedIPs is the largest number of addresses and networks of a credential.
const MaxAllowedIPs = 100

// parseNetwork accepts an IP address or a network such as 10.0.0.0/8. An address is a network
// with one address.
func parseNetwork(text string) (netip.Prefix, error) {
	if ip, err := netip.ParseAddr(text); err == nil {
		ip = ip.Unmap().WithZone("")
		return netip.PrefixFrom(ip, ip.BitLen()), nil
	}
	network, err := netip.ParsePrefix(text)
	return network.Masked(), err
}

// NormalizeNetworks returns the standard form of IP addresses and networks, each once. field is
// the name of the list in errors.
func NormalizeNetworks(field string, texts []string) (all []string, err error) {
	if len(texts) > MaxAllowedIPs {
		return nil, InvalidField(field, "too many addresses and networks (%d, max %d)", len(texts), MaxAllowedIPs)
	}

	for _, text := range texts {
		network, err := parseNetwork(text)
		if err != nil {
			return nil, InvalidField(field, "must be an IP address or CIDR range, e.g. 10.0.0.0/8 (got %.40q)", text)
		}

		standard := network.String()
		if network.IsSingleIP() {
			standard = network.Addr().String()
		}
		if !slices.Contains(all, standard) {
			all = append(all, standard)
		}
	}
	return all, nil
}

// Covers reports whether all clients with addresses in networks may use the credential. If networks is empty, Covers
// reports whether the credential is allowed from any address.
func (b *Restrictions) Covers(networks []string) bool {
	if len(b.AllowedIPs) == 0 {
		return true
	}

	for _, text := range networks {
		network, err := parseNetwork(text)
		if err != nil || !slices.ContainsFunc(b.AllowedIPs, func(allowed string) bool {
			outer, err := parseNetwork(allowed)
			return err == nil && outer.Bits() <= network.Bits() && outer.Contains(network.Addr())
		}) {
			return false
		}
	}
	return len(networks) > 0
}
