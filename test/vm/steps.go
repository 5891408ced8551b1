package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

const minute = time.Minute

// installSteps install berth on one host and start the instance box, which all other steps need.
var installSteps = []step[*hostTest]{
	{"a bare Debian boots, with systemd, cgroup v2 and AppArmor", bootHost},
	{"apt installs the package; berthd is ready", install},
	{"the units have no unknown keys", verifyUnits},
	{"berth has started its own containerd, and names all versions", ownContainerd},
	{"berth admin doctor finds no problem", doctor},
	{"the data directory moves to another path and back", moveDataDir},
	{"an instance with 1 GPU, 1 core and 256 MiB runs", startBox},
}

// steps lists the other steps for one host in their order. Each step starts from the state that the previous step left.
var steps = []step[*hostTest]{
	{"apt remove lets runs save their work and restores the host, and a new installation brings the data back",
		removeAndReinstall("DEBIAN_FRONTEND=noninteractive apt-get remove -y berth", "dpkg -i /root/berth.deb")},
	{"the cgroup (v2) has the limits of the instance", checkLimits},
	{"programs in the container see these limits, and can't change them", checkLimitsInside},
	{"a container with a share reaches no Unix socket of the node", checkSocketFilter},
	{"only root reaches the address of a container; after a flush of the firewall, nobody does", checkAddress},
	{"50 containers start while udev, networkd, NetworkManager, multipathd and udisks run and restart", reachEveryContainer},
	{"a restarted berthd restores a MAC address that another program has changed", repairMAC},
	{"berthd finds soft RoCE, and names the options for an NFS export that doesn't squash users", configureSharesAndRDMA},
	{"the jobs of a gang start, with one visible address", startGang},
	{"the jobs share checkpoints on an NFS export that squashes users", checkCheckpoints},
	{"the jobs find each other by name, and exchange messages over RDMA", checkRDMA},
	{"a gang of a workspace without trust gets no RDMA", checkNoRDMA},
	{"berthd starts, works and stops while the NFS server hangs", hangNFS},
	{"the container has the AppArmor profile, and inherits no restriction of berthd's unit", checkProfile},
	{"commands run and containers start after aa-remove-unknown has unloaded the AppArmor profile", unloadProfile},
	{"the container can open its own GPU and no other GPU", checkDevices},
	{"systemctl daemon-reload changes no device and no limit of the container", daemonReload},
	{"a run that exceeds its memory limit is killed with the reason", outOfMemory},
	{"an image that berthd saves from inside its unit has the owners, modes and deletions", saveImage},
	{"the unit lets berthd confine e2fsck, which repairs a volume", repairVolume},
	{"volumes in use are copied exactly, and a missed write is noticed", copyRunningDisks},
	{"the watchdog restarts a hanging berthd, and the container continues", watchdog},
	{"the container continues after a stop of berthd; the next command starts berthd through the socket", activation},
	{"the journal has each event once, although berthd has restarted", checkEventsInJournal},
	{"the guard is active and protected, and enforces deadlines while berthd is stopped", checkGuard},
	{"the container continues during an upgrade, and the new berthd adopts the container", upgrade},
	{"Docker and berth run beside each other, and a restart of Docker disturbs no container of berth", besideDocker},
	{"a reboot waits for --stop-grace, up to the operator's limit, and afterwards the instances run again",
		afterReboot((*hostTest).rebootSlowly)},
	{"an instance runs on a GPU of the stub of NVIDIA's driver", useStubDriver},
	{"a repair resets the other GPU, and stops and starts the services that hold it, but only with permission", resetGPU},
	{"a repair reboots the node, and afterwards the instances run again", afterReboot((*hostTest).rebootForRepair)},
	{"a power cut loses no acknowledged write", powerCut},
	{"purge removes everything", purge},
}

func bootHost(ctx context.Context, h *hostTest) error {
	if err := h.boot(ctx); err != nil {
		return err
	}
	if err := h.takeSnapshot(ctx); err != nil {
		return err
	}
	return h.expect(ctx, "systemd cgroup2fs Y",
		`echo $(cat /proc/1/comm) $(stat -f -c %%T /sys/fs/cgroup) $(cat /sys/module/apparmor/parameters/enabled)`)
}

