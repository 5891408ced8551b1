package faults

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"berth/test/releases"
	"berth/test/support/hosts"
	"berth/test/support/nextversion"
)

// upgradeTest is a cluster whose hosts change between the latest release and a newer version. The newer one comes from
// package nextversion, so it always has features that the release lacks. test/releases upgrades to the real source.
type upgradeTest struct {
	*faultTest
	old, next build
}

// build is a folder with the programs of one version.
type build struct {
	bin, version   string
	clusterVersion uint64
}

// A cluster with the latest release is upgraded and rolled back host by host while clients work, as docs/operators/upgrade.md
// describes. No acknowledged write is lost, no container stops, each version leads servers of the other, and the new
// cluster version begins only when all nodes support it and nobody holds it back. After that, a snapshot is the way back.
func TestRollingUpgrade(t *testing.T) {
	tr := newUpgradeTest(t)
	tr.gpuRuns = 1 // each takes some seconds
	tr.prepare()
	stay := tr.startContainer()
	stop := sync.OnceFunc(tr.runUsers())
	defer stop()
	tr.upgradeWorkerFirst()
	snapshot := filepath.Join(t.TempDir(), "before-upgrade.snapshot")
	tr.berth(tr.leader(), "admin", "cluster", "snapshot", "save", snapshot)
	tr.upgradeLeaderFirst()
	stop()
	tr.traffic.Check()
	for _, h := range []*hosts.Host{tr.servers()[0], tr.worker} {
		tr.checkRollbackRefused(h)
	}
	tr.rollBackTo(snapshot)
	tr.berth(tr.servers()[1], "exec", "stays", "--", "true")
	if now := tr.worker.Containers()[stay.run]; !slices.Contains(now, stay.pid) {
		t.Errorf("process %d of run %s is gone, there are %v", stay.pid, stay.run, now)
	}
}

func newUpgradeTest(t *testing.T) *upgradeTest {
	release, err := releases.Latest()
	if err != nil {
		t.Fatal(err)
	}
	tr := &upgradeTest{
		old:  build{t.TempDir(), release.Version, release.ClusterVersion},
		next: build{t.TempDir(), "dev", nextversion.ClusterVersion},
	}
	if err := release.Build(t.Context(), tr.old.bin); err != nil {
		t.Fatal(err)
	}
	if err := nextversion.Build(tr.next.bin); err != nil {
		t.Fatal(err)
	}
	tr.faultTest = newFaultTest(t)
	for _, h := range tr.rack.Hosts {
		h.Install(tr.old.bin)
	}
	return tr
}

// upgradeWorkerFirst upgrades the worker and the followers, lets the new version lead, and rolls everything back.
func (tr *upgradeTest) upgradeWorkerFirst() {
	leader := tr.leader()
	followers := slices.DeleteFunc(tr.servers(), func(h *hosts.Host) bool { return h == leader })
	tr.install(tr.next, tr.worker, followers[0])
	tr.checkFeaturesOff(followers[0], followers[1].Name)
	tr.install(tr.next, followers[1])
	tr.install(tr.old, leader) // a new server leads meanwhile
	tr.checkFeaturesOff(followers[0], leader.Name)
	tr.install(tr.old, followers[0], followers[1], tr.worker)
}

// upgradeLeaderFirst upgrades the leader, the other servers and the worker, with a rollback during the hold.
func (tr *upgradeTest) upgradeLeaderFirst() {
	leader := tr.leader()
	tr.install(tr.next, leader)
	tr.install(tr.next, slices.DeleteFunc(tr.servers(), func(h *hosts.Host) bool { return h == leader })...)
	tr.checkFeaturesOff(leader, tr.worker.Name)
	tr.berth(leader, "admin", "cluster", "set", "--hold-version")
	tr.install(tr.next, tr.worker)
	tr.checkFeaturesOff(leader, "--hold-version=false")
	tr.install(tr.old, leader)
	tr.install(tr.next, leader)
	tr.berth(leader, "admin", "cluster", "set", "--hold-version=false")
	tr.waitForClusterVersion(tr.next)
	for _, feature := range madeUpFeatures {
		tr.berth(leader, feature...)
	}
	tr.must(nil, hosts.Eventually(tr.Context(), func(context.Context) error {
		if !tr.hasMadeUpFact(leader) {
			return errors.New("the worker hasn't reported the fact of the new version")
		}
		return nil
	}))
}

// install restarts one host after the other with a build, and waits after each host for what the page names.
func (tr *upgradeTest) install(b build, some ...*hosts.Host) {
	tr.Helper()
	for _, h := range some {
		tr.must(nil, h.Stop())
		h.Install(b.bin)
		tr.must(nil, h.Start())
		asked := h // its answer proves that the restarted server has a leader
		if h == tr.worker {
			asked = tr.servers()[0]
		}
		ctx, cancel := context.WithCancel(tr.Context())
		err := hosts.Eventually(ctx, func(ctx context.Context) error {
			if !h.IsRunning() {
				cancel()
				return fmt.Errorf("berthd %s on %s has ended", b.version, h.Name)
			}
			n, err := asked.Client().Nodes.Get(ctx, h.Name)
			if err == nil && (n.Facts.Version != b.version || !n.Reachable) {
				err = fmt.Errorf("%s has version %s, want %s; reachable: %t", h.Name, n.Facts.Version, b.version, n.Reachable)
			}
			return err
		})
		cancel()
		tr.must(nil, err)
		tr.must(nil, tr.rack.WaitVoters(tr.Context(), servers))
	}
}

