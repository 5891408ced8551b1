package network

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"text/template"

	"berth/runtime"
)

//go:embed rules.nft.tmpl
var rulesText string

var rulesTemplate = template.Must(template.New("rules.nft").Parse(rulesText))

// firewall manages the firewall rules of berth: an nftables table that denies and forwards, and
// an iptables chain that accepts. An nftables table can drop packets reliably, because a
// dropped packet is gone whatever other tables accept. But if the FORWARD policy of iptables is
// DROP, as Docker and ufw set it, only a rule in iptables itself can accept a packet.
type firewall struct {
	bridge string

	// applied is the text of the current rules. listed is the output of "nft list" for these rules. A different listing
	// later means that another program has changed the rules.
	applied, listed string

	counts *bool // result of countsConnections; nil: not known yet
}

// rules has the variable parts of the nftables rules.
type rules struct {
	Table, Bridge         string
	Subnet                netip.Prefix
	Reserved, Allow, Deny []netip.Prefix // IPv4 only, because containers have no IPv6
	DNS                   []netip.Addr   // servers of the containers; allowed even in reserved networks
	Uplinks, LANKinds     []string       // names and kinds of interfaces that lead to other hosts
	Published, Anywhere   []published    // ports on one address of the host, and ports on all addresses
	Targets               []published    // Published and Anywhere
	CheckedMark           uint32
	CountsConnections     bool
	ConnectionRate        int // new connections of a container per second
}

// published is a port of the host that is forwarded to a port of a container.
type published struct {
	runtime.PublishedPort
	Address netip.Addr
}

// tableName adds a prefix, because the name of a bridge may be a keyword of nft.
func (f *firewall) tableName() string { return "berth-" + f.bridge }

func (f *firewall) chain() string { return "BERTH-FWD-" + f.bridge }

// tableDeletion returns the commands of nft that delete the table, and also succeed without the table.
func (f *firewall) tableDeletion() string {
	return fmt.Sprintf("add table inet %[1]s\ndelete table inet %[1]s\n", f.tableName())
}

