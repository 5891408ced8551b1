package stream

import "net"

// PrepareSocket leaves the sizes of the buffers to macOS.
func PrepareSocket(net.Conn) {}