// berth repeats a command until it succeeds, because the leader may change.
func (tr *upgradeTest) berth(h *hosts.Host, args ...string) (out string) {
	tr.Helper()
	tr.must(nil, hosts.Eventually(tr.Context(), func(ctx context.Context) (err error) { out, err = h.Berth(ctx, args...); return err }))
	return out
}

// hasMadeUpFact asks an upgraded server whether the worker has the fact that the made-up version adds.
func (tr *upgradeTest) hasMadeUpFact(h *hosts.Host) bool {
	return strings.Contains(tr.berth(h, "admin", "node", "get", tr.worker.Name, "-o", "json"), `"color": "green"`)
}

// madeUpFeatures are the setting and the command that the made-up version adds.
var madeUpFeatures = [][]string{{"admin", "cluster", "set", "--motto", "onward"}, {"admin", "cluster", "greet", "hello"}}

// checkFeaturesOff checks that the cluster has the old version, and that an upgraded server refuses new features with
// a message that names an obstacle.
func (tr *upgradeTest) checkFeaturesOff(h *hosts.Host, obstacle string) {
	tr.Helper()
	tr.waitForClusterVersion(tr.old)
	if tr.hasMadeUpFact(h) {
		tr.Errorf("%s has a fact of the new version before the end of the upgrade", h.Name)
	}
	for _, feature := range madeUpFeatures {
		tr.must(nil, hosts.Eventually(tr.Context(), func(ctx context.Context) error {
			_, err := h.Berth(ctx, feature...)
			if err == nil {
				tr.Fatalf("berth %q works on %s before the end of the upgrade", feature, h.Name)
			}
			if text := err.Error(); !strings.Contains(text, "requires cluster version") || !strings.Contains(strings.TrimPrefix(text, h.Name), obstacle) {
				return fmt.Errorf("want a refusal that names %q: %w", obstacle, err)
			}
			return nil
		}))
	}
}

func (tr *upgradeTest) waitForClusterVersion(of build) {
	tr.Helper()
	for _, h := range tr.servers() {
		tr.must(nil, hosts.Eventually(tr.Context(), func(ctx context.Context) error {
			c, err := h.Client().Cluster(ctx)
			if err == nil && c.Version != of.clusterVersion {
				err = fmt.Errorf("%s has cluster version %d, want %d", h.Name, c.Version, of.clusterVersion)
			}
			return err
		}))
	}
}

// checkRollbackRefused checks that the old berthd ends and says why, and that the new berthd starts afterwards.
func (tr *upgradeTest) checkRollbackRefused(h *hosts.Host) {
	tr.Helper()
	tr.must(nil, h.Stop())
	before := len(h.Log())
	h.Install(tr.old.bin)
	tr.must(nil, h.Start())
	tr.must(nil, hosts.Eventually(tr.Context(), func(context.Context) error {
		if h.IsRunning() {
			return fmt.Errorf("berthd on %s goes on", h.Name)
		}
		return nil
	}))
	if log := h.Log()[before:]; !strings.Contains(log, fmt.Sprintf("supports up to cluster version %d", tr.old.clusterVersion)) {
		tr.Errorf("berthd on %s doesn't say why it has ended:\n%s", h.Name, lastLines(log, 10))
	}
	tr.install(tr.next, h)
}

// rollBackTo returns to the old release with a snapshot, after the cluster version has risen.
func (tr *upgradeTest) rollBackTo(snapshot string) {
	tr.Helper()
	for _, h := range tr.rack.Hosts {
		tr.must(nil, h.Stop())
		h.Install(tr.old.bin)
		tr.must(nil, os.Remove(filepath.Join(h.Data(), "version.json")))
	}
	first := tr.servers()[0]
	for _, name := range []string{"raft", "cluster.json"} {
		tr.must(nil, os.RemoveAll(filepath.Join(first.Data(), name)))
	}
	tr.must(nil, first.Start())
	tr.must(nil, first.WaitReady(tr.Context()))
	tr.must(first.Berth(tr.Context(), "admin", "cluster", "snapshot", "restore", snapshot, "--yes"))
	for _, h := range tr.servers()[1:] {
		tr.must(nil, hosts.Eventually(tr.Context(), func(ctx context.Context) error {
			_, err := h.Berthd(ctx, "rejoin", first.Address()+":7181")
			return err
		}))
		tr.must(nil, h.Start())
	}
	tr.must(nil, tr.worker.Start())
	tr.must(nil, tr.rack.WaitVoters(tr.Context(), servers))
	tr.waitForClusterVersion(tr.old)
	tr.awaitReady(tr.worker)
}

// placement is a container that must never stop.
type placement struct {
	run string
	pid int
}

// startContainer starts a container on the worker.
func (tr *faultTest) startContainer() placement {
	tr.Helper()
	ctx := tr.Context()
	if _, err := tr.rack.Hosts[0].Berth(ctx, "up", "stays", "--template", "demo", "--cpus", "0.1", "--memory", "64MiB",
		"--storage", "16MiB"); err != nil {
		tr.Fatal(err)
	}
	running := tr.worker.Containers()
	if len(running) != 1 {
		tr.Fatalf("containers on the worker: %v", running)
	}
	for run, pids := range maps.All(running) {
		return placement{run, pids[0]}
	}
	return placement{}
}
