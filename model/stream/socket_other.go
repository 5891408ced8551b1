//go:build !linux

package stream

import "net"

// PrepareSocket leaves the sizes of the buffers to the system.
func PrepareSocket(net.Conn) {}
