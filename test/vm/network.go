package main

import (
	"context"
	"fmt"
)

// printAddress is a shell function that prints the IP address of the container with the given process ID.
const printAddress = `address() { nsenter -t $1 --net ip -o -4 addr show eth0 | awk '{sub("/.*", "", $4); print $4}'; }
`

// reachEveryContainer starts 50 containers and pings each one. udev handles each new interface while berthd is still
// setting it up, and a race between the two once left one container in seven without a network. The emulated host is
// small, so two instances are restarted again and again. Other daemons that manage interfaces and disks run meanwhile,
// and restart during every fifth round.
func reachEveryContainer(ctx context.Context, h *hostTest) error {
	// The shell functions come from scripts/daemons.sh. Save the state of berth's devices, to compare it at the end.
	const start = "describe_devices > /root/devices; date +%s > /root/since; start_daemons"
	if _, err := h.shWith(ctx, daemonFunctions, start); err != nil {
		return err
	}

	const create = `for name in net1 net2; do
	berth up $name --template demo --gpus 0 --cpus 0.5 --memory 64MiB --storage 64MiB --timeout 120s
done`
	if _, err := h.sh(ctx, create); err != nil {
		return err
	}

	const restart = `berth stop net1 net2 --wait --timeout 120s; berth start net1 net2 --wait --timeout 120s`

	// ping pings each container except box's, whose PID is the argument. That leaves net1 and net2.
	const ping = printAddress + `for pid in $(/usr/libexec/berth/ctr -a /var/lib/berth/containerd/containerd.sock -n berth task ls | awk 'NR > 1 {print $2}'); do
	[ $pid = %s ] || ping -c 1 -W 10 $(address $pid) | grep -o '1 received'
done`

	// Each round starts two containers. The first round uses the ones that were just created.
	const rounds = 25
	for round := 1; round <= rounds; round++ {
		if round%5 == 0 {
			// Disturb the other daemons during the restart, and check that they've claimed none of berth's devices.
			if _, err := h.shWith(ctx, daemonFunctions, "disturb & "+restart+"; wait $!"); err != nil {
				return err
			}
			if err := h.expectSilence(ctx, daemonFunctions, "claimed_devices"); err != nil {
				return err
			}
		} else if round > 1 {
			if _, err := h.sh(ctx, restart); err != nil {
				return err
			}
		}

		if err := h.expect(ctx, "1 received\n1 received", ping, h.pid); err != nil {
			return fmt.Errorf("after starting %d containers: %w", 2*round, err)
		}
	}

	if _, err := h.sh(ctx, "berth rm net1 net2 --yes --wait --timeout 120s"); err != nil {
		return err
	}

	// berthd repairs a damaged network by itself, which could have hidden a problem, so check that it logged no repair.
	// Then wait for the devices to be as before. Volumes are released only shortly after their instances are gone.
	const check = `journalctl -u berthd --since @$(cat /root/since) | grep 'restored missing' || true
for _ in {1..60}; do describe_devices | cmp -s /root/devices - && break; sleep 1; done
describe_devices | diff /root/devices -
stop_daemons 2>/dev/null`
	return h.expectSilence(ctx, daemonFunctions, check)
}

// repairMAC changes the MAC address of the host's end of box's veth pair while berthd is stopped. It checks that this
// cuts off the container, and that starting berthd makes it reachable again.
func repairMAC(ctx context.Context, h *hostTest) error {
	const script = printAddress + `address=$(address %[1]s)
index=$(nsenter -t %[1]s --net ip -o link show eth0 | sed 's/.*@if\([0-9]*\):.*/\1/')
link=$(ip -o link | awk -F '[:@ ]+' -v i=$index '$1 == i {print $2}')
systemctl stop berthd.socket berthd.service
ip link set $link address 02:00:00:00:00:01
ping -c 1 -W 2 $address >/dev/null || echo unreachable
systemctl start berthd.socket berthd.service
timeout 120 bash -c "until ping -c 1 -W 1 $address >/dev/null; do :; done"
echo reachable`
	if err := h.expect(ctx, "unreachable\nreachable", script, h.pid); err != nil {
		return err
	}
	return h.checkSameContainer(ctx)
}
