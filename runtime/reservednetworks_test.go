package runtime_test

import (
	"net/netip"
	"testing"

	"berth/runtime"
)

func TestIsReserved(t *testing.T) {
	for text, want := range map[string]bool{
		"127.0.0.1": true, "127.8.9.1": true, "::1": true, "::ffff:127.0.0.1": true, "::7f00:1": true, "0.0.0.0": true, "::": true, "0.1.2.3": true,
		"169.254.169.254": true, "fe80::1%eth0": true, "224.0.0.1": true, "255.255.255.255": true, "ff02::1": true,
		"64:ff9b::7f00:1": true, "64:ff9b::a9fe:a9fe": true, "2002:a9fe:a9fe::1": true,
		"100.100.100.200": true, "168.63.129.16": true, "192.0.0.192": true, "fd00:ec2::254": true, "fd20:ce::254": true,
		"10.0.0.1": false, "192.168.1.1": false, "8.8.8.8": false, "100.100.100.201": false, "fd00::1": false, "2001:db8::1": false,
		"64:ff9b::808:808": false, "2002:808:808::1": false,
	} {
		if got := runtime.IsReserved(netip.MustParseAddr(text)); got != want {
			t.Errorf("IsReserved(%s) is %v", text, got)
		}
	}
}
