package network

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
)

// Check returns an error if container networking can't work on this host, and warnings about settings that may
// interfere with networking. Check doesn't change anything.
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

	// A host route that overlaps the container subnet is an error only if the operator set the subnet. Otherwise,
	// berthd can pick another one.
	if err := n.checkMainRoutes(); err != nil && !n.choosesSubnet {
		return nil, err
	}

	if !n.firewall.countsConnections(ctx) {
		warnings = append(warnings,
			"nft_connlimit kernel module is missing, so one container can fill this node's conntrack table. "+
				"Install your distribution's full kernel")
	}
	return append(warnings, findDroppingChains(chains, n.bridge)...), nil
}

// findDroppingChains returns a warning for each nftables chain that drops forwarded packets by default, since berth's
// rules can't override such a chain. chains is the output of "nft list chains". The iptables FORWARD chain isn't
// reported, because berth adds its own accept rules to that one.
func findDroppingChains(chains, bridge string) (warnings []string) {
	var table, chain string
	for line := range strings.Lines(chains) {
		line = strings.TrimSpace(line)
		if rest, ok := strings.CutPrefix(line, "table "); ok {
			table = strings.TrimSuffix(rest, " {")
		}
		if rest, ok := strings.CutPrefix(line, "chain "); ok {
			chain = strings.TrimSuffix(rest, " {")
		}

		ipv4 := strings.HasPrefix(table, "ip ") || strings.HasPrefix(table, "inet ")
		iptablesForward := table == "ip filter" && chain == "FORWARD"
		dropsForwarded := strings.Contains(line, "hook forward") && strings.Contains(line, "policy drop")
		if ipv4 && dropsForwarded && !iptablesForward {
			warnings = append(warnings, fmt.Sprintf(
				"nftables chain %s in table %s drops forwarded packets, so containers have no network access. Allow traffic to and from %s",
				chain, table, bridge))
		}
	}
	return warnings
}