func install(ctx context.Context, h *hostTest) error {
	if err := h.upload(ctx, h.deb, "/root/berth.deb"); err != nil {
		return err
	}
	if _, err := h.sh(ctx, "DEBIAN_FRONTEND=noninteractive apt-get install -y /root/berth.deb"); err != nil {
		return err
	}
	if err := h.expect(ctx, "ActiveState=active", "systemctl show -p ActiveState berthd"); err != nil {
		return err
	}
	if err := h.expect(ctx, "660 root berth", "stat -c '%%a %%U %%G' /run/berth/berth.sock"); err != nil {
		return err
	}
	return h.eventually(ctx, minute, "ok", "curl -fsS 127.0.0.1:7180/readyz && echo ok")
}

func verifyUnits(ctx context.Context, h *hostTest) error {
	const units = "berthd.service berthd.socket berth-containerd.service berth-guard.service"
	out, err := h.sh(ctx, "systemd-analyze verify --man=no %s 2>&1 | grep -i berth || true", units)
	if err == nil && out != "" {
		err = errors.New(out)
	}
	return err
}

// checkEventsInJournal searches the journal as docs/operators/history.md does.
func checkEventsInJournal(ctx context.Context, h *hostTest) error {
	const search = `journalctl -u berthd -g component=events | grep -E 'instance=box([_-][0-9]+)? '`
	return h.expect(ctx, "created 1 time", "echo created $("+search+" | grep -c type=instance.created) time")
}

// doctor checks that "berth admin doctor" exits with 0. It does so even with warnings, which the versions on this host
// are expected to cause.
func doctor(ctx context.Context, h *hostTest) error {
	return h.expect(ctx, "berthd", "berth admin doctor")
}

// simulateGPUs is a script that configures simulated GPUs with a systemd drop-in, as an operator
// would.
const simulateGPUs = `
mkdir -p /etc/systemd/system/berthd.service.d
printf '[Service]\nEnvironment=BERTH_SIMULATE_GPUS=A100-SXM4-80GB:8 BERTH_SIMULATE_STEADY=true BERTH_RESERVE_STORAGE_MIB=512 BERTH_RESERVE_MEMORY_MIB=256\n' > /etc/systemd/system/berthd.service.d/gpus.conf
systemctl daemon-reload
systemctl restart berthd
sync`

// startBox sets up simulated GPUs, the demo image and two templates, and starts the instance box.
func startBox(ctx context.Context, h *hostTest) error {
	archive, err := demoImage(ctx, h.dir)
	if err != nil {
		return err
	}
	if err := h.upload(ctx, archive, "/root/demo.tar"); err != nil {
		return err
	}

	scripts := []string{
		simulateGPUs,
		"timeout 60 bash -c 'until berth image import /root/demo.tar; do sleep 0.5; done'",
		`cat > /root/demo.json <<E
{"name": "demo", "image": "demo:latest", "kind": "interactive", "stop_grace_seconds": 2, "volume_path": "/data", "restart_policy": {"mode": "on-loss"}}
E
cat > /root/hog.json <<E
{"name": "hog", "image": "demo:latest", "command": ["/bin/workload", "allocate", "512"], "kind": "job", "stop_grace_seconds": 2}
E
berth template create -f /root/demo.json
berth template create -f /root/hog.json`,
		"berth up box --template demo --gpus 1 --gpu-type a100 --cpus 1 --memory 256MiB --storage 64MiB --timeout 60s",
	}
	for _, script := range scripts {
		if _, err := h.sh(ctx, "%s", script); err != nil {
			return err
		}
	}

	h.pid, err = h.containerPID(ctx, "box")
	return err
}

// printCgroup is a script that prints the limits of a container's cgroup.
const printCgroup = `cd /sys/fs/cgroup$(sed 's/^0:://' /proc/%s/cgroup); ` +
	`for f in cpu.max memory.max memory.swap.max pids.max; do echo "$f $(cat $f 2>/dev/null)"; done`

