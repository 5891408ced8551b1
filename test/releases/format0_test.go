package releases

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"berth/model"
	"berth/state/format0"
	"berth/test/support/hosts"
	"berth/test/support/tier"
)

// buildFormat0 returns a new directory with the programs of format 0, which call themselves version.
func buildFormat0(t *testing.T, version string) string {
	t.Helper()
	release, err := New(version)
	if err != nil {
		t.Fatal(err)
	}
	release.Commit = format0.Commit
	return buildRelease(t, release)
}

// TestFormat0SingleNode follows docs/operators/upgrade-format-0.md as an operator who has installed the new version
// first, and has lost the old berthd. That berthd has no name, so only its log tells its format.
func TestFormat0SingleNode(t *testing.T) {
	tier.Full(t, "hosts")
	tier.Invariant(t)
	t.Parallel()
	oldBin := buildFormat0(t, "dev")
	l := newLab(t, oldBin, 1)
	t.Cleanup(l.installNew)
	l.fill()
	h := l.host(0)

	h.Kill()
	l.install(h, bin)
	l.checkFormat0Refused(h)

	l.install(h, oldBin)
	l.must(StartHost(t.Context(), h))

	l.upgradeFromFormat0(l.rack.Hosts, nil)
	l.run(l.root(), "admin cluster set --take-over")

	l.checkContainersSurvived()
	l.check()
}

// TestFormat0Cluster follows docs/operators/upgrade-format-0.md with three servers and a worker.
func TestFormat0Cluster(t *testing.T) {
	tier.Full(t, "hosts")
	tier.Invariant(t)
	t.Parallel()
	oldBin := buildFormat0(t, format0.Commit)
	l := &lab{T: t, rack: newRack(t, oldBin, 4), bins: map[*hosts.Host]string{}}
	t.Cleanup(l.installNew)
	for _, h := range l.rack.Hosts {
		l.install(h, oldBin)
	}
	l.must(l.rack.FormCluster(t.Context(), 3))
	l.must(l.rack.WaitNodes(t.Context(), 4))
	servers := slices.Clone(l.rack.Hosts[:3])
	worker := l.rack.Hosts[3]

	// The lab runs its work on the first three hosts.
	l.rack.Hosts = []*hosts.Host{servers[0], servers[1], worker, servers[2]}
	l.fill()

	// The package's installer runs this check, and leaves the old berthd running if it fails.
	l.install(servers[0], bin)
	_, err := servers[0].Berthd(t.Context(), "config", "check")
	l.wantUpgradeSteps("config check", err)

	l.upgradeFromFormat0(servers, []*hosts.Host{worker})
	l.must(l.rack.WaitVoters(t.Context(), len(servers)))

	l.checkContainersSurvived()
	l.check()
}

// TestFormat0Bucket restores a node that has lost its Raft log from a bucket that format 0 has written.
func TestFormat0Bucket(t *testing.T) {
	tier.Full(t, "hosts")
	tier.Invariant(t)
	t.Parallel()
	l := newLab(t, buildFormat0(t, format0.Commit), 1)
	t.Cleanup(l.installNew)
	l.fillCluster()
	l.fillNotebook()

	h := l.host(0)
	h.Env = append(h.Env, "AWS_ACCESS_KEY_ID=access", "AWS_SECRET_ACCESS_KEY=secret")
	key := filepath.Join(l.TempDir(), "secret.key")
	_, err := h.Berthd(t.Context(), "save-key", key)
	l.must(err)

	old, err := h.Client().Cluster(t.Context())
	l.must(err)
	bucket := old.Bucket.URL

	// Wait for a snapshot with a last change, which also has everything before it.
	l.run(l.root(), "workspace create --slug last")
	const workspaces = 3
	l.must(hosts.Eventually(t.Context(), func(ctx context.Context) error {
		file := filepath.Join(l.TempDir(), "latest.snapshot")
		save := h.NetworkCommand(ctx, filepath.Join(bin, "berthd"), "backups", "snapshot", bucket, file, "--key-file", key)
		if out, err := save.CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}

		header := query[model.SnapshotHeader](l, Client{Bin: bin, Host: h}, "admin cluster snapshot inspect "+file)[0]
		if header.Contents.Workspaces != workspaces {
			return fmt.Errorf("the latest snapshot has %+v", header.Contents)
		}
		return nil
	}))

	h.Kill()
	l.must(os.RemoveAll(filepath.Join(h.Data(), "raft")))
	l.installNew()
	_, err = h.Berthd(t.Context(), "restore", bucket, "--key-file", key, "--take-over", "--yes")
	l.must(err)
	l.must(StartHost(t.Context(), h))

	l.checkAccess()
	l.checkNotebook()
}

