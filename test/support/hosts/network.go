package hosts

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
)

// gateway is the IP address of the switch, a Linux bridge that connects all of a Rack's hosts.
const gateway = "10.78.0.254"

// makeSwitch creates a network namespace with a bridge, so that the hosts stay off this machine's network.
func (r *Rack) makeSwitch(ctx context.Context) error {
	name := r.name("switch")
	if _, err := runCommand(ctx, "", "ip", "netns", "add", name); err != nil {
		return err
	}

	return ipBatch(ctx, name,
		"link add switch type bridge",
		"addr add "+gateway+"/24 dev switch",
		"link set switch up",
	)
}

// ipBatch runs ip(8) commands in a network namespace.
func ipBatch(ctx context.Context, namespace string, commands ...string) error {
	script := strings.Join(commands, "\n") + "\n"
	_, err := runCommand(ctx, script, "ip", "-n", namespace, "-batch", "-")
	return err
}

// SwitchNetNS returns the path of the switch's network namespace, which has an address on the hosts' LAN.
func (r *Rack) SwitchNetNS() string { return "/run/netns/" + r.name("switch") }

// NetNS returns the path of the host's network namespace.
func (h *Host) NetNS() string { return "/run/netns/" + h.namespace() }

// connect creates the host's network namespace and connects it to the switch.
func (h *Host) connect(ctx context.Context) error {
	name := h.namespace()
	port := h.port()
	if _, err := runCommand(ctx, "", "ip", "netns", "add", name); err != nil {
		return err
	}

	// Both ends of the veth pair have fixed MAC addresses, so that they stay the same after a power cut. The switch's
	// end matters too, because a bridge uses the lowest MAC address among its ports as its own.
	addLink := fmt.Sprintf(
		"link add %s address 02:78:00:00:00:%02x type veth peer name eth0 address 02:78:00:00:01:%02[2]x netns %s",
		port, h.number, name)
	if err := ipBatch(ctx, h.rack.name("switch"), addLink, "link set "+port+" master switch up"); err != nil {
		return err
	}

	return ipBatch(ctx, name,
		"addr add "+h.Address()+"/24 dev eth0",
		"link set eth0 up",
		"link set lo up",
		"route add default via "+gateway,
	)
}

// Renumber changes the hosts' IP addresses, whether or not berthd is running. Host i gets 10.78.0.N, where N is
// numbers[i].
func (r *Rack) Renumber(ctx context.Context, numbers ...int) error {
	// Remove all the old addresses first, since a host may be taking over another host's address.
	var errs []error
	for _, h := range r.Hosts {
		err := ipBatch(ctx, h.namespace(), "addr flush dev eth0", "neigh flush dev eth0")
		errs = append(errs, err)
	}

	for i, h := range r.Hosts {
		address := "10.78.0." + strconv.Itoa(numbers[i])
		h.moved.Store(&address)
		err := ipBatch(ctx, h.namespace(),
			"addr add "+h.Address()+"/24 dev eth0",
			"route replace default via "+gateway,
		)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// Drop is a rule that makes the switch discard packets from one host to another.
type Drop struct {
	From, To *Host
	// Percent is the share of packets to drop. Zero drops all of them.
	Percent int
}

// Between returns the rules that separate two groups of hosts in both directions.
func Between(some, others []*Host) []Drop {
	var drops []Drop
	for _, a := range some {
		for _, b := range others {
			if a != b {
				drops = append(drops, Drop{From: a, To: b}, Drop{From: b, To: a})
			}
		}
	}
	return drops
}

// DropPackets replaces all earlier Drop rules with the given ones. Without any, the network works normally again.
func (r *Rack) DropPackets(ctx context.Context, drops ...Drop) error {
	// Use one nftables rule per percentage. A rule for each pair of hosts would make a switch with fifty hosts slow.
	pairsByPercent := map[int][]string{}
	for _, d := range drops {
		pairsByPercent[d.Percent] = append(pairsByPercent[d.Percent], d.From.Address()+" . "+d.To.Address())
	}

	// Declaring the table first lets the delete succeed even if there was no table yet.
	rules := "table bridge faults\n" +
		"delete table bridge faults\n" +
		"table bridge faults {\n" +
		" chain forward {\n" +
		"  type filter hook forward priority 0\n"
	for percent, pairs := range pairsByPercent {
		sampling := ""
		if percent > 0 {
			sampling = fmt.Sprintf("numgen random mod 100 < %d ", percent)
		}
		rules += fmt.Sprintf("  ip saddr . ip daddr { %s } %scounter drop\n", strings.Join(pairs, ", "), sampling)
	}
	return r.nft(ctx, rules+" }\n}\n")
}

// HealNetwork removes all Drop rules.
func (r *Rack) HealNetwork(ctx context.Context) error { return r.DropPackets(ctx) }

// nft applies nftables rules on the switch.
func (r *Rack) nft(ctx context.Context, rules string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, err := runCommand(ctx, rules, "nsenter", "--net="+r.SwitchNetNS(), "nft", "-f", "-")
	return err
}

// packets matches a packet counter in nft's output.
var packets = regexp.MustCompile(`packets (\d+)`)

// DroppedPackets returns how many packets the current Drop rules have discarded.
func (r *Rack) DroppedPackets(ctx context.Context) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	out, err := runCommand(ctx, "", "nsenter", "--net="+r.SwitchNetNS(), "nft", "list", "table", "bridge", "faults")
	total := 0
	for _, m := range packets.FindAllStringSubmatch(out, -1) {
		count, _ := strconv.Atoi(m[1]) // always a number
		total += count
	}
	return total, err
}

// deleteNamespace kills all processes in a network namespace and deletes the namespace.
func deleteNamespace(name string) error {
	if _, err := os.Stat("/run/netns/" + name); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err := killInNamespace(name); err != nil {
		return err
	}
	_, err := runCommand(context.Background(), "", "ip", "netns", "del", name)
	return err
}

// killInNamespace kills all processes in a network namespace.
func killInNamespace(name string) error {
	var want syscall.Stat_t
	if err := syscall.Stat("/run/netns/"+name, &want); err != nil {
		return err
	}

	return KillProcesses(func(dir string) bool {
		var got syscall.Stat_t
		if err := syscall.Stat(filepath.Join(dir, "ns/net"), &got); err != nil {
			return false
		}
		return got.Ino == want.Ino && got.Dev == want.Dev
	})
}

// LimitSpeed limits the rate at which each host receives data, as a real switch port does.
func (r *Rack) LimitSpeed(ctx context.Context, mbitPerSecond int) error {
	for _, h := range r.Hosts {
		_, err := runCommand(ctx, "", "tc", "-n", r.name("switch"), "qdisc", "replace", "dev", h.port(), "root", "tbf",
			"rate", fmt.Sprint(mbitPerSecond, "mbit"), "burst", "512kb", "latency", "20ms")
		if err != nil {
			return err
		}
	}
	return nil
}
