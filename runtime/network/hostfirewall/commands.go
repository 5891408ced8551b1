package hostfirewall

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Commands returns the shell commands that make the rules allow a connection. It returns none if the connection is
// dropped at an unusual place, such as a prerouting chain.
func (r Ruleset) Commands(ctx context.Context, f Flow) []string {
	switch {
	case r.Name == firewalld:
		return firewalldCommands(ctx, f)
	case r.Name == ufw && f.isIncoming():
		return []string{r.ufwCommand(f)}
	case r.isNftables():
		return r.nftCommands(f)
	case f.isIncoming():
		return []string{fmt.Sprintf("%s -I INPUT -p %s --dport %d -j ACCEPT", r.iptables, f.protocol, f.port)}
	}

	// Let containers open connections to the outside. Let in only replies, and connections to published ports.
	insert := r.iptables + " -I " + r.firstForwardChain()
	return []string{
		fmt.Sprintf("%s -i %s ! -o %[2]s -j ACCEPT", insert, f.from.link),
		fmt.Sprintf("%s -o %s -m conntrack --ctstate RELATED,ESTABLISHED,DNAT -j ACCEPT", insert, f.from.link),
	}
}

// firstForwardChain returns the iptables chain whose first rule sees forwarded packets before any other. Whenever
// Docker starts, it moves its jump to DOCKER-USER back to the top of FORWARD, but it leaves that chain's rules alone.
func (r Ruleset) firstForwardChain() string {
	_, filter, _ := strings.Cut(r.text, "*filter\n")
	_, rules, _ := strings.Cut(filter, "\n-A FORWARD ")
	if strings.HasPrefix(rules, "-j DOCKER-USER\n") {
		return "DOCKER-USER"
	}
	return "FORWARD"
}

// SavesChanges reports whether the effect of Commands survives a reboot.
func (r Ruleset) SavesChanges(f Flow) bool {
	return (r.Name == ufw && f.isIncoming()) || r.Name == firewalld
}

var ufwDenialPattern = regexp.MustCompile(`(?m)^-A ufw-user-input .*-j (DROP|REJECT)`)

// ufwCommand returns the command that opens a port in ufw. "ufw allow" replaces a rule that denies exactly that port,
// and otherwise adds its rule at the end, where a broader denial would come first.
func (r Ruleset) ufwCommand(f Flow) string {
	exactRule := fmt.Sprintf("-A ufw-user-input -p %s -m %[1]s --dport %d -j ", f.protocol, f.port)
	if ufwDenialPattern.MatchString(r.text) && !strings.Contains(r.text, exactRule) {
		return "ufw prepend allow " + f.Port()
	}
	return "ufw allow " + f.Port()
}

// firewalldCommands changes both the running and the saved configuration. A reload would do that too, but it discards
// whatever else the operator hasn't saved.
func firewalldCommands(ctx context.Context, f Flow) []string {
	change := "--zone=trusted --change-interface=" + f.from.link
	if f.isIncoming() {
		change = "--add-port=" + f.Port()
		if zone := findZone(ctx, f.from); zone != "" {
			change = "--zone=" + zone + " " + change
		}
	}
	return []string{"firewall-cmd " + change, "firewall-cmd --permanent " + change}
}

// findZone returns the firewalld zone that packets from an endpoint arrive in, or "" for the default zone.
func findZone(ctx context.Context, from endpoint) string {
	listing, _ := run(ctx, "", "firewall-cmd", "--get-active-zones") // without an answer, assume the default zone

	// Each zone's name is followed by indented lines that list its interfaces and sources.
	var zone, ofInterface string
	for line := range strings.Lines(listing) {
		fields := strings.Fields(line)
		if len(fields) == 0 {
			continue
		}
		if !strings.HasPrefix(line, " ") {
			zone = fields[0]
			continue
		}

		for _, member := range fields[1:] {
			if member == from.link {
				ofInterface = zone
			}
			for _, source := range findNetworks(member) {
				if source.Contains(from.address) {
					return zone // a source takes precedence over an interface
				}
			}
		}
	}
	return ofInterface
}

// nftCommands puts a rule at the top of each chain that the connection passes through.
func (r Ruleset) nftCommands(f Flow) (commands []string) {
	hook := "input"
	rules := []string{fmt.Sprintf("%s dport %d accept", f.protocol, f.port)}
	if !f.isIncoming() {
		// berth's own table still decides what can reach a container.
		hook = "forward"
		rules = []string{"iifname " + f.from.link + " accept", "oifname " + f.from.link + " accept"}
	}

	// A table can have both the operator's chains and those of iptables, which are called INPUT and FORWARD. Skip
	// those, because they belong to another Ruleset.
	chains := r.baseChains(hook)
	if len(chains) > 1 {
		chains = slices.DeleteFunc(chains, func(chain string) bool { return chain == strings.ToUpper(hook) })
	}

	for _, chain := range chains {
		for _, rule := range rules {
			commands = append(commands, fmt.Sprintf("nft insert rule %s %s %s", r.table, chain, rule))
		}
	}
	return commands
}
