package network

import (
	"testing"

	"berth/runtime"
)

// TestClearRestoresRuleset checks that Clear leaves no empty iptables table behind, and keeps one that's in use.
func TestClearRestoresRuleset(t *testing.T) {
	for name, command := range map[string][]string{
		"no firewall":  {"true"},
		"policy":       {"iptables", "-P", "FORWARD", "DROP"},
		"rule":         {"iptables", "-A", "FORWARD", "-s", "192.0.2.1", "-j", "DROP"},
		"unused chain": {"iptables", "-N", "DOCKER"},
	} {
		t.Run(name, func(t *testing.T) {
			mustRun(t, "nft", "flush", "ruleset")
			t.Cleanup(func() { mustRun(t, "nft", "flush", "ruleset") })
			mustRun(t, command...)
			bootHost(t, "1") // otherwise, berth leaves its routing rule
			list := func() string {
				rules, err := run(t.Context(), "", "sh", "-c", "nft list tables; iptables -S")
				if err != nil {
					t.Fatal(err)
				}
				return rules
			}
			before := list()

			n := newNetworks(t, nil)
			if _, err := n.Attach(t.Context(), runtime.NetworkSpec{ID: "a"}); err != nil {
				t.Fatal(err)
			}
			if err := n.Clear(t.Context()); err != nil {
				t.Fatal(err)
			}

			if after := list(); after != before {
				t.Errorf("the firewall was\n%s\nand is\n%s", before, after)
			}
		})
	}
}
