package main

import "context"

// checkLimitsInside checks the container's view of cgroup v2.
func checkLimitsInside(ctx context.Context, h *hostTest) error {
	const script = `berth exec box -- sh -c 'cd /sys/fs/cgroup
echo begin; nproc; cat cpu.max memory.max /proc/self/cgroup
[ $(cat /sys/devices/system/cpu/online) = $(cat cpuset.cpus) ] || echo other cores are online
(echo max > memory.max) 2>/dev/null && echo changes the limit
mkdir child 2>/dev/null; find . -mindepth 1 -type d; echo end'`
	return h.expect(ctx, "begin\n1\n100000 100000\n268435456\n0::/\nend", "%s", script)
}

// checkSocketFilter checks that berthd can load the socket filter within the restrictions of its unit, and that the
// filter works. The image has no client for Unix sockets, so the host's curl runs with the cgroup and the network of a
// container. The container of box has no share, and therefore no filter.
func checkSocketFilter(ctx context.Context, h *hostTest) error {
	const start = `mkdir -p /srv/data && mkfifo -m 666 /srv/data/pipe
cp /etc/berth/berthd.toml /root/berthd.toml
printf '[[share]]\nname = "data"\npath = "/srv/data"\n' >> /etc/berth/berthd.toml
systemctl restart berthd
timeout 60 bash -c 'until berth share ls -o name | grep -q data; do sleep 0.5; done'
berth up reader --template demo --share data --gpus 0 --cpus 0.5 --memory 64MiB --storage 64MiB --timeout 120s`
	if _, err := h.sh(ctx, "%s", start); err != nil {
		return err
	}
	reader, err := h.containerPID(ctx, "reader")
	if err != nil {
		return err
	}
	const connect = `sh -c 'echo $$ > /sys/fs/cgroup$(sed "s/^0:://" /proc/%[1]s/cgroup)/cgroup.procs
nsenter -t %[1]s --net curl -s -o /dev/null --unix-socket /run/berth/berth.sock http://berth/version; echo curl ends with $?'`
	for pid, want := range map[string]string{h.pid: "curl ends with 0", reader: "curl ends with 7"} {
		if err := h.expect(ctx, want, connect, pid); err != nil {
			return err
		}
	}
	if err := h.expect(ctx, "Operation not permitted", "berth exec reader -- timeout 20 cat /shares/data/pipe 2>&1 || true"); err != nil {
		return err
	}
	_, err = h.sh(ctx, "berth rm reader --yes --wait --timeout 60s; cp /root/berthd.toml /etc/berth/berthd.toml; systemctl restart berthd")
	if err != nil {
		return err
	}
	return h.checkSameContainer(ctx)
}

// checkAddress pings the container as root and as another user. berthd is stopped while the rules are missing, so that
// berthd can't restore the rules too early.
func checkAddress(ctx context.Context, h *hostTest) error {
	const script = printAddress + `address=$(address %s)
try() { if runuser -u $1 -- ping -c 1 -W $2 $address >/dev/null 2>&1; then echo $1 reaches; else echo $1 fails; fi; }
try root 30; try nobody 2
systemctl stop berthd.socket berthd.service; nft flush ruleset
try root 2; try nobody 2
systemctl start berthd.socket berthd.service
timeout 120 bash -c "until ping -c 1 -W 1 $address >/dev/null; do :; done"`
	if err := h.expect(ctx, "root reaches\nnobody fails\nroot fails\nnobody fails", script, h.pid); err != nil {
		return err
	}
	return h.checkSameContainer(ctx)
}
