package attacks

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"berth/api/client"
	"berth/model"
	"berth/runtime"
	"berth/runtime/network"
	"berth/test/support/daemon"
	"berth/test/support/hosts"
	"berth/test/support/tier"
)

// gangLab is a cluster of two hosts with two GPUs each. The gang "train" has three ranks with one GPU each, so two
// ranks share a host. The workspace "rivals" has the gang "rival" and the job "single".
type gangLab struct {
	*testing.T
	rack *hosts.Rack
	jobs map[string]labJob // by name
}

// labJob is a running job. Each job answers at port 80 with its name.
type labJob struct {
	workspace string
	run       string
	host      *hosts.Host
}

func newGangLab(t *testing.T) *gangLab {
	t.Helper()
	ctx := t.Context()
	rack, err := hosts.New(ctx, hosts.Config{Bin: daemon.Binary(""), Options: []string{"--node-cpu-milli=64000", "--node-memory-mib=262144"}}, 2)
	if rack == nil {
		t.Fatal(err)
	}
	l := &gangLab{T: t, rack: rack, jobs: map[string]labJob{}}
	t.Cleanup(func() {
		for _, h := range rack.Hosts {
			if t.Failed() {
				t.Logf("log of %s:\n%s", h.Name, h.Log())
			}
		}
		if err := rack.Clear(context.Background()); err != nil {
			t.Error(err)
		}
	})
	l.must(err)
	l.must(rack.FormCluster(ctx, 1))
	l.must(rack.WaitNodes(ctx, 2))
	for _, h := range rack.Hosts {
		_, err := l.client().ImportImage(ctx, bytes.NewReader(daemon.Archive()), client.ImportOptions{Node: h.Name}, nil)
		l.must(err)
	}
	_, err = l.client().PutTemplate(ctx, model.Template{Name: "server", Kind: model.KindJob, Resources: model.Resources{StorageMiB: 64}, Spec: model.Spec{
		Image: daemon.ImageName, StopGrace: new(int64(1)), Command: daemon.Shell("nc -ll -p 80 -e hostname"),
	}})
	l.must(err)
	l.berth("run", "-d", "train", "--template", "server", "--gang", "3", "--gpus", "1", "--restart", "on-unreachable:1h")
	l.findJobs("default", "train-0", "train-1", "train-2")
	l.berth("workspace", "create", "rivals")
	l.berth("run", "-d", "rival", "--workspace", "rivals", "--template", "server", "--gang", "2", "--gpus", "0", "--restart", "on-unreachable:1h")
	l.berth("run", "-d", "single", "--workspace", "rivals", "--template", "server", "--gpus", "0")
	l.findJobs("rivals", "rival-0", "rival-1", "single")
	return l
}

func (l *gangLab) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

func (l *gangLab) client() *client.Client { return l.rack.Hosts[0].Client() }

func (l *gangLab) berth(args ...string) string {
	l.Helper()
	out, err := l.rack.Hosts[0].Berth(l.Context(), args...)
	l.must(err)
	return out
}

// findJobs waits until the servers of jobs answer.
func (l *gangLab) findJobs(workspace string, names ...string) {
	l.Helper()
	for _, name := range names {
		job := labJob{workspace: workspace}
		l.jobs[name] = job
		l.wantOutput(name, "nc 127.0.0.1 80 </dev/null", name)
		job.run = l.execute(name, "echo $BERTH_RUN")
		for _, h := range l.rack.Hosts {
			if len(h.Containers()[job.run]) > 0 {
				job.host = h
			}
		}
		l.jobs[name] = job
	}
}

// execute returns the output of a line for the shell in a job. execute repeats the line until it succeeds.
func (l *gangLab) execute(name, line string) (out string) {
	l.Helper()
	l.must(hosts.Eventually(l.Context(), func(context.Context) (err error) {
		out, err = l.rack.Hosts[0].Berth(l.Context(), "exec", "--workspace", l.jobs[name].workspace, name, "--", "sh", "-c", line)
		return err
	}))
	return out
}

func (l *gangLab) wantOutput(name, line, want string) {
	l.Helper()
	if got := strings.Join(strings.Fields(l.execute(name, line)), " "); got != want {
		l.Errorf("%s: %s prints %q, want %q", name, line, got, want)
	}
}

// netNS returns the path of the network namespace of a job.
func (j labJob) netNS() string {
	return fmt.Sprintf("/proc/%d/ns/net", j.host.Containers()[j.run][0])
}

// readVNI returns the VXLAN network identifier of a rank. An attacker would try all small numbers.
func (l *gangLab) readVNI(rank labJob) (vni uint32) {
	out, err := exec.CommandContext(l.Context(), "nsenter", "--net="+rank.netNS(), "ip", "-d", "link", "show", "eth0").Output()
	l.must(err)
	_, rest, _ := strings.Cut(string(out), "vxlan id")
	_, err = fmt.Sscan(rest, &vni)
	l.must(err)
	return vni
}

