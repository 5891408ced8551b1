package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"berth/api/client"
	"berth/model"
)

// cluster has three hosts, which are all servers of one berth admin cluster.
type cluster struct {
	hosts []*server
	load  *load
	next  string // package to which the hosts are upgraded; they begin with the latest release
}

type server struct {
	*hostTest
	name    string
	address string
	api     *client.Client // client on this machine; stays usable after a reboot of the host
}

// recoveryTimeout is the timeout for the recovery of the cluster. In software emulation, a boot, an
// election and the return of a voter take minutes.
const recoveryTimeout = 5 * time.Minute

// testCluster boots three hosts and runs the steps of the cluster. The hosts exchange Ethernet
// frames in multicast packets on this machine's loopback interface, so the other hosts stay
// connected when one host has no power.
func testCluster(ctx context.Context, base, dir, deb string) error {
	cable, err := freePort()
	if err != nil {
		return err
	}
	released, err := releasedPackage(ctx)
	if err != nil {
		return err
	}
	c := &cluster{next: deb}
	defer func() {
		if c.load != nil {
			c.load.stopAndWait()
		}
		for _, h := range c.hosts {
			h.powerOff()
		}
	}()
	for i := 1; i <= 3; i++ {
		h := &server{name: fmt.Sprintf("vm-%d", i), address: fmt.Sprintf("10.77.0.%d", i)}
		own := filepath.Join(dir, h.name)
		if err := os.Mkdir(own, 0o700); err != nil {
			return err
		}
		m, err := newMachine(ctx, base, own)
		if err != nil {
			return err
		}
		port, err := freePort()
		if err != nil {
			return err
		}
		if err := h.prepareDisk(ctx, own, released, i == 1 /* hasContainers */); err != nil {
			return err
		}
		if i == 1 {
			if err := preloadJupyter(ctx, own); err != nil {
				return err
			}
		} else {
			m.sizeArgs = []string{"-m", "1536", "-smp", "1"}
		}
		m.forwards = fmt.Sprintf(",hostfwd=tcp:127.0.0.1:%d-:7000", port)
		m.networkArgs = []string{"-netdev", fmt.Sprintf("socket,id=cable,mcast=230.0.0.77:%d,localaddr=127.0.0.1", cable),
			"-device", "virtio-net-pci,netdev=cable,mac=" + h.mac()}
		h.hostTest = &hostTest{machine: m, deb: released}
		if h.api, err = client.New(client.Options{Addr: fmt.Sprintf("http://127.0.0.1:%d", port)}); err != nil {
			return err
		}
		c.hosts = append(c.hosts, h)
	}
	return runSteps(ctx, c, clusterSteps)
}

// prepareDisk prepares a host's disk before the first boot. The host gets the berth package, a
// name, an address in the cluster's network, and a port that leads to berthd's socket. Because
// emulation is slow, prepareDisk disables the services that a server doesn't need, also containerd
// unless the host has containers, and sets long Raft timeouts. The installation on a running host is tested by the steps
// for one host.
func (h *server) prepareDisk(ctx context.Context, dir, deb string, hasContainers bool) error {
	const script = `mkdir root
mount -o loop disk.img root
cp %[4]s root/root/berth.deb
chroot root dpkg -i /root/berth.deb
cd root
echo %[1]s > etc/hostname
cat > etc/systemd/network/05-cluster.network <<E
[Match]
MACAddress=%[2]s
[Network]
Address=%[3]s/24
Gateway=10.77.0.254
E
cat > etc/systemd/system/api.socket <<E
[Socket]
ListenStream=7000
[Install]
WantedBy=sockets.target
E
cat > etc/systemd/system/api.service <<E
[Service]
ExecStart=/lib/systemd/systemd-socket-proxyd /run/berth/berth.sock
E
chroot . systemctl enable api.socket
# With its default weight, a berthd under load starves the commands of the steps.
mkdir etc/systemd/system/system.slice.d
printf '[Slice]\nCPUWeight=1000\n' > etc/systemd/system/system.slice.d/weight.conf
sed -i 's/^raft_multiplier = 1 /raft_multiplier = 10 /' etc/berth/berthd.toml
grep -q '^raft_multiplier = 10' etc/berth/berthd.toml
mkdir -p -m 711 var/lib/berth
if %[5]t; then
mkdir -p etc/systemd/system/berthd.service.d
printf '[Service]\nEnvironment=BERTH_SIMULATE_GPUS=A100-SXM4-80GB:2 BERTH_SIMULATE_STEADY=true BERTH_NODE_CPU_MILLI=4000 BERTH_RESERVE_STORAGE_MIB=256 BERTH_RESERVE_MEMORY_MIB=256\n' > etc/systemd/system/berthd.service.d/gpus.conf
else
echo '{"own": false, "address": "/run/none.sock", "cgroup_parent": "/berth"}' > var/lib/berth/containerd.json
fi
chroot . systemctl mask docker containerd apparmor e2scrub_reap apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer
cd ..
umount root`
	deb, err := filepath.Abs(deb)
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "unshare", "--mount", "bash", "-euc", fmt.Sprintf(script, h.name, h.mac(), h.address, quote(deb), hasContainers))
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("prepare the disk of %s: %w\n%s", h.name, err, out)
	}
	return nil
}