func checkLimits(ctx context.Context, h *hostTest) error {
	out, err := h.sh(ctx, printCgroup, h.pid)
	if err != nil {
		return err
	}
	const want = "cpu.max 100000 100000\nmemory.max 268435456\nmemory.swap.max 0\npids.max 4096"
	if out != want {
		return fmt.Errorf("the cgroup has the limits\n%s\nwant\n%s", out, want)
	}
	return h.expect(ctx, "berth", "sed 's/^0:://' /proc/%s/cgroup", h.pid)
}

// checkProfile checks that the container has berth's AppArmor profile, which berthd needs CAP_MAC_ADMIN to load. It
// also checks that the container hasn't inherited NoNewPrivileges from berthd's unit, which would break sudo.
func checkProfile(ctx context.Context, h *hostTest) error {
	if err := h.expect(ctx, "berth-container", "cat /proc/%s/attr/current", h.pid); err != nil {
		return err
	}
	return h.expect(ctx, "0", "awk '/NoNewPrivs/ {print $2}' /proc/%s/status", h.pid)
}

// unloadProfile checks that berth recovers when aa-remove-unknown unloads its AppArmor profile. Operators run that
// command to clean up after deleting other profiles.
func unloadProfile(ctx context.Context, h *hostTest) error {
	const script = `aa-remove-unknown
berth exec box -- cat /proc/self/attr/current
aa-remove-unknown
berth stop box --wait --timeout 120s
berth start box --wait --timeout 120s`
	if err := h.expect(ctx, "berth-container (enforce)", script); err != nil {
		return err
	}

	pid, err := h.containerPID(ctx, "box")
	if err != nil {
		return err
	}
	h.pid = pid
	return errors.Join(checkProfile(ctx, h), h.expect(ctx, "AppArmor confines containers", "berth admin doctor"))
}

// checkDevices opens GPU device files of the host in the cgroup of the container. For the assigned
// GPU the error is ENXIO, because the simulated GPU has no driver; for every other GPU the cgroup
// refuses the access with EPERM.
func checkDevices(ctx context.Context, h *hostTest) error {
	const look = `own=$(nsenter -t %[1]s -m -- sh -c 'echo /dev/nvidia[0-9]*'); other=/dev/nvidia$(( (${own#/dev/nvidia} + 1) %% 8 ))
for node in $own $other; do [ -e $node ] || mknod $node c 42 ${node#/dev/nvidia}; done
cg=/sys/fs/cgroup$(sed 's/^0:://' /proc/%[1]s/cgroup)
sh -c 'echo $$ > '$cg'/cgroup.procs; cat '$own'; cat '$other 2>&1 || true`
	out, err := h.sh(ctx, look, h.pid)
	if err != nil {
		return err
	}

	for _, want := range []string{"No such device or address", "Operation not permitted"} {
		if !strings.Contains(out, want) {
			return fmt.Errorf("the output of opening the GPUs is %q, without %q", out, want)
		}
	}
	return nil
}

func daemonReload(ctx context.Context, h *hostTest) error {
	if _, err := h.sh(ctx, "systemctl daemon-reload; systemctl daemon-reexec; systemctl daemon-reload"); err != nil {
		return err
	}
	return errors.Join(checkLimits(ctx, h), checkLimitsInside(ctx, h), checkDevices(ctx, h), h.checkSameContainer(ctx))
}

func outOfMemory(ctx context.Context, h *hostTest) error {
	if _, err := h.sh(ctx, "berth run -d hog --template hog --memory 64MiB --storage 64MiB"); err != nil {
		return err
	}
	if err := h.eventually(ctx, minute, "oom_killed", "berth get hog -o json"); err != nil {
		return err
	}
	_, err := h.sh(ctx, "berth rm hog --yes --wait --timeout 60s")
	return err
}

// repairVolume marks a stopped instance's filesystem as having errors (state 2), and checks that the next start repairs
// it.
func repairVolume(ctx context.Context, h *hostTest) error {
	const script = `berth up hurt --template demo --cpus 0.5 --memory 64MiB --storage 64MiB --storage-policy delete --timeout 60s
image=$(ls /var/lib/berth/volumes/images/*.img | tail -n 1) # ids sort by time
berth stop hurt --wait
timeout 60 bash -c "while losetup -j $image | grep -q .; do sleep 0.3; done"
debugfs -w -R 'ssv state 2' $image
berth start hurt --wait --timeout 60s
berth rm hurt --yes --wait --timeout 60s
journalctl -u berthd | grep -o 'repaired volume'`
	return h.expect(ctx, "repaired volume", script)
}

