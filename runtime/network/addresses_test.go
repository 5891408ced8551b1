package network

import (
	"net/netip"
	"testing"
)

func TestLimitsOfAddresses(t *testing.T) {
	cfg := Config{Dir: "d", RunDir: "r", Bridge: "b", Subnet: "10.0.0.0/7", Deny: []string{"172.31.9.0/24"}, Allow: []string{"172.31.9.1/32"}}
	if _, err := New(cfg); err == nil {
		t.Error("a subnet larger than /8 is accepted")
	}
	cfg.Subnet = "10.0.0.0/8"
	n, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	for address, want := range map[string]bool{"10.0.0.1": false, "10.0.0.2": true, "10.255.255.254": true, "10.255.255.255": false} {
		if n.isAssignable(netip.MustParseAddr(address)) != want {
			t.Errorf("%s for a container: want %t", address, want)
		}
	}
	for address, want := range map[string]bool{"0.0.0.0": false, "10.200.0.2": false, "172.31.9.1": true, "172.31.9.2": false} {
		if n.reachableFilter()(netip.MustParseAddr(address)) != want {
			t.Errorf("%s as a DNS server: want %t", address, want)
		}
	}
}
