//go:build !linux

package resume

import "net"

func limitRetransmission(net.Conn) {}