// watchdog freezes berthd with SIGSTOP, and checks that systemd restarts it without disturbing the container.
func watchdog(ctx context.Context, h *hostTest) error {
	const hang = `printf '[Service]\nWatchdogSec=6s\n' > /etc/systemd/system/berthd.service.d/watchdog.conf
systemctl daemon-reload
systemctl restart berthd
before=$(systemctl show -p NRestarts --value berthd)
kill -STOP $(systemctl show -p MainPID --value berthd)
timeout 60 bash -c "until [ \$(systemctl show -p NRestarts --value berthd) -gt $before ] && systemctl is-active --quiet berthd; do sleep 0.3; done"
rm /etc/systemd/system/berthd.service.d/watchdog.conf
systemctl daemon-reload
systemctl restart berthd
sync`
	if _, err := h.sh(ctx, hang); err != nil {
		return err
	}
	return h.checkSameContainer(ctx)
}

// activation checks that the container survives a stop of berthd, and that the next command starts berthd through its
// systemd socket.
func activation(ctx context.Context, h *hostTest) error {
	const stopped = `systemctl stop berthd.service; systemctl is-active berthd.service || true; kill -0 %s && echo alive`
	if err := h.expect(ctx, "inactive\nalive", stopped, h.pid); err != nil {
		return err
	}
	if _, err := h.sh(ctx, "berth status"); err != nil {
		return err
	}
	if err := h.expect(ctx, "active", "systemctl is-active berthd.service"); err != nil {
		return err
	}
	return h.checkSameContainer(ctx)
}

// checkGuard checks berth-guard, the process that stops runs at their deadline even if berthd is down.
func checkGuard(ctx context.Context, h *hostTest) error {
	const protected = `"locked":true,"oom":true,"cgroup":"/berth-guard.service"}`
	if err := h.expect(ctx, protected, "%s", askGuard+`ask '{"op":"status"}'`); err != nil {
		return err
	}

	// With berthd stopped, give a process that ignores SIGTERM a deadline in 8 seconds. The guard must kill it, even
	// though the guard is restarted in the meantime.
	const alone = askGuard + `systemctl stop berthd.socket berthd.service
mkdir /sys/fs/cgroup/due
sh -c 'echo $$ > /sys/fs/cgroup/due/cgroup.procs; trap "" TERM; while :; do sleep 1; done' >/dev/null 2>&1 &
ask "{\"op\":\"set\",\"deadline\":{\"run\":\"due\",\"boot_id\":\"$(cat /proc/sys/kernel/random/boot_id)\",\"kill_ms\":$(( $(cut -d. -f1 /proc/uptime) * 1000 + 8000 )),\"cgroups\":[\"/sys/fs/cgroup/due\"]}}"
systemctl restart berth-guard
timeout 30 bash -c 'while grep -q . /sys/fs/cgroup/due/cgroup.procs; do sleep 0.1; done'
ask '{"op":"list"}'
ask '{"op":"clear","run":"due"}'
rmdir /sys/fs/cgroup/due
systemctl start berthd.socket berthd.service`
	if err := h.expect(ctx, `"killed_ms"`, "%s", alone); err != nil {
		return err
	}
	return h.checkSameContainer(ctx)
}

// askGuard defines a shell function that sends one line to the guard and prints the answer. It ignores curl's timeout
// (exit code 28), which is how each request ends.
const askGuard = `ask() { printf '%s\n' "$1" | curl -sN -m 2 --unix-socket /run/berth/guard/guard.sock telnet://guard || [ $? = 28 ]; }
`

