package main

import (
	"slices"
	"testing"

	"berth/daemon/config"
)

// test/attacks.TestGangNetwork checks the default address of a server and of a worker.
func TestGangAddress(t *testing.T) {
	c := config.Default()
	c.DataDir, c.TLSAdvertise = t.TempDir(), "10.0.0.5"
	if got := (&sourceAddress{config: c}).destinations(); !slices.Equal(got, []string{"10.0.0.5", "", ":7181", "192.0.2.1"}) {
		t.Errorf("the destinations are %q", got)
	}
	c.Network.GangAddress = "10.9.0.3"
	if got := (&sourceAddress{config: c}).forGangs(); got != "10.9.0.3" {
		t.Errorf("with gang_address, the address is %s", got)
	}
	if got := findSourceAddress([]string{"", ":7181", "127.0.1.1:7181", "[fd00::1]:7181"}, "10.0.0.5"); got != "" {
		t.Errorf("without a route to another host, the address is %s", got)
	}
	if got := findSourceAddress([]string{"no..name:7181", "192.0.2.1"}, "127.0.0.1"); got != "127.0.0.1" {
		t.Errorf("while DNS fails, the address is %s", got)
	}
	if got := findSourceAddress([]string{"no..name:7181"}, "203.0.113.77"); got != "" {
		t.Errorf("while DNS fails, a host that has lost its address reports %s", got)
	}
}
