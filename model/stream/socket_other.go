//go:build !linux

package stream

import "net"

// PrepareSocket does nothing on this platform, leaving buffer sizes up to the operating system.
func PrepareSocket(net.Conn) {}
