package main

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"

	"berth/cluster"
	"berth/cluster/trust"
	"berth/daemon/config"
	"berth/model"
	"berth/runtime/network"
	"berth/runtime/network/hostfirewall"
)

// An opening is a kind of traffic that the host's firewall has to let through. Each one becomes a check in
// "berth admin doctor".
type opening struct {
	check   string              // the check's name
	subject string              // what the traffic is, for messages
	status  model.CheckStatus   // the check's status if the traffic is blocked
	flows   []hostfirewall.Flow // the sample connections to test

	// clientsUnknown is set if the real clients' addresses aren't known, so that the only flow comes from a made-up
	// address. If that flow is blocked, the firewall may still be open to the real clients.
	clientsUnknown bool
	// port is the TCP port that those clients connect to. It's only set together with clientsUnknown.
	port int

	// automatic is set if berthd puts a rule for the traffic at the top of iptables whenever it's needed, so that
	// iptables can't block it.
	automatic bool

	// ownRules returns the iptables rules that berthd would add for the traffic, given a listing of the current ones.
	// The traffic is still tested with them, because another program may have put its own chains ahead of berth's.
	ownRules func(listing string) string
}

// checkFirewall checks that the host's firewall lets berth's traffic through. peers are the other nodes' addresses.
func checkFirewall(ctx context.Context, c config.Config, peers []netip.Addr) (checks []model.Check) {
	rulesets, err := hostfirewall.Read(ctx)
	if err != nil {
		return nil // the doctor's own firewall check reports why nft or iptables doesn't work
	}

	for _, o := range findOpenings(c, peers) {
		if len(o.flows) > 0 {
			checks = append(checks, o.test(ctx, rulesets))
		}
	}
	return checks
}

// findOpenings returns the traffic that this node needs. A single node that serves no other machine only needs its
// containers to get out.
func findOpenings(c config.Config, peers []netip.Addr) (openings []opening) {
	if networks, err := network.New(c.ContainerNetwork(nil)); err == nil { // the configuration has been validated
		if flow, ok := hostfirewall.Outgoing(c.Network.Bridge, networks.Subnet()); ok {
			openings = append(openings, opening{
				check:    "firewall-containers",
				subject:  "outgoing traffic from containers",
				status:   model.CheckWarn, // some sites allow only a proxy on purpose
				flows:    []hostfirewall.Flow{flow},
				ownRules: func(listing string) string { return network.ForwardCorrections(c.Network.Bridge, listing) },
			})
		}
	}

	// The servers that this node knows about are peers too.
	joinState, _ := cluster.LoadJoinState(c.DataDir) // berthd itself reports a damaged file
	for _, server := range joinState.Servers {
		if address, err := netip.ParseAddrPort(server.Address); err == nil {
			peers = append(peers, address.Addr())
		}
	}
	slices.SortFunc(peers, netip.Addr.Compare)
	peers = slices.Compact(peers)

	// Where the clients aren't known, test with a made-up machine on this node's own network.
	own, _ := netip.ParseAddrPort(joinState.Address) // invalid if the port is closed, or advertised by name
	neighbor := hostfirewall.Neighbor(own.Addr())
	clusterPort := publicPort(c.TLSListen)

	// Workers only make outgoing connections, so only a server needs its cluster port to be reachable.
	portIsOpen := joinState.Address != "" && clusterPort != 0
	if joinState.Role == trust.Server && portIsOpen {
		purpose := "other nodes"
		if c.TLS.API {
			purpose = "the API and other nodes"
		}

		o := incoming("firewall-cluster", purpose, "tcp", clusterPort, peers...)
		if len(o.flows) == 0 {
			o = fromUnknownClients("firewall-cluster", purpose, clusterPort, neighbor)
		}
		o.status = model.CheckFail
		openings = append(openings, o)
	}

	gangs := incoming("firewall-gangs", "multi-node jobs", "udp", int(c.Network.GangPort), peers...)
	gangs.automatic = true
	openings = append(openings, gangs)

	if port := publicPort(c.Metrics.Listen); port != 0 {
		openings = append(openings, fromUnknownClients("firewall-metrics", "metrics", port, neighbor))
	}

	usesHTTPChallenges := len(c.ACME.Names) > 0 && c.ACME.DNSCommand == ""
	if port := publicPort(c.ACME.HTTPListen); port != 0 && usesHTTPChallenges {
		acme := fromUnknownClients("firewall-acme", "ACME challenges", port, hostfirewall.Internet)
		openings = append(openings, acme)
	}
	return openings
}

// publicPort returns the port of a listen address, or 0 if other machines can't connect to it.
func publicPort(listen string) int {
	host, portText, err := net.SplitHostPort(listen)
	if err != nil || host == "localhost" || net.ParseIP(host).IsLoopback() {
		return 0
	}
	port, _ := strconv.Atoi(portText) // 0 for the name of a service
	return port
}

// incoming returns the opening for connections from peers to a port on this node.
func incoming(check, purpose, protocol string, port int, peers ...netip.Addr) opening {
	o := opening{check: check, subject: fmt.Sprintf("port %d/%s (%s)", port, protocol, purpose), status: model.CheckWarn}
	for _, peer := range peers {
		if flow, ok := hostfirewall.Incoming(protocol, port, peer); ok {
			o.flows = append(o.flows, flow)
		}
	}
	return o
}

