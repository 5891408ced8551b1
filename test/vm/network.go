package main

import (
	"context"
	"fmt"
)

// printAddress is a shell function that prints the IP address of the container with the given process ID.
const printAddress = `address() { nsenter -t $1 --net ip -o -4 addr show eth0 | awk '{sub("/.*", "", $4); print $4}'; }
`

// reachEveryContainer starts 50 containers and pings each one. udev handles each new interface while berthd is still
// setting it up, and a race between the two once left one container in seven without a network. The containers start in
// batches, because the host doesn't have the memory for all of them.
func reachEveryContainer(ctx context.Context, h *hostTest) error {
	const batches, batchSize = 5, 10
	// berthd is stopped during the pings, so that its repair loop can't hide a container that started without a network.
	const script = printAddress + `names=$(seq -f 'net%%g' %d)
echo "$names" | xargs -P 0 -I NAME berth up NAME --template demo --gpus 0 --cpus 0.05 --memory 64MiB --storage 64MiB \
	--storage-policy delete --timeout 300s >/dev/null
systemctl stop berthd.socket berthd.service
udevadm settle
reached=0
for pid in $(/usr/lib/berth/ctr -a /var/lib/berth/containerd/containerd.sock -n berth task ls | awk '$3 == "RUNNING" {print $2}'); do
	if [ $pid != %s ] && ping -c 1 -W 10 $(address $pid) >/dev/null; then reached=$((reached + 1)); fi
done
systemctl start berthd.socket berthd.service
berth rm $names --yes --wait --timeout 300s >/dev/null
echo reached $reached containers`

	for range batches {
		if err := h.expect(ctx, fmt.Sprintf("reached %d containers", batchSize), script, batchSize, h.pid); err != nil {
			return err
		}
	}
	return h.expect(ctx, "0 repairs", "echo $(journalctl -u berthd | grep -c 'interface for' || true) repairs")
}

// repairMAC changes the address of the host's end of box's veth pair while berthd is stopped.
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