// upgrade installs a package with the same files and a higher version.
func upgrade(ctx context.Context, h *hostTest) error {
	// This machine builds the package, because the emulated machine would need minutes.
	const repack = `dpkg-deb -R "$1" "$2/next"
sed -i 's/^Version: .*/Version: 9999.0/' "$2/next/DEBIAN/control"
dpkg-deb -Zgzip -z1 --build "$2/next" "$2/next.deb"`
	if out, err := exec.CommandContext(ctx, "sh", "-ec", repack, "sh", h.deb, h.dir).CombinedOutput(); err != nil {
		return fmt.Errorf("build the next package: %w: %s", err, out)
	}
	if err := h.upload(ctx, filepath.Join(h.dir, "next.deb"), "/root/next.deb"); err != nil {
		return err
	}

	// The upgrade must restart berthd, containerd and the guard, so none of the old PIDs may remain.
	const next = `pids() { systemctl show -p MainPID --value berthd berth-containerd berth-guard | grep . ; }
old=$(pids)
DEBIAN_FRONTEND=noninteractive apt-get install -y /root/next.deb
for pid in $old; do ! pids | grep -qx $pid || exit; done
dpkg-query -W -f '${Version}' berth`
	if err := h.expect(ctx, "9999.0", "%s", next); err != nil {
		return err
	}
	return h.checkSameContainer(ctx)
}

// afterReboot returns a step that reboots the host, and checks that the instance box runs again with its files.
func afterReboot(reboot func(*hostTest, context.Context) error) func(context.Context, *hostTest) error {
	return func(ctx context.Context, h *hostTest) error {
		before, err := h.instanceField(ctx, "box", "run")
		if err != nil {
			return err
		}

		// Write the current run's ID to the volume and to the root filesystem.
		const write = "berth exec box -- sh -c 'echo %[1]s > /data/file; echo %[1]s > /etc/file; sync'"
		if _, err := h.sh(ctx, write, before); err != nil {
			return err
		}

		if err := reboot(h, ctx); err != nil {
			return err
		}
		if err := h.waitForNewRun(ctx, "box", before); err != nil {
			return err
		}
		if h.pid, err = h.containerPID(ctx, "box"); err != nil {
			return err
		}
		return h.expect(ctx, before+"\n"+before, "berth exec box -- cat /data/file /etc/file")
	}
}

// reboot shuts the host down while its containers run, and boots the host again.
func (h *hostTest) reboot(ctx context.Context) error {
	if _, err := h.sh(ctx, "systemctl reboot"); err != nil && h.client == nil {
		return err
	}
	return errors.Join(h.waitForShutdown(ctx), h.boot(ctx))
}

// powerCut cuts the power during writes, and checks that every acknowledged write is present
// after the next boot.
func powerCut(ctx context.Context, h *hostTest) error {
	before, err := h.instanceField(ctx, "box", "run")
	if err != nil {
		return err
	}

	// Create the templates t1, t2 and so on, until a request fails.
	writing, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan struct{})
	go func() {
		defer close(done)
		for n := 1; writing.Err() == nil; n++ {
			const create = `printf '{"name": "t%d", "image": "demo:latest"}' > /root/t.json
berth template create -f /root/t.json >/dev/null`
			if _, err := h.sh(writing, create, n); err != nil {
				return
			}
			h.acked = n
		}
	}()

	// Cut the power after a few seconds. powerOff clears the connection, so it has to wait for the writer to finish.
	select {
	case <-time.After(8 * time.Second):
	case <-done:
	case <-ctx.Done():
		return ctx.Err()
	}
	_ = h.qemu.Process.Kill()
	<-done
	h.powerOff()
	if h.acked == 0 {
		return errors.New("no write was acknowledged before the cut")
	}

	// Every acknowledged template must exist after the next boot.
	if err := h.boot(ctx); err != nil {
		return err
	}
	if err := h.eventually(ctx, minute, "t1", "berth template ls -o name"); err != nil {
		return err
	}
	for n := 1; n <= h.acked; n++ {
		if _, err := h.sh(ctx, "berth template get t%d -o name", n); err != nil {
			return fmt.Errorf("one of %d acknowledged writes is lost: %w", h.acked, err)
		}
	}
	logf("all %d acknowledged writes are present", h.acked)
	return h.waitForNewRun(ctx, "box", before)
}

