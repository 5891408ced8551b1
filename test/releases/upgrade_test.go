package releases

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/internal/gate"
	"berth/test/support/hosts"
	"berth/test/support/tier"
)

// TestUpgradeSingleNode upgrades a node straight from each release. The old berthd is killed, so the new one has to
// replay its log. The new berthd then restarts, and so also reads what it wrote itself.
func TestUpgradeSingleNode(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	all, err := All()
	if err != nil {
		t.Fatal(err)
	}

	for _, release := range all {
		t.Run(release.Version, func(t *testing.T) {
			l := newLab(t, buildRelease(t, release), 1)
			l.fill()
			h := l.host(0)

			h.Kill()
			l.must(os.RemoveAll(l.bins[h])) // as installing a package does
			l.install(h, bin)
			l.must(StartHost(t.Context(), h))
			l.waitForClusterVersion(gate.Version)

			l.must(h.Stop())
			l.must(StartHost(t.Context(), h))

			l.checkContainersSurvived()
			l.check()
		})
	}
}

// TestUpgradeCluster upgrades three servers from the latest release, as docs/operators/upgrade.md describes. For
// rollbacks, workers, other orders and heavy load, see test/faults.TestRollingUpgrade.
func TestUpgradeCluster(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	release, err := Latest()
	if err != nil {
		t.Fatal(err)
	}
	oldBin := buildRelease(t, release)
	l := newLab(t, oldBin, 3)
	l.fill()

	l.run(l.root(), "admin cluster snapshot save", filepath.Join(t.TempDir(), "before-upgrade.snapshot"))
	l.run(l.root(), "admin cluster set --hold-version")

	var jobs []string
	for _, h := range l.leaderLast() {
		l.must(h.Stop())
		l.install(h, bin)
		l.must(StartHost(t.Context(), h))
		l.waitForServers()
		jobs = append(jobs, l.writeThroughEachServer("after-"+h.Name)...)
	}
	l.must(os.RemoveAll(oldBin))

	l.waitForClusterVersion(release.ClusterVersion)
	l.run(l.root(), "admin cluster set --hold-version=false")
	l.waitForClusterVersion(gate.Version)
	upgraded := time.Now()

	for _, job := range jobs {
		l.want("log of a job from the middle of the upgrade", l.logs(job), SecretValue+"\n"+job)
	}
	l.checkContainersSurvived()
	l.check()
	l.checkServersAgree(upgraded)
}

// buildRelease returns a new directory with the programs of a release.
func buildRelease(t *testing.T, r Release) string {
	t.Helper()
	dir := t.TempDir()
	if err := r.Build(t.Context(), dir); err != nil {
		t.Fatal(err)
	}
	return dir
}

// server is an item of "berth admin cluster status".
type server struct {
	Name    string `json:"name"`
	Leader  bool   `json:"leader"`
	Voter   bool   `json:"voter"`
	Healthy bool   `json:"healthy"`
	Version string `json:"version"`
}

// leaderLast returns the hosts in the order that the docs recommend.
func (l *lab) leaderLast() []*hosts.Host {
	servers := query[server](l, l.root(), "admin cluster status")
	var followers, leader []*hosts.Host
	for _, h := range l.rack.Hosts {
		if slices.ContainsFunc(servers, func(s server) bool { return s.Name == h.Name && s.Leader }) {
			leader = append(leader, h)
		} else {
			followers = append(followers, h)
		}
	}
	return append(followers, leader...)
}

// waitForServers waits until every server is a healthy voter, and the upgraded ones report the new version.
func (l *lab) waitForServers() {
	l.Helper()
	l.eventually(func(context.Context) error {
		servers := query[server](l, l.root(), "admin cluster status")
		for _, h := range l.rack.Hosts {
			upgraded := l.bins[h] == bin
			ok := func(s server) bool {
				return s.Name == h.Name && s.Voter && s.Healthy && (s.Version == "dev") == upgraded
			}
			if !slices.ContainsFunc(servers, ok) {
				return fmt.Errorf("%s isn't back: %+v", h.Name, servers)
			}
		}
		return nil
	})
}

func (l *lab) waitForClusterVersion(want uint64) {
	l.Helper()
	for _, h := range l.rack.Hosts {
		l.eventually(func(context.Context) error {
			cluster := query[struct {
				Version uint64 `json:"cluster_version"`
			}](l, l.rootOn(h), "admin cluster get")[0]
			if cluster.Version != want {
				return fmt.Errorf("%s has cluster version %d, want %d", h.Name, cluster.Version, want)
			}
			return nil
		})
	}
}

// writeThroughEachServer has each server, old or new, store a secret, refuse a command and submit a job for the next
// node. It waits for the jobs and returns their names. Each job prints an old secret, and a new one that has its name.
func (l *lab) writeThroughEachServer(prefix string) (jobs []string) {
	for i, h := range l.rack.Hosts {
		owner := l.rootOn(h)
		owner.Key = l.before.ownerKey
		job := fmt.Sprint(prefix, "-", i)
		l.runWithInput(owner, job, "secret set LATEST")

		// A refused command is in the log too, and both versions must refuse it.
		if _, err := l.rootOn(h).Run(l.Context(), "", "workspace create --slug "+labWorkspace); err == nil {
			l.Errorf("%s has created a workspace whose name is taken", h.Name)
		}

		l.run(owner, "run -d "+job+" --image demo:latest --gpus 0 --secret LATEST --secret "+SecretName+labContainer+on(l.host(i+1))+" -- sh -c",
			"echo $"+SecretName+"; echo $LATEST")
		l.run(owner, "wait "+job)
		jobs = append(jobs, job)
	}
	return jobs
}

// comparisonTime is how long the servers need to compare their states. Each takes a checksum at the first write in
// every 10 seconds, and the leader collects them every second.
const comparisonTime = 15 * time.Second

// checkServersAgree keeps writing until the servers have had time to compare their states since the upgrade, and checks
// that they found no difference.
func (l *lab) checkServersAgree(upgraded time.Time) {
	for tick := time.Tick(time.Second); time.Since(upgraded) < comparisonTime; <-tick {
		l.runWithInput(l.owner(), time.Now().String(), "secret set LATEST")
	}

	l.waitForServers()

	// If all three differ, the leader can't tell who is wrong, and only logs it.
	for _, h := range l.rack.Hosts {
		if strings.Contains(h.Log(), "diverged") {
			l.Errorf("%s has logged that the states diverged", h.Name)
		}
	}
}
