package hosts

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
)

// Uplink is the link between one host and the rack's switch, after ThrottleLink has slowed it down.
type Uplink struct{ host *Host }

// linkEnd is the network device at one end of an Uplink.
type linkEnd struct {
	namespace string
	device    string
}

// ends returns the host's end of the link and the switch's.
func (u Uplink) ends() []linkEnd {
	return []linkEnd{
		{namespace: u.host.namespace(), device: "eth0"},
		{namespace: u.host.rack.name("switch"), device: u.host.port()},
	}
}

// ThrottleLink limits the host's link to mbit megabits per second in both directions. Like a modem, the link queues up
// to 200ms of packets.
func (h *Host) ThrottleLink(ctx context.Context, mbit int) (Uplink, error) {
	u := Uplink{h}
	for _, end := range u.ends() {
		_, err := runCommand(ctx, "", "tc", "-n", end.namespace, "qdisc", "replace", "dev", end.device, "root", "tbf",
			"rate", fmt.Sprint(mbit, "mbit"), "burst", "16kb", "latency", "200ms")
		if err != nil {
			return u, err
		}
	}
	return u, nil
}

// Bytes returns the total traffic in both directions, including all headers and retransmissions.
func (u Uplink) Bytes(ctx context.Context) (sum int64, err error) {
	for _, end := range u.ends() {
		out, err := runCommand(ctx, "", "tc", "-n", end.namespace, "-s", "-j", "qdisc", "show", "dev", end.device)
		var queues [1]struct{ Bytes int64 }
		if err := errors.Join(err, json.Unmarshal([]byte(out), &queues)); err != nil {
			return 0, err
		}
		sum += queues[0].Bytes
	}
	return sum, nil
}

// Drop silently discards all packets until Restore is called.
func (u Uplink) Drop(ctx context.Context) error {
	return u.host.rack.nft(ctx, fmt.Sprintf(`table bridge %[1]s {
 chain up { type filter hook prerouting priority 0; iifname %[1]s drop; }
 chain down { type filter hook postrouting priority 0; oifname %[1]s drop; }
}
`, u.host.port()))
}

// Reset is like Drop, but also aborts both ends of the host's TCP connections.
func (u Uplink) Reset(ctx context.Context) error {
	h := u.host
	err := u.Drop(ctx)

	// The other end of a connection may be on the switch or on any host. "ss -K" kills the matching sockets.
	namespaces := []string{h.rack.name("switch")}
	for _, other := range h.rack.Hosts {
		namespaces = append(namespaces, other.namespace())
	}

	for _, name := range namespaces {
		_, killErr := runCommand(ctx, "", "ss", "-N", name, "-tK", "src", h.Address(), "or", "dst", h.Address())
		err = errors.Join(err, killErr)
	}
	return err
}

// Restore undoes Drop or Reset.
func (u Uplink) Restore(ctx context.Context) error {
	return u.host.rack.nft(ctx, "delete table bridge "+u.host.port()+"\n")
}
