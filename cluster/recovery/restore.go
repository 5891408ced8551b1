package recovery

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"log/slog"
	"os"
	"time"

	"berth/backupstore"
	"berth/cluster"
	"berth/model"
	"berth/state"
	"berth/state/snapshots"
)

// DefaultWait is the default of Options.Wait. A worker that finds the new server by itself needs about ten seconds.
const DefaultWait = time.Minute

// Options are the settings of Restore.
type Options struct {
	Dir        string // the data directory; berthd must not run
	BackupsDir string // the store in Dir
	Name       string // of this node
	Source     Source
	Key        []byte // content of secret.key
	Snapshot   string // id; empty: the newest

	TakeOver     bool          // of the bucket
	TrustBackups bool          // see model.RestoreNodeRequest
	Wait         time.Duration // for the nodes of the snapshot

	// Confirm is called before anything changes, and cancels the restore with an error. It may be nil.
	Confirm func(*model.SnapshotHeader) error
	Log     *slog.Logger
}

// Restore makes this node the only server of the cluster in a store. The node keeps its id and its volumes. Restore never
// changes the store, and changes the data directory only at its very end. It returns the folder with the replaced files.
func Restore(ctx context.Context, o Options) (movedTo string, err error) {
	draft, err := cluster.OpenDraft(ctx, o.Dir, o.Key, o.Log)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, draft.Discard()) }()

	snapshot, err := o.Source.ChooseSnapshot(ctx, draft, o.Snapshot)
	if err == nil && o.Confirm != nil {
		err = o.Confirm(&snapshot.Header)
	}
	if err == nil {
		err = o.loadSnapshot(ctx, draft, snapshot)
	}
	if err == nil {
		err = o.beginRecovery(ctx, draft, snapshot)
	}

	if err != nil {
		return "", err
	}
	return draft.Install()
}

func (o *Options) loadSnapshot(ctx context.Context, draft *cluster.Draft, snapshot backupstore.Snapshot) error {
	empty := &state.InitCluster{
		ID:        rand.Text(),
		Name:      "draft",
		Workspace: rand.Text(),
		Version:   min(snapshot.Header.Version, state.Version),
	}

	if err := propose(ctx, draft, empty); err != nil {
		return err
	}

	file, loaded := io.Pipe()
	defer file.Close()

	go func() { loaded.CloseWithError(backupstore.OpenSnapshots(o.Source, draft).Load(ctx, snapshot, loaded)) }()
	_, err := snapshots.Restore(ctx, draft, state.Caller{
		Role:      model.RoleClusterAdmin,
		Principal: "root",
		RequestID: rand.Text(),
	}, file)
	return err
}

func (o *Options) beginRecovery(ctx context.Context, draft *cluster.Draft, snapshot backupstore.Snapshot) (err error) {
	begin := &state.BeginRecovery{
		Node:     draft.NodeID,
		Recovery: model.Recovery{WaitSeconds: max(1, int64(o.Wait.Seconds())), TrustsBackups: o.TrustBackups},
	}

	target := snapshot.Target
	switch {
	case !o.Source.IsBucket() && isSameFile(o.Source.Place, o.BackupsDir):
		begin.MovedStore = &snapshot.Target
		target = draft.NodeID
	case o.Source.HasOwner():
		target = ""
		begin.Bucket, err = o.describeBucket(ctx, draft)
	}

	if err == nil {
		err = propose(ctx, draft, begin)
	}
	if err == nil { // before any instance chooses a backup
		err = readStore(ctx, draft, o.Source, target)
	}
	if err != nil {
		return err
	}
	return propose(ctx, draft, &state.ReplaceNamesake{Node: draft.NodeID, Name: o.Name})
}

// describeBucket returns the bucket of the restored cluster. Its address or path and its login may have changed since the snapshot.
func (o *Options) describeBucket(ctx context.Context, draft *cluster.Draft) (*model.Bucket, error) {
	bucket := &model.Bucket{URL: o.Source.Place, IsReadOnly: !o.TakeOver}
	if o.Source.IsBucket() {
		secret, err := draft.Seal(model.NewSecret(o.Source.secretKey))
		if err != nil {
			return nil, err
		}
		bucket.AccessKey = o.Source.accessKey
		bucket.SecretKey = secret
	}
	if !o.TakeOver {
		return bucket, nil
	}

	stored, err := backupstore.ReadClaim(ctx, o.Source)
	bucket.Claim = model.BucketClaim{ID: rand.Text(), Cluster: draft.View().Cluster().ID, Replaces: stored.ID}
	return bucket, err
}

func isSameFile(a, b string) bool {
	first, firstErr := os.Stat(a)
	second, secondErr := os.Stat(b)
	return firstErr == nil && secondErr == nil && os.SameFile(first, second)
}
