package sshd

import (
	"bytes"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"berth/internal/words"
)

// berth restricts keys with these authorized_keys options. They mean the same as in OpenSSH.
const (
	expiryOption = "expiry-time"
	fromOption   = "from"
)

// authorizedKey is a line of authorized_keys.
type authorizedKey struct {
	ssh.PublicKey
	// expiresAt is zero if the key never expires.
	expiresAt time.Time
	// from lists the networks that clients may connect from. If it's empty, any address is allowed.
	from []netip.Prefix
}

// parseKeys parses text in the authorized_keys format, and rejects options that the server can't enforce.
// On error, it also returns the keys that precede the invalid line.
func parseKeys(text string) ([]authorizedKey, error) {
	var keys []authorizedKey
	rest := bytes.TrimSpace([]byte(text))
	for len(rest) > 0 {
		public, _, options, after, err := ssh.ParseAuthorizedKey(rest)
		if err != nil {
			return keys, fmt.Errorf("key %d isn't a valid public key: %w", len(keys)+1, err)
		}

		key := authorizedKey{PublicKey: public}
		for _, option := range options {
			if !key.setOption(option) {
				return keys, fmt.Errorf("unsupported key option %s", option)
			}
		}

		keys = append(keys, key)
		rest = bytes.TrimSpace(after)
	}
	return keys, nil
}

// setOption applies an option to the key. It returns false if the option is unknown, repeated, or not in the form
// that berth writes.
func (k *authorizedKey) setOption(option string) bool {
	name, value, _ := strings.Cut(option, "=")
	value = strings.Trim(value, `"`)

	switch {
	case name == expiryOption && k.expiresAt.IsZero():
		var err error
		k.expiresAt, err = time.Parse("20060102150405Z", value)
		return err == nil
	case name == fromOption && k.from == nil:
		for text := range strings.SplitSeq(value, ",") {
			// Treat a bare IP address as a network that contains only that address.
			if ip, err := netip.ParseAddr(text); err == nil {
				text = netip.PrefixFrom(ip, ip.BitLen()).String()
			}
			network, err := netip.ParsePrefix(text)
			if err != nil {
				return false
			}
			k.from = append(k.from, network)
		}
		return true
	}
	return false
}

func (k *authorizedKey) hasExpired() bool {
	return !k.expiresAt.IsZero() && !k.expiresAt.After(time.Now())
}

// explainRefusal returns the reason why a client at address can't use the key, or "" if it can.
func (k *authorizedKey) explainRefusal(address net.Addr) string {
	if k.hasExpired() {
		return "your SSH key expired at " + words.ExactTime(k.expiresAt) +
			", along with the API key or session that added it. Log in to berth and add it again: berth ssh-key add FILE.pub"
	}

	client, _ := netip.ParseAddrPort(address.String()) // an invalid address matches no network
	containsClient := func(network netip.Prefix) bool { return network.Contains(client.Addr()) }
	if len(k.from) > 0 && !slices.ContainsFunc(k.from, containsClient) {
		return "your SSH key can't be used from " + client.Addr().String() +
			" because it was added with an IP-restricted API key"
	}
	return ""
}
