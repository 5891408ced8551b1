package hosts

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
)

// Uplink is a slow link between one host and the switch.
type Uplink struct{ host *Host }

// ends returns the namespace and the device that send from the host, and those that send to it.
func (u Uplink) ends() [2][2]string {
	return [2][2]string{{u.host.namespace(), "eth0"}, {u.host.rack.name("switch"), u.host.port()}}
}

// ThrottleLink limits the host's link in both directions. Like a modem, the link queues up to 200ms of packets.
func (h *Host) ThrottleLink(ctx context.Context, mbit int) (Uplink, error) {
	u := Uplink{h}
	for _, end := range u.ends() {
		if _, err := runCommand(ctx, "", "tc", "-n", end[0], "qdisc", "replace", "dev", end[1], "root", "tbf",
			"rate", fmt.Sprint(mbit, "mbit"), "burst", "16kb", "latency", "200ms"); err != nil {
			return u, err
		}
	}
	return u, nil
}

// Bytes returns the total traffic in both directions, including all headers and retransmissions.
func (u Uplink) Bytes(ctx context.Context) (sum int64, err error) {
	for _, end := range u.ends() {
		out, err := runCommand(ctx, "", "tc", "-n", end[0], "-s", "-j", "qdisc", "show", "dev", end[1])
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
