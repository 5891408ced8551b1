package network

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"berth/internal/message"
)

// resolvConf returns the text of resolv.conf for containers, and the servers that it lists. It uses the first of these
// sources that has a server containers can reach: the host's /etc/resolv.conf, a local resolver's upstream servers, and
// Config.DNS. It never falls back to a public server, because the operator decides where queries go.
func (n *Networks) resolvConf() (text string, servers []netip.Addr) {
	reachable := n.reachableFilter()
	for _, path := range n.resolvPaths {
		raw, err := os.ReadFile(path) // #nosec G304 -- fixed places
		if err != nil {
			continue // most hosts have only some of these files
		}
		if text, servers := pickServers(string(raw), reachable); len(servers) > 0 {
			return text, servers
		}
	}

	for _, server := range n.policy.Load().dns {
		if reachable(server) {
			text += "nameserver " + server.String() + "\n"
			servers = append(servers, server)
		}
	}

	if len(servers) == 0 {
		return "# No DNS server on this node is reachable from containers. See network.dns in berthd.toml.\n", nil
	}
	return text, servers
}

// DNSProblem explains why containers have no DNS server. It returns the zero value if they have one.
func (n *Networks) DNSProblem() message.Text {
	n.mu.Lock()
	defer n.mu.Unlock()

	if _, servers := n.resolvConf(); len(servers) > 0 {
		return message.Text{}
	}

	// Distinguish unreachable servers from none at all. An unreadable file counts as none.
	raw, _ := os.ReadFile(n.resolvPaths[0]) // #nosec G304 -- a fixed place
	_, configured := pickServers(string(raw), func(netip.Addr) bool { return true })
	cause := "no DNS server is configured on this node"
	if len(configured) > 0 {
		cause = fmt.Sprintf(
			"containers can't reach this node's DNS servers %s because their addresses are local, blocked or IPv6",
			configured)
	}

	return message.New("DNS doesn't work in containers: %s", cause).
		Advise(`Add a reachable server under [network] in /etc/berth/berthd.toml, e.g. dns = ["192.168.1.1"], then reload berthd`)
}

// pickServers filters the text of a resolv.conf. It keeps the reachable name servers, which it also returns, and the
// search, domain and options lines.
func pickServers(resolv string, reachable func(netip.Addr) bool) (text string, servers []netip.Addr) {
	for line := range strings.Lines(resolv) {
		fields := strings.Fields(line)
		if len(fields) < 2 {
			continue
		}

		switch fields[0] {
		case "nameserver":
			address, err := netip.ParseAddr(fields[1])
			if err == nil && reachable(address) {
				text += fmt.Sprintf("nameserver %s\n", address)
				servers = append(servers, address)
			}
		case "search", "domain", "options":
			text += strings.Join(fields, " ") + "\n"
		}
	}
	return text, servers
}

// reachableFilter returns a function that reports whether containers can use an address as a DNS server. The function
// rejects this host's addresses, networks in Config.Deny, and IPv6. It accepts addresses in runtime.ReservedNetworks,
// because some clouds use the metadata service as their DNS server. The firewall blocks other traffic to those
// networks, but lets DNS queries through.
func (n *Networks) reachableFilter() func(netip.Addr) bool {
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		n.log.Warn("failed to list node addresses; containers may get an unreachable local DNS server", "error", err)
	}

	own := map[netip.Addr]bool{}
	for _, address := range addresses {
		if prefix, err := netip.ParsePrefix(address.String()); err == nil {
			own[prefix.Addr()] = true
		}
	}

	policy := n.policy.Load()
	return func(address netip.Addr) bool {
		contains := func(p netip.Prefix) bool { return p.Contains(address) }
		local := address.IsLoopback() || address.IsUnspecified() || own[address] || n.subnet.Contains(address)
		denied := slices.ContainsFunc(policy.deny, contains) && !slices.ContainsFunc(policy.allow, contains)
		return address.Is4() && !local && !denied
	}
}
