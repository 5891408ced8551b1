package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"berth/cluster/raftstore"
	"berth/cluster/trust"
	"berth/internal/durablefile"
	"berth/internal/message"
	"berth/state/format0"
)

// A Raft log of format 0 can't be replayed (see package format0). One server replaces it with a Draft that has restored
// a snapshot file, and the others rejoin that server.

// upgradeInterrupted is the value of JoinState.Diverged while InstallUpgrade replaces the log.
const upgradeInterrupted = "berthd upgrade was interrupted"

// CheckUpgrade returns an error if InstallUpgrade was interrupted. Neither the old berthd nor this one starts then.
func (js JoinState) CheckUpgrade() error {
	if js.Diverged != upgradeInterrupted {
		return nil
	}
	return message.Errorf("%s", js.Diverged).Advise("Run it again with the same file: `berthd upgrade SNAPSHOT`")
}

// HasLog reports whether the data directory dir has a Raft log.
func HasLog(dir string) bool { return raftstore.Exists(filepath.Join(dir, raftSubdir)) }

// HasFormat0Parts reports whether the Raft log or a Raft snapshot in the data directory dir has a part that only
// format 0 has. It doesn't modify the directory.
func HasFormat0Parts(dir string) bool {
	raftDir := filepath.Join(dir, raftSubdir)
	return raftstore.AnyCommand(raftDir, format0.IsEntry) || raftstore.AnySnapshot(raftDir, format0.IsState)
}

// OpenUpgradeDraft is like OpenDraft, but for a server that still has its keys, and whose log is to be replaced with
// InstallUpgrade. It fails if another server is running, because the two would go on as separate clusters.
func OpenUpgradeDraft(ctx context.Context, dataDir string, log *slog.Logger) (*Draft, error) {
	keys, err := os.ReadFile(filepath.Join(dataDir, keysFile)) // #nosec G304 -- below the data directory
	if err != nil {
		return nil, fmt.Errorf("read the cluster's keys: %w", err)
	}
	return openDraft(ctx, dataDir, keys, log, checkServersStopped)
}

func checkServersStopped(ctx context.Context, dir string, _ *trust.Authority) error {
	js, err := LoadJoinState(dir)
	if err != nil {
		return err
	}
	if js.IsAlone() {
		return nil
	}

	own, err := trust.LoadIdentity(filepath.Join(dir, identityFile))
	if err != nil {
		return err
	}
	for _, p := range probeAll(ctx, own, js.knownAddresses(dir), nil) {
		if p.Err == nil {
			return message.Errorf("can't upgrade: the server at %s is running", p.Address).
				Advise("Stop berthd there. Or, if that server is already upgraded: `berthd upgrade --rejoin`")
		}
	}
	return nil
}

// InstallUpgrade is like Install, but replaces only the Raft log and cluster.json. The node keeps its keys and its GPU
// history. If it's interrupted, berthd doesn't start until the upgrade has been repeated.
func (d *Draft) InstallUpgrade() (movedTo string, err error) {
	if err := d.stop(); err != nil {
		return "", err
	}

	movedTo, err = NewOldFilesDir(d.dataDir, "upgrade")
	if err != nil {
		return "", fmt.Errorf("create a directory for the old files: %w", err)
	}
	joinState, err := LoadJoinState(d.dataDir)
	if err != nil {
		return "", err
	}
	if err := joinState.save(movedTo); err != nil {
		return "", err
	}

	// Without this mark, a single node that's between its two logs would start an empty cluster.
	joinState.Diverged = upgradeInterrupted
	if err := joinState.save(d.dataDir); err != nil {
		return "", err
	}

	if err := moveAway(d.dataDir, raftSubdir, movedTo); err != nil {
		return "", fmt.Errorf("move the old Raft log: %w", err)
	}
	for _, name := range []string{raftSubdir, joinStateFile} {
		if err := os.Rename(filepath.Join(d.dataDir, draftSubdir, name), filepath.Join(d.dataDir, name)); err != nil {
			return "", fmt.Errorf("install the new files: %w", err)
		}
		if err := durablefile.SyncDir(d.dataDir); err != nil {
			return "", fmt.Errorf("install the new files: %w", err)
		}
	}
	return movedTo, nil
}
