// Package hostfirewall finds out whether the host's own firewall blocks a connection, and which command allows it.
//
// It doesn't interpret rules, because there are too many ways to write one: ranges, sets, zones, services and jumps.
// Instead, it loads a copy of the rules into a scratch network namespace, and tries the connection there. The host's
// rules and interfaces are only read. Only IPv4 is supported, and everything needs root.
package hostfirewall

import (
	"bytes"
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
)

// Ruleset is a part of the host's firewall that can drop a packet on its own: an nftables table, or all the rules of
// one iptables backend.
type Ruleset struct {
	// Name is what the operator calls it, such as "ufw" or "nftables table inet filter".
	Name string
	// IsDefaultIptables is set for the rules that the iptables command edits. berthd adds its own rules to those, for
	// the traffic of containers and gangs.
	IsDefaultIptables bool
	// Amend, if set, changes the copy of iptables rules that's tested. It gets the output of "iptables -S", and returns
	// iptables-restore commands for the filter table.
	Amend func(listing string) string

	text     string
	table    string // the family and name of an nftables table, or empty for iptables
	iptables string // the program that edits these rules, or empty for an nftables table
}

// isNftables reports whether the ruleset is an nftables table, and not the rules of an iptables backend.
func (r Ruleset) isNftables() bool { return r.table != "" }

const (
	ufw       = "ufw"
	firewalld = "firewalld"
)

// Read returns the host's rulesets that can drop packets, apart from berth's own table.
func Read(ctx context.Context) ([]Ruleset, error) {
	version, err := run(ctx, "", "iptables", "--version")
	if err != nil {
		return nil, err
	}
	legacyIsDefault := !strings.Contains(version, "nf_tables")

	// Both backends filter packets, whichever of them the iptables command uses.
	modern, err := readIptables(ctx, "iptables-nft", !legacyIsDefault)
	if err != nil {
		return nil, err
	}
	all := []Ruleset{modern}

	// Listing the legacy rules would load their kernel module, so only do that if they're in use.
	if names, _ := os.ReadFile("/proc/net/ip_tables_names"); len(names) > 0 {
		legacy, err := readIptables(ctx, "iptables-legacy", legacyIsDefault)
		if err != nil {
			return nil, err
		}
		all = append(all, legacy)
	}

	tables, err := readTables(ctx, modern.text)
	if err != nil {
		return nil, err
	}
	all = append(all, tables...)

	return slices.DeleteFunc(all, func(r Ruleset) bool { return !dropPattern.MatchString(r.text) }), nil
}

var dropPattern = regexp.MustCompile(`(?i)\b(drop|reject)\b`)

// readIptables reads the rules of one iptables backend. There are none if its programs aren't installed.
func readIptables(ctx context.Context, backend string, isDefault bool) (Ruleset, error) {
	r := Ruleset{Name: backend, IsDefaultIptables: isDefault, iptables: backend}
	if isDefault {
		r.Name = "iptables"
		r.iptables = "iptables"
	}
	if !isInstalled(r.iptables + "-save") {
		return r, nil
	}

	text, err := run(ctx, "", r.iptables+"-save")
	if err != nil {
		return r, err
	}
	r.text = text

	// A disabled ufw leaves its outer chains behind, but not the one for the operator's rules.
	if isDefault && strings.Contains(text, "-j ufw-user-input") {
		r.Name = ufw
	}
	return r, nil
}

// ownerPattern matches the flags with which firewalld 2 ties its table to its process. A copy of such a table would
// disappear as soon as nft exits.
var ownerPattern = regexp.MustCompile(`(?m)^\s*flags owner.*$`)

// readTables reads the nftables tables that see IPv4 packets. It leaves out the ones that are in iptablesText, the
// output of iptables-nft-save, because nft can't load all of their rules.
func readTables(ctx context.Context, iptablesText string) ([]Ruleset, error) {
	listing, err := run(ctx, "", "nft", "list", "tables")
	if err != nil {
		return nil, err
	}

	var tables []Ruleset
	for line := range strings.Lines(listing) {
		fields := strings.Fields(line) // table FAMILY NAME
		if len(fields) < 3 {
			continue
		}
		family := fields[1]
		name := fields[2]
		seesIPv4 := family == "ip" || family == "inet"
		if !seesIPv4 || strings.HasPrefix(name, "berth-") {
			continue
		}

		text, err := run(ctx, "", "nft", "list", "table", family, name)
		if err != nil {
			return nil, err
		}
		r := Ruleset{table: family + " " + name, text: ownerPattern.ReplaceAllString(text, "")}
		r.Name = "nftables table " + r.table
		if name == firewalld {
			r.Name = firewalld
		}

		// Keep a table of iptables only if the operator has added chains to it. Those of iptables have uppercase names.
		fromIptables := family == "ip" && strings.Contains("\n"+iptablesText, "\n*"+name+"\n")
		hasOwnChains := slices.ContainsFunc(r.baseChains(`\w+`), func(c string) bool { return c != strings.ToUpper(c) })
		if !fromIptables || hasOwnChains {
			tables = append(tables, r)
		}
	}
	return tables, nil
}

// baseChains returns the names of an nftables table's chains that are attached to hook, which is a regular expression.
func (r Ruleset) baseChains(hook string) (names []string) {
	pattern := regexp.MustCompile(`chain (\S+) \{[^{}]*?type \w+ hook ` + hook + ` `)
	for _, match := range pattern.FindAllStringSubmatch(r.text, -1) {
		names = append(names, match[1])
	}
	return names
}

// load copies the rules into the calling thread's network namespace. sets is the output of "ipset save".
func (r Ruleset) load(ctx context.Context, sets string) error {
	if r.isNftables() {
		_, err := run(ctx, r.text, "nft", "-f", "-")
		return err
	}

	if sets != "" {
		if _, err := run(ctx, sets, "ipset", "restore"); err != nil {
			return err
		}
	}
	if _, err := run(ctx, r.text, r.iptables+"-restore", "-w", "5"); err != nil {
		return err
	}
	if r.Amend == nil {
		return nil
	}

	listing, err := run(ctx, "", r.iptables, "-w", "5", "-S")
	if err != nil {
		return err
	}
	_, err = run(ctx, "*filter\n"+r.Amend(listing)+"COMMIT\n", r.iptables+"-restore", "-w", "5", "--noflush")
	return err
}

var addressPattern = regexp.MustCompile(`\b\d+\.\d+\.\d+\.\d+(/\d+)?`)

// Networks returns the networks and single addresses that the rules mention, and that another machine could be in.
func (r Ruleset) Networks() []netip.Prefix { return findNetworks(r.text) }

func findNetworks(rules string) (networks []netip.Prefix) {
	for _, text := range addressPattern.FindAllString(rules, -1) {
		if !strings.Contains(text, "/") {
			text += "/32"
		}
		network, err := netip.ParsePrefix(text)
		if err == nil && network.Addr().IsGlobalUnicast() && !slices.Contains(networks, network) {
			networks = append(networks, network)
		}
	}
	return networks
}

func isInstalled(program string) bool {
	_, err := exec.LookPath(program)
	return err == nil
}

// run runs a program in the calling thread's network namespace, and returns its standard output.
func run(ctx context.Context, stdin, program string, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...) // #nosec G204 -- the host's firewall programs
	cmd.Stdin = strings.NewReader(stdin)
	cmd.Stderr = &stderr

	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", program, err, strings.Join(strings.Fields(stderr.String()), " "))
	}
	return string(out), nil
}