// renderRules returns the nftables rules for the attachments (the networks of containers) and the current uplinks and
// DNS servers.
func (n *Networks) renderRules(ctx context.Context, records map[string]record) (string, error) {
	names, err := uplinks()
	if err != nil {
		return "", err
	}
	_, servers := n.resolvConf()
	data := rules{
		Table: n.firewall.tableName(), Bridge: n.bridge, Subnet: n.subnet,
		Reserved: onlyIPv4(runtime.ReservedNetworks()), Allow: onlyIPv4(n.allow), Deny: onlyIPv4(n.deny),
		DNS: servers, Uplinks: names, LANKinds: lanKinds, CheckedMark: checkedMark,
		CountsConnections: n.firewall.countsConnections(ctx), ConnectionRate: connectionRate(),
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

func onlyIPv4(networks []netip.Prefix) []netip.Prefix {
	return slices.DeleteFunc(slices.Clone(networks), func(p netip.Prefix) bool { return !p.Addr().Is4() })
}

// countProbe is a test rule that nft accepts only if the kernel has the module nft_connlimit.
const countProbe = "table inet berth-probe {\n chain count {\n ct count over 1 drop\n }\n}\n"

// countsConnections reports whether the kernel can count the connections of a container. If not, berth leaves out the
// limit on open connections; all other rules work.
func (f *firewall) countsConnections(ctx context.Context) bool {
	if f.counts == nil {
		_, err := run(ctx, countProbe, "nft", "-c", "-f", "-")
		if ctx.Err() != nil {
			return false
		}
		f.counts = new(err == nil)
	}
	return *f.counts
}

// applyRules sets all nftables rules. Existing rules are replaced.
func (n *Networks) applyRules(ctx context.Context, records map[string]record) error {
	text, err := n.renderRules(ctx, records)
	if err != nil {
		return err
	}
	return n.firewall.apply(ctx, text)
}

func (f *firewall) apply(ctx context.Context, text string) error {
	if text != f.applied {
		f.applied, f.listed = "", ""
	}
	if _, err := run(ctx, text, "nft", "-f", "-"); err != nil {
		// An existing table may have another structure, from another version of berth.
		if _, retried := run(ctx, f.tableDeletion()+text, "nft", "-f", "-"); retried != nil {
			return fmt.Errorf("set the rules of nftables' table %s: %w", f.tableName(), err)
		}
	}
	f.applied = text
	return nil
}

// repair sets the rules if they aren't in the kernel, and returns descriptions of what another
// program has removed or changed.
func (f *firewall) repair(ctx context.Context, text string) (missing []string, err error) {
	before, isCurrent := f.list(ctx), text == f.applied
	if isCurrent && before != "" && before == f.listed {
		return nil, nil
	}
	if err := f.apply(ctx, text); err != nil {
		return nil, err
	}
	after := f.list(ctx)
	if after == "" {
		return nil, fmt.Errorf("nftables' table %s isn't there after it was set: %w", f.tableName(), runtime.ErrUnavailable)
	}
	f.listed = after
	switch {
	case before == "":
		return []string{"nftables table inet " + f.tableName()}, nil
	case isCurrent && before != after:
		return []string{"rules of nftables table inet " + f.tableName()}, nil
	}
	return nil, nil // the uplinks or DNS servers of the host have changed
}

// countedElements matches the elements of a set that the kernel fills.
var countedElements = regexp.MustCompile(`(flags dynamic[^}]*?)\s+elements = {[^}]*}`)

// list returns the table as printed by nft, without the counted connections, or "" if the table
// doesn't exist.
func (f *firewall) list(ctx context.Context) string {
	text, err := run(ctx, "", "nft", "list", "table", "inet", f.tableName())
	if err != nil {
		return ""
	}
	return countedElements.ReplaceAllString(text, "$1")
}

// forwardRules returns the rules of berth's iptables chain, as printed by iptables. The rules accept neither traffic
// between containers nor new connections to unpublished ports, in case another program deletes the nftables table.
func (f *firewall) forwardRules() []string {
	return []string{
		fmt.Sprintf("-A %s -i %s ! -o %s -j ACCEPT", f.chain(), f.bridge, f.bridge),
		fmt.Sprintf("-A %s -o %s -m conntrack --ctstate RELATED,ESTABLISHED,DNAT -j ACCEPT", f.chain(), f.bridge),
	}
}

// hookForwardChain lets the FORWARD chain of iptables call berth's chain, and returns
// descriptions of what was missing.
func (f *firewall) hookForwardChain(ctx context.Context) (missing []string, err error) {
	text, err := run(ctx, "", "iptables", "-w", "5", "-S")
	if err != nil {
		return nil, fmt.Errorf("list the rules of iptables: %w", err)
	}
	jump := "-A FORWARD -j " + f.chain()
	var rules []string
	jumps, isJumpTooLate := 0, false // too late: a rule drops packets before the jump
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		switch {
		case strings.HasPrefix(line, "-A "+f.chain()+" "):
			rules = append(rules, line)
		case line == jump:
			jumps++
		case jumps == 0 && strings.HasPrefix(line, "-A FORWARD ") && (strings.Contains(line, "-j DROP") || strings.Contains(line, "-j REJECT")):
			isJumpTooLate = true
		}
	}
	if jumps == 1 && !isJumpTooLate && slices.Equal(rules, f.forwardRules()) {
		return nil, nil
	}
	if err := f.resetChain(ctx, jumps, append(f.forwardRules(), "-I FORWARD 1 -j "+f.chain())...); err != nil {
		return nil, fmt.Errorf("set chain %s of iptables: %w", f.chain(), err)
	}
	return []string{"iptables chain " + f.chain()}, nil
}

// resetChain empties berth's iptables chain, deletes the jumps from FORWARD to the chain, and runs more commands
// of iptables, all in one transaction.
func (f *firewall) resetChain(ctx context.Context, jumps int, commands ...string) error {
	input := "*filter\n:" + f.chain() + " - [0:0]\n" + // declaring a chain empties it
		strings.Repeat("-D FORWARD -j "+f.chain()+"\n", jumps) + strings.Join(commands, "\n") + "\nCOMMIT\n"
	_, err := run(ctx, input, "iptables-restore", "-w", "5", "--noflush")
	return err
}

// removeRules removes all rules of berth.
func (f *firewall) removeRules(ctx context.Context) error {
	f.applied, f.listed = "", ""
	_, errTable := run(ctx, f.tableDeletion(), "nft", "-f", "-")
	text, errChain := run(ctx, "", "iptables", "-w", "5", "-S")
	if errChain == nil && strings.Contains(text, "-N "+f.chain()+"\n") {
		errChain = f.resetChain(ctx, strings.Count(text, "-A FORWARD -j "+f.chain()+"\n"), "-X "+f.chain())
	}
	if err := errors.Join(errTable, errChain); err != nil {
		return fmt.Errorf("remove the rules of %s: %w", f.bridge, err)
	}
	return nil
}

// run runs a program and returns its output. The error is runtime.ErrUnavailable if the program
// isn't installed.
func run(ctx context.Context, input, name string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, name, args...) // #nosec G204 -- nft and iptables
	cmd.Stdin = strings.NewReader(input)
	var problem bytes.Buffer
	cmd.Stderr = &problem
	output, err := cmd.Output()
	if errors.Is(err, exec.ErrNotFound) {
		return "", newNotInstalledError(name)
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", name, err, strings.TrimSpace(problem.String()))
	}
	return string(output), nil
}

func newNotInstalledError(program string) error {
	return fmt.Errorf("%s isn't installed on this host, Debian's packages nftables and iptables have it: %w", program, runtime.ErrUnavailable)
}