func (h *server) mac() string { return "52:54:00:77:00:0" + h.name[len(h.name)-1:] }

// forEachHost calls do for all hosts in parallel.
func forEachHost(hosts []*server, do func(*server) error) error {
	var all errgroup.Group
	for _, h := range hosts {
		all.Go(func() error {
			if err := do(h); err != nil {
				return fmt.Errorf("%s: %w", h.name, err)
			}
			return nil
		})
	}
	return all.Wait()
}

// isHung reports whether a running host doesn't respond.
func (c *cluster) isHung(ctx context.Context) bool {
	return ctx.Err() == nil && forEachHost(c.hosts, func(h *server) error {
		if h.client != nil {
			_, _ = h.sh(ctx, "true")
		}
		if h.hung.Load() {
			return errHung
		}
		return nil
	}) != nil
}

func (c *cluster) printDiagnostics(ctx context.Context) {
	for _, h := range c.hosts {
		fmt.Fprintf(os.Stderr, "\n%s:\n", h.name)
		h.printDiagnostics(ctx)
	}
}

// waitForServers requests the list of servers from one host after the other, until ok returns nil
// for the list.
func (c *cluster) waitForServers(ctx context.Context, timeout time.Duration, ok func([]model.Server) error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for i := 0; ; i++ {
		requestCtx, cancelRequest := context.WithTimeout(ctx, requestTimeout)
		all, err := c.hosts[i%len(c.hosts)].api.Servers(requestCtx)
		cancelRequest()
		if err == nil {
			err = ok(all)
		}
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("not within %s: %w", timeout, err)
		case <-time.After(250 * time.Millisecond):
		}
	}
}

// waitForVoters waits until all three servers are healthy voters.
func (c *cluster) waitForVoters(ctx context.Context) error {
	return c.waitForServers(ctx, recoveryTimeout, func(all []model.Server) error {
		voters := 0
		for _, s := range all {
			if s.Voter && s.Healthy {
				voters++
			}
		}
		if voters != len(c.hosts) {
			return fmt.Errorf("%d of %d servers are healthy voters", voters, len(c.hosts))
		}
		return nil
	})
}

// leader waits until the cluster has a leader.
func (c *cluster) leader(ctx context.Context) (leader *server, others []*server, err error) {
	err = c.waitForServers(ctx, time.Minute, func(all []model.Server) error {
		leader, others = nil, nil
		for _, s := range all {
			for _, h := range c.hosts {
				if h.name == s.Name && s.Leader {
					leader = h
				} else if h.name == s.Name {
					others = append(others, h)
				}
			}
		}
		if leader == nil {
			return errors.New("the cluster has no leader")
		}
		return nil
	})
	return leader, others, err
}
