package network

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"strings"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"berth/internal/message"
	"berth/runtime"
)

// firewall manages berth's firewall rules: an nftables table that denies traffic and forwards ports, and iptables
// chains that accept traffic. Denying works in nftables, because a drop is final no matter what other tables accept.
// But when the iptables FORWARD policy is DROP, as Docker and ufw set it, only an iptables rule can accept a packet.
type firewall struct {
	bridge string

	// table is the name of the nftables table, or empty for the bridge's own.
	table string

	// applied is the text of the rules that this process last loaded, or empty if it isn't known what the kernel has.
	applied string

	// listed is what "nft list" printed for those rules, or empty until repair has listed them. If a later listing
	// differs, another program has changed the rules.
	listed string

	// inUse is true if this process has loaded rules and hasn't removed them, even if a later load failed.
	inUse bool

	// generation is the result of rulesetGeneration right after the rules were applied, or 0 if it's unknown.
	generation uint32

	// counts caches the result of countsConnections. It's nil until the kernel has been probed.
	counts *bool
}

// tableName returns the name of berth's nftables table. It has a prefix because the bridge's name could be an nft
// keyword.
func (f *firewall) tableName() string { return cmp.Or(f.table, "berth-"+f.bridge) }

// tableDeletion returns nft commands that delete the table. They add it first, so they succeed even if it's missing.
func (f *firewall) tableDeletion() string {
	return fmt.Sprintf("add table inet %[1]s\ndelete table inet %[1]s\n", f.tableName())
}

// countProbe is a test rule that nft accepts only if the kernel has the nft_connlimit module.
const countProbe = "table inet berth-probe {\n chain count {\n ct count over 1 drop\n }\n}\n"

// countsConnections reports whether the kernel can count a container's connections. If it can't, berth leaves out the
// limit on open connections, and all other rules still work.
func (f *firewall) countsConnections(ctx context.Context) bool {
	if f.counts == nil {
		_, err := run(ctx, countProbe, "nft", "-c", "-f", "-")
		if err != nil && !isMissingModule(err) {
			return false // the kernel gave no answer, so ask again next time
		}
		f.counts = new(err == nil)
	}
	return *f.counts
}

// isMissingModule reports whether nft failed because the kernel doesn't know an expression in a rule.
func isMissingModule(err error) bool {
	text := err.Error()
	return strings.Contains(text, "No such file or directory") || strings.Contains(text, "not supported")
}

// apply loads the rules in text. It does nothing if the kernel is known to have them already, because running nft
// accounts for a tenth of a job's startup time.
func (f *firewall) apply(ctx context.Context, text string) error {
	before := rulesetGeneration()
	sameRules := text == f.applied
	untouched := before != 0 && before == f.generation // no program has changed nftables since the last load
	if sameRules && untouched {
		return nil
	}
	if !sameRules {
		// Forget the old rules now, in case loading the new ones fails.
		f.applied = ""
		f.listed = ""
	}

	if _, err := run(ctx, text, "nft", "-f", "-"); err != nil {
		// The existing table may come from another berth version and have a different structure, so try replacing it.
		if _, retryErr := run(ctx, f.tableDeletion()+text, "nft", "-f", "-"); retryErr != nil {
			return fmt.Errorf("apply rules to nftables table %s: %w", f.tableName(), err)
		}
	}

	f.applied = text
	f.inUse = true

	// Loading the rules adds one to the generation. Any other result means that another program changed the ruleset at
	// the same time, so the generation says nothing about our rules.
	f.generation = 0
	if before != 0 && rulesetGeneration() == before+1 {
		f.generation = before + 1
	}
	return nil
}

// rulesetGeneration returns a counter that the kernel increments on every nftables change. It returns 0 on error.
func rulesetGeneration() uint32 {
	const headerSize = 4 // struct nfgenmsg
	request := nl.NewNetlinkRequest(unix.NFNL_SUBSYS_NFTABLES<<8|unix.NFT_MSG_GETGEN, 0)
	request.AddData(&nl.Nfgenmsg{})
	replies, err := request.Execute(unix.NETLINK_NETFILTER, 0)
	if err != nil || len(replies) == 0 || len(replies[0]) < headerSize {
		return 0
	}

	attributes, _ := nl.ParseRouteAttr(replies[0][headerSize:]) // on error, there are no attributes
	for _, a := range attributes {
		if a.Attr.Type == unix.NFTA_GEN_ID && len(a.Value) == 4 {
			return binary.BigEndian.Uint32(a.Value)
		}
	}
	return 0
}

// repair loads the rules in text if the kernel doesn't have them. Unlike apply, it checks by listing the table. missing
// describes what another program removed or changed.
func (f *firewall) repair(ctx context.Context, text string) (missing []string, err error) {
	before := f.list(ctx)
	tableExisted := before != ""
	sameRules := text == f.applied
	if sameRules && tableExisted && before == f.listed {
		return nil, nil
	}

	if err := f.apply(ctx, text); err != nil {
		return nil, err
	}

	after := f.list(ctx)
	if after == "" {
		return nil, fmt.Errorf("nftables table %s is missing after applying rules: %w",
			f.tableName(), runtime.ErrUnavailable)
	}
	f.listed = after

	switch {
	case !tableExisted:
		return []string{"nftables table inet " + f.tableName()}, nil
	case sameRules && before != after: // loading the same rules again undid another program's change
		return []string{"rules in nftables table inet " + f.tableName()}, nil
	}

	// Nothing was missing. The rules may just be new, for example because the host's DNS servers changed.
	return nil, nil
}

// countedElements matches the elements of a dynamic set, which the kernel fills in as it counts connections.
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

// removeRules removes berth's nftables table and iptables chains.
func (f *firewall) removeRules(ctx context.Context) error {
	f.inUse = false
	f.applied = ""
	f.listed = ""
	_, tableErr := run(ctx, f.tableDeletion(), "nft", "-f", "-")

	// setChains deletes any chain that's given no rules. An input chain with no hosts has none.
	forward := f.forwardChain()
	forward.rules = nil
	_, chainErr := setChains(ctx, forward, f.inputChain(0, nil))

	if err := errors.Join(tableErr, chainErr); err != nil {
		return fmt.Errorf("remove firewall rules for %s: %w", f.bridge, err)
	}
	return nil
}

// run runs a program with input on stdin, and returns its stdout. The error wraps runtime.ErrUnavailable if the program
// isn't installed.
func run(ctx context.Context, input, name string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, name, args...) // #nosec G204 -- nft and iptables
	cmd.Stdin = strings.NewReader(input)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr

	output, err := cmd.Output()
	if errors.Is(err, exec.ErrNotFound) {
		return "", newNotInstalledError(name)
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", name, err, strings.TrimSpace(stderr.String()))
	}
	return string(output), nil
}

func newNotInstalledError(program string) error {
	return message.Errorf("%s isn't installed on this node: %w", program, runtime.ErrUnavailable).
		Advise("Install the nftables and iptables packages")
}
