package network

import (
	"errors"
	"net/netip"
	"strings"
	"testing"

	"berth/runtime"
)

// addVPN adds the interface vpn0 with routes, until the end of the test. Table 52 goes before the main table, as with
// Tailscale.
func addVPN(t *testing.T, routes ...string) {
	t.Helper()
	mustRun(t, "ip", "link", "add", "vpn0", "up", "type", "veth", "peer", "name", "vpn1")
	mustRun(t, "ip", "link", "set", "vpn1", "up")
	mustRun(t, "ip", "rule", "add", "priority", "5270", "lookup", "52")
	t.Cleanup(func() {
		mustRun(t, "ip", "rule", "del", "priority", "5270")
		mustRun(t, "ip", "link", "del", "vpn0")
	})
	for _, route := range routes {
		mustRun(t, strings.Fields("ip route add "+route+" dev vpn0")...)
	}
}

// newChoosing returns a Networks without a subnet of the operator. The DNS servers of the test's host don't count.
func newChoosing(t *testing.T, change func(*Config)) *Networks {
	n := newNetworks(t, func(c *Config) {
		c.Subnet = ""
		change(c)
	})
	n.resolvPaths = []string{"/dev/null"}
	return n
}

func wantSubnet(t *testing.T, a runtime.Attachment, subnet string) {
	t.Helper()
	if !netip.MustParsePrefix(subnet).Contains(mustAddr(a.Address)) {
		t.Errorf("the address is %s, want one in %s", a.Address, subnet)
	}
}

func TestSubnetIsChosen(t *testing.T) {
	serveWorld(t)
	for name, test := range map[string]struct {
		routes []string
		server string
		want   string
	}{
		"no other network":       {want: "10.89.0.0/16"},
		"Podman":                 {routes: []string{"10.89.0.0/24"}, want: "10.189.0.0/16"},
		"Tailscale":              {routes: []string{"10.89.7.0/24 table 52"}, want: "10.189.0.0/16"},
		"wide route":             {routes: []string{"10.0.0.0/8"}, want: "172.27.0.0/16"},
		"all private networks":   {routes: []string{"10.0.0.0/8 table 52", "172.16.0.0/12", "192.168.0.0/16"}, want: "198.19.0.0/16"},
		"server behind a router": {server: "10.89.3.4", want: "10.189.0.0/16"},
	} {
		t.Run(name, func(t *testing.T) {
			var cfg Config
			n := newChoosing(t, func(c *Config) {
				if test.server != "" {
					c.Servers = []netip.Addr{mustAddr(test.server)}
				}
				cfg = *c
			})
			t.Run("with the other network", func(t *testing.T) {
				addVPN(t, test.routes...)
				if _, err := n.Check(t.Context()); err != nil {
					t.Error(err)
				}
				a := attach(t, n, "a")
				wantSubnet(t, a, test.want)
				reaches(t, a.NetNS, at(internet, 80), internet)
				if problem := n.SubnetProblem(); problem != "" {
					t.Error(problem)
				}
			})
			cfg.Servers = nil
			wantSubnet(t, attach(t, newChoosing(t, func(c *Config) { *c = cfg }), "b"), test.want) // after a restart
		})
	}
}

func TestHalvesOfDefaultRouteAreNoOverlap(t *testing.T) {
	addVPN(t, "0.0.0.0/1", "128.0.0.0/1")
	n := newNetworks(t, func(c *Config) { c.Subnet = "172.27.0.0/24" })
	attach(t, n, "a")
	if problem := n.SubnetProblem(); problem != "" {
		t.Error(problem)
	}
}

func TestOverlapAppearsLater(t *testing.T) {
	serveWorld(t)
	n := newChoosing(t, func(*Config) {})
	attach(t, n, "a")
	addVPN(t, "10.89.0.0/24")
	if _, err := n.Repair(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := n.SubnetProblem(); !strings.Contains(got, "10.89.0.0/24 (reached via vpn0). berthd will switch to 10.189.0.0/16") {
		t.Errorf("problem: %q", got)
	}
	b := attach(t, n, "b")
	wantSubnet(t, b, "10.89.1.0/24")
	reaches(t, b.NetNS, at(internet, 80), internet)
	if err := errors.Join(n.Detach(t.Context(), "a"), n.Detach(t.Context(), "b")); err != nil {
		t.Fatal(err)
	}
	if _, err := n.Repair(t.Context()); err != nil || n.SubnetProblem() != "" {
		t.Errorf("without containers: %v, %q", err, n.SubnetProblem())
	}
	mustRun(t, "sh", "-c", "ip address show btest0 | grep -q 10.189.0.1/16")
	reaches(t, attach(t, n, "c").NetNS, at(internet, 80), internet)
}

func TestSubnetOfOperatorStays(t *testing.T) {
	for route, want := range map[string]string{
		"10.89.0.0/24":        "overlaps 10.89.0.0/24 (reached via vpn0): runtime unavailable. Set network.subnet",
		"10.0.0.0/8 table 52": "overlaps 10.0.0.0/8 (reached via vpn0, routing table 52): runtime unavailable. Set network.subnet",
		"default table 52":    "vpn0, routing table 52): runtime unavailable. Exclude 10.89.0.0/24 from the VPN",
		"10.0.0.0/8 table 53": "", // no rule leads to this table
	} {
		t.Run(route, func(t *testing.T) {
			addVPN(t, route)
			a, err := newNetworks(t, nil).Attach(t.Context(), runtime.NetworkSpec{ID: "a"})
			switch {
			case want == "" && err == nil:
				wantSubnet(t, a, "10.89.0.0/24")
			case want == "" || !errors.Is(err, runtime.ErrUnavailable) || !strings.Contains(err.Error(), want):
				t.Errorf("Attach: %v, want %q", err, want)
			}
		})
	}
}

func TestOverlapWithGangsIsTold(t *testing.T) {
	if got := newNetworks(t, func(c *Config) { c.Subnet = "198.18.0.0/16" }).GangSubnetProblem(); !strings.HasPrefix(got, "gangs can't start") {
		t.Errorf("with the subnet of gangs: %q", got)
	}
	addVPN(t, "198.18.0.0/16 table 52")
	if got := newChoosing(t, func(*Config) {}).GangSubnetProblem(); !strings.Contains(got,
		"198.18.0.0/25 overlaps 198.18.0.0/16 (reached via vpn0") {
		t.Errorf("with a route: %q", got)
	}
}
