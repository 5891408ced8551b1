package network

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
)

// Check reports whether networks can work on this host, and returns warnings about settings
// that may disturb them. Check changes nothing.
func (n *Networks) Check(ctx context.Context) (warnings []string, err error) {
	for _, program := range []string{"nft", "iptables", "iptables-restore"} {
		if _, err := exec.LookPath(program); err != nil {
			return nil, newNotInstalledError(program)
		}
	}

	chains, err := run(ctx, "", "nft", "list", "chains")
	if err != nil {
		return nil, fmt.Errorf("can't use nftables (requires root and the nf_tables kernel module): %w", err)
	}

	bridge, err := findLink(n.bridge)
	if err != nil {
		return nil, err
	}

	if problem := n.DNSProblem().Message; problem != "" {
		warnings = append(warnings, problem)
	}

	n.mu.Lock()
	defer n.mu.Unlock()

	if bridge != nil {
		if err := n.checkOwner(bridge); err != nil {
			return nil, err
		}
	}

	// A route of the host may overlap the containers' subnet. That is an error only if the operator has set the subnet:
	// otherwise berthd can choose another one.
	if err := n.checkMainRoutes(); err != nil && !n.choosesSubnet {
		return nil, err
	}

	if !n.firewall.countsConnections(ctx) {
		warnings = append(warnings, "nft_connlimit kernel module is missing, so one container can fill this node's conntrack table. "+
			"Install your distribution's full kernel")
	}
	return append(warnings, findDroppingChains(chains, n.bridge)...), nil
}

// findDroppingChains returns a warning for each nftables chain of another program that drops forwarded packets by default. No
// rule of berth can override such a chain. The FORWARD chain of iptables is not reported, because it jumps to berth's
// chain.
func findDroppingChains(chains, bridge string) (warnings []string) {
	table := ""
	chain := ""
	for line := range strings.Lines(chains) {
		line = strings.TrimSpace(line)
		if rest, ok := strings.CutPrefix(line, "table "); ok {
			table = strings.TrimSuffix(rest, " {")
		}
		if rest, ok := strings.CutPrefix(line, "chain "); ok {
			chain = strings.TrimSuffix(rest, " {")
		}

		ip4 := strings.HasPrefix(table, "ip ") || strings.HasPrefix(table, "inet ")
		ours := table == "ip filter" && chain == "FORWARD"
		if ip4 && !ours && strings.Contains(line, "hook forward") && strings.Contains(line, "policy drop") {
			warnings = append(warnings, fmt.Sprintf(
				"nftables chain %s in table %s drops forwarded packets, so containers have no network access. Allow traffic to and from %s",
				chain, table, bridge))
		}
	}
	return warnings
}
