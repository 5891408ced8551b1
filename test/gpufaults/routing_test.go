package gpufaults

import (
	"strings"
	"testing"
)

func TestDoctorNamesTheRoutingRule(t *testing.T) {
	c := newHosts(t, 1)
	c.must(c.first().NetworkCommand(t.Context(), "sh", "-c", "echo 0 >/proc/sys/net/ipv4/ip_forward").Run())
	c.form()
	c.runJob("first", 1, "true")

	out, _ := c.first().Berth(t.Context(), "admin", "doctor", "-o", "json") // other checks fail on a test host
	if !strings.Contains(out, "berthd turned on IP forwarding, so nftables table berth-routing drops") {
		t.Errorf("the doctor says:\n%s", out)
	}
}
