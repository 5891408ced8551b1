package network

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"text/template"
)

// Containers need IPv4 forwarding, which Linux only has a host-wide switch for. A host that didn't forward before would
// become a router between its other networks. So where berth has turned forwarding on, it also loads the routing rule,
// which drops new connections from one physical network to another.

// RoutingTable is the nftables table (of the family inet) with the routing rule. Like forwarding itself, it belongs to
// the host and lasts until the next reboot, so it's apart from the bridge's table.
const RoutingTable = "berth-routing"

const (
	forwardingSysctl = "net/ipv4/ip_forward"

	// routedPriority is the packet priority by which the routing rule's two chains communicate.
	routedPriority = checkedMark + 1
)

//go:embed routing.nft.tmpl
var routingText string

var routingTemplate = template.Must(template.New("routing.nft").Parse(routingText))

// routingRule holds the values for routing.nft.tmpl.
type routingRule struct {
	Table    string
	LANKinds []string
	Priority uint32
	HasIPsec bool // whether the kernel supports IPsec

	// Physical and Virtual name the interfaces that aren't what their kind suggests.
	Physical, Virtual []string
}

// forwardingFile returns the path of the file that says who turned forwarding on. It holds the ID of the last boot in
// which berth did, and is empty if berth never has.
func (n *Networks) forwardingFile() string { return n.dir + ".forwarding" }

// enableForwarding turns forwarding on, along with the routing rule, unless it's on already. missing describes what it
// had to change.
func (n *Networks) enableForwarding(ctx context.Context) (missing []string, err error) {
	if isForwarding() {
		if n.routing.inUse {
			return nil, nil // Repair keeps the rule up to date
		}
		return n.ensureRoutingRule(ctx)
	}

	// Forwarding comes last, so that neither a crash nor an error leaves it on without the rule.
	if err := n.saveForwardingOwner(true); err != nil {
		return nil, err
	}
	if _, err := n.ensureRoutingRule(ctx); err != nil {
		return nil, err
	}
	if _, err := setSysctl(forwardingSysctl, "1"); err != nil {
		return nil, fmt.Errorf("enable IP forwarding: %w", err)
	}
	return []string{"sysctl " + forwardingSysctl + " = 1"}, nil
}

func isForwarding() bool { return sysctlAtLeast(forwardingSysctl, 0) > 0 }

// ensureRoutingRule loads the routing rule if berth has turned forwarding on, or removes it if the operator allows
// routing. missing describes what another program had removed or changed.
func (n *Networks) ensureRoutingRule(ctx context.Context) (missing []string, err error) {
	if n.ownsForwarding == nil {
		owns, err := n.findForwardingOwner(ctx)
		if err != nil {
			return nil, err
		}
		if err := n.saveForwardingOwner(owns); err != nil {
			return nil, err
		}
	}
	if !*n.ownsForwarding {
		return nil, nil
	}
	if n.policy.Load().allowsRouting {
		return nil, n.removeRoutingRule(ctx)
	}

	rule := routingRule{Table: RoutingTable, LANKinds: lanKinds, Priority: routedPriority}
	rule.HasIPsec = sysctlAtLeast("net/core/xfrm_acq_expires", 0) > 0
	rule.Physical, rule.Virtual, err = exceptionsToKinds()
	if err != nil {
		return nil, err
	}

	var text strings.Builder
	if err := routingTemplate.Execute(&text, rule); err != nil {
		return nil, fmt.Errorf("render the routing rule: %w", err)
	}

	// A rule that this process hasn't loaded before is new rather than missing.
	loadedBefore := n.routing.inUse
	missing, err = n.routing.repair(ctx, text.String())
	if err != nil || !loadedBefore {
		return nil, err
	}
	return missing, nil
}

func (n *Networks) removeRoutingRule(ctx context.Context) error {
	if n.routing.list(ctx) != "" {
		if _, err := run(ctx, n.routing.tableDeletion(), "nft", "-f", "-"); err != nil {
			return fmt.Errorf("remove nftables table %s: %w", RoutingTable, err)
		}
	}
	n.routing = &firewall{table: RoutingTable}
	return nil
}

// findForwardingOwner reports whether berth has turned forwarding on in this boot.
func (n *Networks) findForwardingOwner(ctx context.Context) (isBerth bool, err error) {
	boot, err := bootID()
	if err != nil {
		return false, err
	}

	saved, err := os.ReadFile(n.forwardingFile())
	if err == nil {
		return string(saved) == boot, nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return false, fmt.Errorf("find out who enabled IP forwarding: %w", err)
	}

	// Clear deletes the file but leaves the rule, which a new installation takes over.
	if n.routing.list(ctx) != "" {
		return true, nil
	}

	// Earlier versions kept no record. If one of them has made the bridge, it also made sure that forwarding is on. It
	// found forwarding off, unless the host is set up as a router.
	bridge, err := findLink(n.bridge)
	if err != nil {
		return false, err
	}
	upgraded := bridge != nil && n.checkOwner(bridge) == nil
	return upgraded && isForwarding() && !configuresForwarding(n.hostRoot), nil
}

// saveForwardingOwner records whether berth has turned forwarding on in this boot.
func (n *Networks) saveForwardingOwner(isBerth bool) (err error) {
	var boot string
	if isBerth {
		boot, err = bootID()
		if err != nil {
			return err
		}
	}

	// Leave a correct file alone, so that a full disk doesn't keep the rule from being loaded.
	path := n.forwardingFile()
	saved, err := os.ReadFile(path) // #nosec G304 -- in the data directory
	if err != nil || (isBerth && string(saved) != boot) {
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			return fmt.Errorf("record who enabled IP forwarding: %w", err)
		}
		if err := os.WriteFile(path, []byte(boot), 0o600); err != nil {
			return fmt.Errorf("record who enabled IP forwarding: %w", err)
		}
	}

	n.ownsForwarding = &isBerth
	return nil
}

func bootID() (string, error) {
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return "", fmt.Errorf("read the boot ID: %w", err)
	}
	return string(id), nil
}

// Routing says what becomes of connections from one of the host's physical networks to another.
type Routing int

// The kinds of Routing.
const (
	RoutingOff         Routing = iota // forwarding is off
	RoutingBlocked                    // the routing rule drops them
	RoutingAllowed                    // the operator has turned the rule off
	RoutingLeftToHost                 // something other than berth has turned forwarding on
	RoutingRuleMissing                // the rule should be loaded, but isn't
)

// Routing looks at the kernel's current state, and changes nothing. It needs root.
func (n *Networks) Routing(ctx context.Context) (Routing, error) {
	n.mu.Lock()
	defer n.mu.Unlock()

	switch {
	case n.routing.list(ctx) != "":
		return RoutingBlocked, nil
	case n.policy.Load().allowsRouting:
		return RoutingAllowed, nil
	case !isForwarding():
		return RoutingOff, nil
	}

	isBerth, err := n.findForwardingOwner(ctx)
	if err != nil {
		return 0, err
	}
	if isBerth {
		return RoutingRuleMissing, nil
	}
	return RoutingLeftToHost, nil
}
