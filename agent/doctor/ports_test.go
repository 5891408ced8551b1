package doctor

import "testing"

func TestListenerBlocksOverlappingAddresses(t *testing.T) {
	// The addresses are spelled as in /proc/net/tcp and /proc/net/tcp6.
	const (
		anyIPv4      = "00000000"
		anyIPv6      = "00000000000000000000000000000000"
		loopbackIPv4 = "0100007F"
		loopbackIPv6 = "00000000000000000000000001000000"
		mappedIPv4   = "0000000000000000FFFF00000100007F" // Java listens on 127.0.0.1 this way
	)
	for _, c := range []struct {
		socket, host string
		want         bool
	}{
		{loopbackIPv4, "127.0.0.1", true},
		{loopbackIPv4, "", true},
		{loopbackIPv4, "0.0.0.0", true},
		{loopbackIPv4, "localhost", true},
		{loopbackIPv4, "192.0.2.1", false},
		{mappedIPv4, "127.0.0.1", true},
		{loopbackIPv6, "::1", true},
		{loopbackIPv6, "127.0.0.1", false},
		{anyIPv4, "127.0.0.1", true},
		{anyIPv4, "::1", false},
		{anyIPv6, "127.0.0.1", true},
		{anyIPv6, "node1.lab", true},
	} {
		l := listener{address: parseSocketAddress(c.socket)}
		if got := l.blocks(c.host); got != c.want {
			t.Errorf("a listener on %s blocks %q = %t, want %t", l.address, c.host, got, c.want)
		}
	}
}