// TestGangNetwork checks that the ranks of a gang can connect to their peers, and that outsiders reach no rank.
func TestGangNetwork(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	l := newGangLab(t)
	l.checkRanks()
	l.checkConnections()
	l.checkForgedPackets()

	for _, h := range l.rack.Hosts {
		h.Kill()
		l.must(h.Start())
	}
	l.must(l.rack.WaitNodes(t.Context(), 2))
	l.checkRanks()
	for name, job := range l.jobs {
		l.wantOutput(name, "echo $BERTH_RUN", job.run)
	}
}

// checkRanks checks that each rank has one address, and reaches all ranks by their names.
func (l *gangLab) checkRanks() {
	for rank := range 3 {
		address := runtime.RankAddress(rank).String()
		l.wantOutput(fmt.Sprint("train-", rank), `set -e; for name in train-0 train-1 train-2; do nc $name 80 </dev/null; done
			hostname -i; ip -o addr | awk '$2 != "lo" {print $2, $4}'; ip route get 8.8.8.8 | grep -o 'src [^ ]*'`,
			fmt.Sprintf("train-0 train-1 train-2 %[1]s eth0 %[1]s/25 src %[1]s", address))
	}
}

// checkConnections checks who answers at the addresses of the gang, and at the addresses of a rank's host.
func (l *gangLab) checkConnections() {
	const everyRank = "for i in 1 2 3; do nc -w 1 198.18.0.$i 80 </dev/null; done; true"
	l.wantOutput("rival-0", "nc 198.18.0.2 80 </dev/null && { nc -w 1 198.18.0.3 80 </dev/null; true; }", "rival-1")
	l.wantOutput("single", everyRank, "")

	host := l.jobs["train-0"].host
	connections := serve(l.T, strings.TrimPrefix(host.NetNS(), "/run/netns/"), "0.0.0.0:80")
	l.wantOutput("train-0", fmt.Sprintf("for address in %s 10.89.0.1 198.18.0.126; do nc -w 1 $address 80 </dev/null; done; true", host.Address()), "")
	if connections.Load() > 0 {
		l.Error("a member reaches a port of its host")
	}

	ip(l.T, "-n", strings.TrimPrefix(l.rack.SwitchNetNS(), "/run/netns/"), "route", "add", runtime.GangSubnet().String(), "via", host.Address())
	inside(l.T, l.rack.SwitchNetNS(), func() error {
		if conn, err := net.DialTimeout("tcp4", "198.18.0.1:80", time.Second); err == nil {
			return errors.Join(errors.New("the LAN reaches a member"), conn.Close())
		}
		return nil
	})
}

// checkForgedPackets sends VXLAN packets to a rank of "train" that isn't on the host of the job "single".
func (l *gangLab) checkForgedPackets() {
	single := l.jobs["single"]
	ranks := []string{"train-0", "train-1", "train-2"}
	rank := slices.IndexFunc(ranks, func(name string) bool { return l.jobs[name].host != single.host })
	// With rp_filter, the victim takes VXLAN packets only from the addresses of ranks on other hosts.
	sender := slices.IndexFunc(ranks, func(name string) bool { return l.jobs[name].host == single.host })
	victim := l.jobs[fmt.Sprint("train-", rank)]
	vni := l.readVNI(victim)
	var listener net.PacketConn
	inside(l.T, victim.netNS(), func() (err error) { listener, err = net.ListenPacket("udp4", "0.0.0.0:9"); return err })
	defer listener.Close()
	next := func(wait time.Duration) string {
		text := make([]byte, 100)
		l.must(listener.SetReadDeadline(time.Now().Add(wait)))
		length, _, _ := listener.ReadFrom(text) // empty after the deadline
		return string(text[:length])
	}
	forge := func(who, namespace string, uid int) {
		inside(l.T, namespace, func() error {
			_ = unix.Setfsuid(uid) // the owner of new sockets of this thread
			conn, err := net.ListenPacket("udp4", "")
			if err != nil {
				return err
			}
			for range 5 { // a refusal is no error
				_, _ = conn.WriteTo(hosts.ForgeVXLAN(vni, sender, rank, who),
					&net.UDPAddr{IP: net.ParseIP(victim.host.Address()), Port: network.DefaultGangPort})
			}
			return conn.Close()
		})
	}
	for name, job := range l.jobs {
		forge(name, job.netNS(), 0)
	}
	for _, h := range l.rack.Hosts {
		forge("a user of "+h.Name, h.NetNS(), 4242)
	}
	forge("the LAN", l.rack.SwitchNetNS(), 0)
	forge("root", single.host.NetNS(), 0) // root of a host of the gang is trusted
	for range 5 {
		if got := next(5 * time.Minute); got != "root" {
			l.Fatalf("the member has got a forged packet of %q", got)
		}
	}

	// Without the rules of its host, the same packets of the job get in. berthd may restore the rules at any time.
	l.must(hosts.Eventually(l.Context(), func(ctx context.Context) error {
		const flush = "flush chain inet berth-berth0 arriving; flush chain inet berth-berth0 through"
		l.must(single.host.NetworkCommand(context.WithoutCancel(ctx), "nft", flush).Run())
		forge("single", single.netNS(), 0)
		if got := next(time.Second); got != "single" {
			return fmt.Errorf("without the rules, the member gets %q", got)
		}
		return nil
	}))
}
