package cluster

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync"

	"berth/cluster/gpuhistory"
	"berth/cluster/keyring"
	"berth/cluster/raftstore"
	"berth/cluster/trust"
	"berth/internal/durablefile"
	"berth/internal/message"
	"berth/state"
)

// draftSubdir is the subdirectory of the data directory that holds a Draft.
const draftSubdir = "restoring"

// Draft is a temporary single-server cluster to restore a snapshot into. The caller opens it with OpenDraft, restores
// the snapshot, and then calls Install to make it the node's real cluster.
//
// A Draft lives in its own directory. It accepts no connections and runs no workloads, so a half-restored state has no
// effect.
type Draft struct {
	*Cluster
	NodeID string

	dataDir string
	stop    func() error // stops the Cluster and waits for it; safe to call more than once
}

// OpenDraft starts a Draft in the data directory dataDir, where berthd must not be running. keys is the contents of
// secret.key. The caller must call Discard when done.
func OpenDraft(ctx context.Context, dataDir string, keys []byte, log *slog.Logger) (*Draft, error) {
	return openDraft(ctx, dataDir, keys, log, checkServersLost)
}

// openDraft implements OpenDraft. checkServers returns an error if the draft must not replace the node's cluster.
func openDraft(
	ctx context.Context, dataDir string, keys []byte, log *slog.Logger,
	checkServers func(ctx context.Context, dataDir string, authority *trust.Authority) error,
) (_ *Draft, err error) {
	d := &Draft{dataDir: dataDir, stop: func() error { return nil }}
	dir := filepath.Join(dataDir, draftSubdir)
	defer func() {
		if err != nil {
			err = errors.Join(err, d.Discard())
		}
	}()

	d.NodeID, err = LoadNodeID(dataDir)
	if err != nil {
		return nil, err
	}

	// Start from scratch. Anything in the directory is left over from an interrupted restore.
	if err := os.RemoveAll(dir); err != nil {
		return nil, err
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	if err := durablefile.Write(filepath.Join(dir, keysFile), keys); err != nil {
		return nil, err
	}

	ring, err := keyring.Open(filepath.Join(dir, keysFile))
	if err != nil {
		return nil, errors.New("key file is corrupt or isn't a berth secret.key")
	}
	if err := checkServers(ctx, dataDir, ring.Authority()); err != nil {
		return nil, err
	}

	d.Cluster, err = Open(Config{Dir: dir, NodeID: d.NodeID, Store: state.New(), Log: log, isDraft: true})
	if err != nil {
		return nil, err
	}

	// Run the cluster in the background, and wait until it's ready.
	runCtx, cancel := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() { ended <- d.Run(runCtx) }()
	d.stop = sync.OnceValue(func() error {
		cancel()
		return <-ended
	})

	select {
	case <-d.Ready():
		return d, nil
	case <-d.closed:
		return nil, errors.Join(errors.New("new cluster failed to start"), ctx.Err())
	}
}

// checkServersLost returns an error if newer data than the snapshot may still exist: this node has its Raft log, or one
// of its cluster's servers is running. It also returns an error if this node's cluster has a different key.
func checkServersLost(ctx context.Context, dir string, authority *trust.Authority) error {
	js, err := LoadJoinState(dir)
	if err != nil {
		return err
	}
	if js.IsAlone() {
		return nil
	}
	if js.Role == trust.Server && raftstore.Exists(filepath.Join(dir, raftSubdir)) {
		return message.Errorf("this server still has cluster state that's newer than any snapshot").
			Advise("To use it: `berthd recover`")
	}

	own, err := trust.LoadIdentity(filepath.Join(dir, identityFile))
	if err != nil {
		return err
	}
	if trust.AuthorityHash(own.Authority()) != authority.Hash() {
		return errors.New("can't restore: this node belongs to a cluster with a different key")
	}

	for _, p := range probeAll(ctx, own, js.knownAddresses(dir), nil) {
		if p.Err == nil {
			return message.Errorf("can't restore: the server at %s is still running", p.Address).
				Advise("To test a restore, use a machine outside the cluster")
		}
	}
	return nil
}

// Install stops the draft and makes it the node's cluster. The files it replaces aren't deleted, but moved to the
// directory movedTo.
func (d *Draft) Install() (movedTo string, err error) {
	if err := d.stop(); err != nil {
		return "", err
	}

	movedTo, err = NewOldFilesDir(d.dataDir, "restore")
	if err != nil {
		return "", err
	}
	for _, name := range []string{raftSubdir, joinStateFile, keysFile, connectFile, gpuhistory.FileName} {
		if err := moveAway(d.dataDir, name, movedTo); err != nil {
			return "", err
		}
	}

	// Move the Raft log last. If Install is interrupted before that, the node has no log yet, so the restore can be run
	// again.
	for _, name := range []string{keysFile, joinStateFile, raftSubdir} {
		from := filepath.Join(d.dataDir, draftSubdir, name)
		if err := os.Rename(from, filepath.Join(d.dataDir, name)); err != nil {
			return "", err
		}
	}
	return movedTo, durablefile.SyncDir(d.dataDir)
}

// Discard stops the draft, and deletes any of its files that Install hasn't moved into place.
func (d *Draft) Discard() error {
	dir := filepath.Join(d.dataDir, draftSubdir)
	return errors.Join(d.stop(), os.RemoveAll(dir))
}
