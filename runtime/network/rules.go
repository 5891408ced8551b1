package network

import (
	"context"
	_ "embed"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"text/template"

	"berth/runtime"
)

//go:embed rules.nft.tmpl
var rulesText string

var rulesTemplate = template.Must(template.New("rules.nft").Parse(rulesText))

// rules holds the values for rules.nft.tmpl, the template for the host's nftables rules.
type rules struct {
	Table, Bridge         string
	Subnet                netip.Prefix
	Reserved, Allow, Deny []netip.Prefix // IPv4 only, because containers have no IPv6
	DNS                   []netip.Addr   // the containers' DNS servers, allowed even in reserved networks
	Uplinks, LANKinds     []string       // names and kinds of the interfaces that lead to other hosts
	Published, Anywhere   []published    // ports published on one host address, and on all of them
	Targets               []published    // Published and Anywhere combined
	Closed                []published    // ports that are no longer forwarded, but may still have connections
	CheckedMark           uint32         // the packet mark required by each container's tc filter (see gate.go)
	CountsConnections     bool           // whether the kernel can limit a container's open connections
	ConnectionRate        int            // new connections allowed per container per second

	// A gang is a group of containers, called ranks, that share a private VXLAN network across hosts.
	GangPort    int       // the UDP port for VXLAN traffic
	GangSenders []senders // the hosts that may send to each rank on this host
}

// applyRules replaces berth's nftables rules with the rules for the container networks in records.
func (n *Networks) applyRules(ctx context.Context, records map[string]record) error {
	text, err := n.renderRules(ctx, records)
	if err != nil {
		return err
	}
	return n.firewall.apply(ctx, text)
}

// renderRules returns the text of the nftables rules for records and the host's current uplinks and DNS servers.
func (n *Networks) renderRules(ctx context.Context, records map[string]record) (string, error) {
	uplinkNames, err := uplinks()
	if err != nil {
		return "", err
	}

	_, servers := n.resolvConf()
	policy := n.policy.Load()
	data := rules{
		Table:             n.firewall.tableName(),
		Bridge:            n.bridge,
		Subnet:            n.subnet,
		Reserved:          onlyIPv4(runtime.ReservedNetworks()),
		Allow:             onlyIPv4(policy.allow),
		Deny:              onlyIPv4(policy.deny),
		DNS:               servers,
		Uplinks:           uplinkNames,
		LANKinds:          lanKinds,
		CheckedMark:       checkedMark,
		CountsConnections: n.firewall.countsConnections(ctx),
		ConnectionRate:    connectionRate(),
		GangPort:          n.gangPort,
		GangSenders:       gangSenders(records),
	}

	// Sort the records, so that the same ones always produce the same text.
	for _, id := range slices.Sorted(maps.Keys(records)) {
		r := records[id]
		for _, port := range r.Spec.Ports {
			p := published{PublishedPort: port, Address: r.Address}
			switch {
			case port.Closed:
				data.Closed = append(data.Closed, p)
			case isOnAllAddresses(port):
				data.Anywhere = append(data.Anywhere, p)
			default:
				data.Published = append(data.Published, p)
			}
		}
	}
	data.Targets = slices.Concat(data.Published, data.Anywhere)

	var text strings.Builder
	err = rulesTemplate.Execute(&text, data)
	return text.String(), err
}

// DNSPorts returns the range of source ports for containers' DNS queries. It's the longest range between 1024 and 32767
// that excludes GangPort, because a DNS server on another node couldn't reply to that port.
func (r rules) DNSPorts() string {
	const first, last = 1024, 32767
	portsBelow := r.GangPort - first
	portsAbove := last - r.GangPort
	if portsBelow > portsAbove {
		return fmt.Sprintf("%d-%d", first, min(r.GangPort-1, last))
	}
	return fmt.Sprintf("%d-%d", max(r.GangPort+1, first), last)
}

// senders lists the hosts that may send VXLAN packets to one gang rank on this host.
type senders struct {
	VNI   uint32 // the rank's VXLAN network identifier
	Hosts []netip.Addr
}

// gangSenders returns the allowed senders for each local rank of a multi-host gang, ordered by attachment ID.
func gangSenders(records map[string]record) (all []senders) {
	for _, id := range slices.Sorted(maps.Keys(records)) {
		gang := records[id].Spec.Gang
		if gang == nil {
			continue
		}
		if hosts := remoteHosts(gang); len(hosts) > 0 {
			all = append(all, senders{VNI: gang.Ranks[gang.Rank].VNI, Hosts: hosts})
		}
	}
	return all
}

// published is a host port that's forwarded to a container.
type published struct {
	runtime.PublishedPort
	Address netip.Addr // the container's address
}

func onlyIPv4(networks []netip.Prefix) []netip.Prefix {
	return slices.DeleteFunc(slices.Clone(networks), func(p netip.Prefix) bool { return !p.Addr().Is4() })
}

// connectionRate returns how many connections a container may open per second. A closed connection stays in the
// connection tracking table for two minutes. At the returned rate, one container's closed connections fill at most a
// quarter of the table.
func connectionRate() int {
	const (
		defaultRate   = 500
		closedSeconds = 120
	)

	tableSize := sysctlAtLeast("net/netfilter/nf_conntrack_max", 0)
	if tableSize == 0 {
		return defaultRate // the sysctl is missing until the first firewall rule loads conntrack
	}
	return max(tableSize/4/closedSeconds, 1)
}