// fromUnknownClients returns the opening for a TCP port whose clients aren't known. standIn is a made-up client.
func fromUnknownClients(check, purpose string, port int, standIn netip.Addr) opening {
	o := incoming(check, purpose, "tcp", port, standIn)
	o.clientsUnknown = true
	o.port = port
	return o
}

// A finding says what one ruleset does with an opening's traffic. It's empty if the ruleset allows all of it.
type finding struct {
	untested   string   // why the ruleset couldn't be tested
	restricted string   // says that the traffic is only allowed from some addresses
	blocked    string   // says that the traffic is blocked
	commands   []string // the commands that would allow the blocked traffic
}

// test tries the traffic against each ruleset, and returns the result with the commands that would allow it.
func (o opening) test(ctx context.Context, rulesets []hostfirewall.Ruleset) model.Check {
	var findings []finding
	for _, r := range rulesets {
		if o.automatic && r.IsDefaultIptables {
			continue
		}
		if r.IsDefaultIptables {
			r.Amend = o.ownRules
		}
		findings = append(findings, o.testRuleset(ctx, r))
	}
	return o.summarize(findings)
}

// testRuleset tries the traffic against one ruleset.
func (o opening) testRuleset(ctx context.Context, r hostfirewall.Ruleset) finding {
	blocked, err := findBlocked(ctx, r, o.flows)
	if err != nil {
		return finding{untested: fmt.Sprintf("can't check whether %s allows %s: %v", r.Name, o.subject, err)}
	}
	if len(blocked) == 0 {
		return finding{}
	}

	if allowed := o.findAllowed(ctx, r); allowed != "" {
		message := fmt.Sprintf("%s allows %s only from some addresses, such as %s", r.Name, o.subject, allowed)
		return finding{restricted: message}
	}

	f := finding{blocked: o.describeBlock(r, blocked)}
	for _, flow := range blocked {
		f.commands = append(f.commands, r.Commands(ctx, flow)...)
	}
	return f
}

// summarize combines the findings for all rulesets into one check.
func (o opening) summarize(findings []finding) model.Check {
	check := model.Check{Name: o.check, Status: model.CheckOK, Message: "this node's firewall allows " + o.subject}
	var problems, commands []string
	for _, f := range findings {
		switch {
		case f.untested != "":
			check.Status = model.CheckWarn
			check.Message = f.untested
		case f.restricted != "" && check.Status == model.CheckOK: // a warning has to keep its cause
			check.Message = f.restricted
		case f.blocked != "":
			problems = append(problems, f.blocked)
		}

		for _, command := range f.commands {
			if !slices.Contains(commands, command) {
				commands = append(commands, command)
			}
		}
	}

	if len(problems) > 0 {
		check.Status = o.status
		check.Message = strings.Join(problems, "; ")
		check.Fix = strings.Join(commands, " && ")
	}
	return check
}

// describeBlock says that r blocks the traffic. If it only blocks some of the peers, the text names one of them.
func (o opening) describeBlock(r hostfirewall.Ruleset, blocked []hostfirewall.Flow) string {
	text := r.Name + " blocks " + o.subject
	if !o.clientsUnknown && len(blocked) < len(o.flows) {
		text += " from " + blocked[0].Peer().String()
	}
	if !r.SavesChanges(blocked[0]) {
		text += " (also add the fix to the rules that are loaded at boot)"
	}
	return text
}

// maxGuesses limits how many networks findAllowed tries. A blocklist can have thousands.
const maxGuesses = 32

// findAllowed looks for a network that the operator has opened the port to, if the port's clients aren't known. It
// returns "" if there is none.
func (o opening) findAllowed(ctx context.Context, r hostfirewall.Ruleset) string {
	if !o.clientsUnknown {
		return ""
	}

	// Try one address from each network that the rules mention.
	var flows []hostfirewall.Flow
	networks := map[hostfirewall.Flow]netip.Prefix{}
	for _, prefix := range r.Networks() {
		member, _ := hostfirewall.Member(prefix) // Incoming rejects an invalid address
		if flow, ok := hostfirewall.Incoming("tcp", o.port, member); ok && len(flows) < maxGuesses {
			flows = append(flows, flow)
			networks[flow] = prefix
		}
	}

	blocked, err := findBlocked(ctx, r, flows)
	if err != nil {
		return ""
	}
	for _, flow := range flows {
		if !slices.Contains(blocked, flow) {
			return networks[flow].String()
		}
	}
	return ""
}

// findBlocked returns the flows that a ruleset blocks. It tries several at once, because each one that's dropped has to
// time out.
func findBlocked(ctx context.Context, r hostfirewall.Ruleset, flows []hostfirewall.Flow) ([]hostfirewall.Flow, error) {
	var group errgroup.Group
	group.SetLimit(8)

	isBlocked := make([]bool, len(flows))
	for i, flow := range flows {
		group.Go(func() (err error) {
			isBlocked[i], err = r.Blocks(ctx, flow)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}

	var blocked []hostfirewall.Flow
	for i, flow := range flows {
		if isBlocked[i] {
			blocked = append(blocked, flow)
		}
	}
	return blocked, nil
}