func purge(ctx context.Context, h *hostTest) error {
	pid, err := h.containerPID(ctx, "box")
	if err != nil {
		return err
	}
	if _, err := h.sh(ctx, "DEBIAN_FRONTEND=noninteractive apt-get purge -y berth"); err != nil {
		return err
	}

	// The script prints whatever is left of berth.
	const left = `ls -d /var/lib/berth /etc/berth/berthd.toml /run/berth 2>/dev/null || true
grep -h berth /proc/mounts || true
pgrep -af '[c]ontainerd.*berth' || true
kill -0 %s 2>/dev/null && echo the container lives || true
systemctl is-active --quiet berth-guard && echo the guard lives || true
ip -o link show type bridge | grep berth || true
nft list tables | grep berth | grep -v berth-routing || true; iptables -S | grep BERTH || true`
	out, err := h.sh(ctx, left, pid)
	if err == nil && out != "" {
		err = fmt.Errorf("left after purge:\n%s", out)
	}
	return err
}

// ownContainerd checks that berth's own containerd is running, survives a restart of berthd, and is listed by
// "berthd version".
func ownContainerd(ctx context.Context, h *hostTest) error {
	if err := h.expect(ctx, "active", "systemctl is-active berth-containerd"); err != nil {
		return err
	}

	const restart = `before=$(systemctl show -p MainPID --value berth-containerd); systemctl restart berthd
[ $before = $(systemctl show -p MainPID --value berth-containerd) ] && echo same`
	if err := h.expect(ctx, "same", restart); err != nil {
		return err
	}
	return h.expect(ctx, "containerd 2.", "berthd version | tr '\\n' ' '")
}

// besideDocker starts Docker, which sets the policy of the FORWARD chain to DROP. A Docker container and a berth
// container must both answer on their published ports and reach the network, even after Docker restarts.
func besideDocker(ctx context.Context, h *hostTest) error {
	const start = `systemctl start docker
mkdir -p /root/image && tar -C /root/image -xf /root/demo.tar
docker import $(ls -S /root/image/blobs/sha256/* | head -n 1) web >/dev/null
docker run -d --restart always --name web -p 8081:80 web /bin/sh -c 'echo docker > /index.html; exec httpd -f -p 80 -h /'
cat > /root/page.json <<E
{"name": "page", "image": "demo:latest", "kind": "interactive", "command": ["/bin/sh", "-c", "echo berth > /index.html; exec httpd -f -p 80 -h /"], "ports": [{"name": "page", "number": "80", "protocol": "HTTP", "publish": true}]}
E
berth template create -f /root/page.json
berth up page --template page --gpus 0 --cpus 0.5 --memory 64MiB --storage 64MiB --timeout 60s`
	if _, err := h.sh(ctx, "%s", start); err != nil {
		return err
	}
	pid, err := h.containerPID(ctx, "page")
	if err != nil {
		return err
	}

	// Fetch both pages, and ping qemu's name server (10.0.2.3) from both containers. For berth's container, run the
	// host's ping in the container's namespaces. Like the ping of most distributions, and unlike the one in the
	// container's busybox, it needs no raw socket.
	const both = `timeout 60 bash -c 'until [ "$(curl -s -m 5 127.0.0.1:8081)" = docker ]; do sleep 0.5; done'
curl -s $(berth get page --show-secrets -o json | sed -n 's/^ *"url": "\(.*\)".*/\1/p')
docker exec web ping -c 1 -W 5 10.0.2.3 | grep -c ' 0%% packet loss'
nsenter -t %[1]s --user --net ping -c 1 -W 5 10.0.2.3 | grep -c ' 0%% packet loss'
kill -0 %[1]s && echo alive`
	const want = "berth\n1\n1\nalive"
	if err := h.expect(ctx, want, both, pid); err != nil {
		return err
	}

	if _, err := h.sh(ctx, "systemctl restart docker"); err != nil {
		return err
	}
	if err := h.expect(ctx, want, both, pid); err != nil {
		// The diagnostics are best effort.
		state, _ := h.sh(ctx, "docker ps --all; journalctl --no-pager -n 30 -u docker; iptables -S FORWARD")
		return fmt.Errorf("after a restart of Docker: %w\n%s", err, state)
	}

	if _, err := h.sh(ctx, "berth rm page --yes --wait --timeout 60s; docker rm -f web"); err != nil {
		return err
	}
	return h.checkSameContainer(ctx)
}
