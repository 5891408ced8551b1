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

// rules has the values for rules.nft.tmpl, the nftables rules of the host.
type rules struct {
	Table, Bridge         string
	Subnet                netip.Prefix
	Reserved, Allow, Deny []netip.Prefix // IPv4 only, because containers have no IPv6
	DNS                   []netip.Addr   // servers of the containers; allowed even in reserved networks
	Uplinks, LANKinds     []string       // names and kinds of interfaces that lead to other hosts
	Published, Anywhere   []published    // ports on one address of the host, and ports on all addresses
	Targets               []published    // Published and Anywhere
	CheckedMark           uint32         // marks the packets that the rules have accepted; see gate.go
	CountsConnections     bool           // the kernel can limit the open connections of a container
	ConnectionRate        int            // new connections of a container per second
	GangPort              int            // UDP port of the VXLAN between the ranks of gangs (groups of cooperating containers)
	GangSenders           []senders
}

// applyRules sets all nftables rules. Existing rules are replaced.
func (n *Networks) applyRules(ctx context.Context, records map[string]record) error {
	text, err := n.renderRules(ctx, records)
	if err != nil {
		return err
	}
	return n.firewall.apply(ctx, text)
}

// renderRules returns the nftables rules for the attachments (the networks of containers) and the current uplinks and
// DNS servers.
func (n *Networks) renderRules(ctx context.Context, records map[string]record) (string, error) {
	names, err := uplinks()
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
		Uplinks:           names,
		LANKinds:          lanKinds,
		CheckedMark:       checkedMark,
		CountsConnections: n.firewall.countsConnections(ctx),
		ConnectionRate:    connectionRate(),
		GangPort:          n.gangPort,
		GangSenders:       gangSenders(records),
	}

	for _, id := range slices.Sorted(maps.Keys(records)) { // the same records must give the same text
		r := records[id]
		for _, port := range r.Spec.Ports {
			if p := (published{port, r.Address}); isOnAllAddresses(port) {
				data.Anywhere = append(data.Anywhere, p)
			} else {
				data.Published = append(data.Published, p)
			}
		}
	}

	data.Targets = slices.Concat(data.Published, data.Anywhere)
	var text strings.Builder
	err = rulesTemplate.Execute(&text, data)
	return text.String(), err
}

// DNSPorts returns the source ports for the DNS queries of containers: the longest range within 1024 to 32767 that
// doesn't contain GangPort. A DNS server on another node couldn't answer to that port.
func (r rules) DNSPorts() string {
	const first, last = 1024, 32767
	if r.GangPort-first > last-r.GangPort {
		return fmt.Sprintf("%d-%d", first, min(r.GangPort-1, last))
	}
	return fmt.Sprintf("%d-%d", max(r.GangPort+1, first), last)
}

// senders are the hosts that may send to a rank of a gang on this host.
type senders struct {
	VNI   uint32 // VXLAN network identifier of the rank
	Hosts []netip.Addr
}

// gangSenders returns the senders for each rank whose gang has other hosts, sorted by the id of the attachment.
func gangSenders(records map[string]record) (all []senders) {
	for _, id := range slices.Sorted(maps.Keys(records)) {
		if gang := records[id].Spec.Gang; gang != nil && len(remoteHosts(gang)) > 0 {
			all = append(all, senders{gang.Ranks[gang.Rank].VNI, remoteHosts(gang)})
		}
	}
	return all
}

// published is a port of the host that is forwarded to a port of a container.
type published struct {
	runtime.PublishedPort
	Address netip.Addr
}

func onlyIPv4(networks []netip.Prefix) []netip.Prefix {
	return slices.DeleteFunc(slices.Clone(networks), func(p netip.Prefix) bool { return !p.Addr().Is4() })
}

// connectionRate returns how many connections a container may open per second. A closed connection stays in the
// connection tracking table for two minutes. At the returned rate, the closed connections of one container fill at most
// a quarter of the table.
func connectionRate() int {
	const usual, closedSeconds = 500, 120
	size := sysctlAtLeast("net/netfilter/nf_conntrack_max", 0)
	if size == 0 {
		return usual // the sysctl is missing until the first firewall rule loads conntrack
	}
	return max(size/4/closedSeconds, 1)
}