// installNew installs the new programs on all hosts. A failed test needs that too, because the berthd of format 0 lacks
// a flag that clears a host.
func (l *lab) installNew() {
	for _, h := range l.rack.Hosts {
		l.install(h, bin)
	}
}

// upgradeFromFormat0 follows the steps in docs/operators/upgrade-format-0.md, except for the one about a bucket.
func (l *lab) upgradeFromFormat0(servers, workers []*hosts.Host) {
	ctx := l.Context()
	first := servers[0]
	for _, h := range workers {
		l.must(h.Stop())
	}

	// The new CLI is the only one that an operator has after installing the new version.
	snapshot := filepath.Join(l.TempDir(), "upgrade.snapshot")
	l.run(Client{Bin: bin, Host: first}, "admin cluster snapshot save", snapshot)

	l.must(first.Stop())
	l.install(first, bin)
	if len(servers) > 1 {
		_, err := first.Berthd(ctx, "upgrade", snapshot, "--yes")
		if err == nil || !strings.Contains(err.Error(), "is running") {
			l.Fatalf("upgrade while other servers are running: %v", err)
		}
	}
	for _, h := range servers[1:] {
		l.must(h.Stop())
	}

	l.installNew()
	for _, h := range servers {
		l.checkFormat0Refused(h)
	}

	_, err := first.Berthd(ctx, "upgrade", snapshot, "--yes")
	l.must(err)
	l.must(StartHost(ctx, first))

	for _, h := range servers[1:] {
		l.must(hosts.Eventually(ctx, func(ctx context.Context) error {
			_, err := h.Berthd(ctx, "upgrade", "--rejoin")
			return err
		}))
		l.must(StartHost(ctx, h))
	}
	for _, h := range workers {
		l.must(h.Start())
	}
	l.must(l.rack.WaitNodes(ctx, len(l.rack.Hosts)))
}

// checkFormat0Refused checks that the new berthd doesn't start on a stopped host, and leaves its files alone. For the
// other commands, see cmd/berthd.TestFormat0IsRefused.
func (l *lab) checkFormat0Refused(h *hosts.Host) {
	l.Helper()
	before := l.daemonFiles(h)

	ctx, cancel := context.WithTimeout(l.Context(), commandTimeout)
	defer cancel()
	_, err := h.Berthd(ctx, "run")
	l.wantUpgradeSteps("run", err)

	if after := l.daemonFiles(h); !maps.Equal(before, after) {
		l.Errorf("berthd has changed the files of %s:\nbefore: %x\nafter: %x", h.Name, before, after)
	}
}

func (l *lab) wantUpgradeSteps(command string, err error) {
	l.Helper()
	if err == nil || !strings.Contains(err.Error(), "berthd upgrade upgrade.snapshot") || strings.Contains(err.Error(), "newer") {
		l.Fatalf("berthd %s doesn't print the upgrade steps: %v", command, err)
	}
}

// daemonFiles returns the checksum of each file in a host's data directory, except where running containers write.
func (l *lab) daemonFiles(h *hosts.Host) map[string][sha256.Size]byte {
	sums := map[string][sha256.Size]byte{}
	data := os.DirFS(h.Data())
	l.must(fs.WalkDir(data, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if slices.Contains([]string{"containerd", "logs", "volumes"}, name) {
			return fs.SkipDir
		}
		if !entry.Type().IsRegular() {
			return nil
		}

		content, err := fs.ReadFile(data, name)
		sums[name] = sha256.Sum256(content)
		return err
	}))
	return sums
}
