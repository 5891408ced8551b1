package network

import (
	"testing"

	"berth/runtime"
)

func TestLimitsOfPorts(t *testing.T) {
	for port, want := range map[int]bool{0: false, 1: true, 65535: true, 65536: false} {
		if isValidPort(port) != want {
			t.Errorf("port %d: want %t", port, want)
		}
	}
	for addresses, want := range map[[2]string]bool{{"0.0.0.0", "10.0.0.1"}: true, {"10.0.0.1", "0.0.0.0"}: true, {"10.0.0.1", "10.0.0.2"}: false} {
		if collide(runtime.PublishedPort{HostIP: addresses[0], HostPort: 80}, runtime.PublishedPort{HostIP: addresses[1], HostPort: 80}) != want {
			t.Errorf("%s: want %t", addresses, want)
		}
	}
}
