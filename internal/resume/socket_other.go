//go:build !linux

package resume

import "net"

// limitRetransmission does nothing, because it relies on a Linux socket option.
func limitRetransmission(net.Conn) {}
