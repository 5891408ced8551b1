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

// DefaultWait is the default for Options.Wait. A worker that finds the new server on its own takes about ten seconds.
const DefaultWait = time.Minute

// Options configures Restore.
type Options struct {
	Dir        string // the data directory, which berthd must not be using
	BackupsDir string // this node's backup store, inside Dir
	Name       string // this node's name
	Source     Source
	Key        []byte // the contents of secret.key
	// Snapshot is the ID of the snapshot to restore. If it's empty, the newest one is used.
	Snapshot string

	// TakeOver makes the restored cluster the bucket's owner. Otherwise, it only reads from the bucket.
	TakeOver bool
	// TrustBackups allows servers to restore from backups of workers' volumes. See model.RestoreNodeRequest.
	TrustBackups bool
	// Wait is how long to wait for the snapshot's nodes to connect before marking them as lost.
	Wait time.Duration

	// Confirm, if not nil, is called before anything changes. It can cancel the restore by returning an error.
	Confirm func(*model.SnapshotHeader) error
	Log     *slog.Logger
}

// Restore rebuilds a cluster from a backup store, with this node as its only server. The node keeps its ID and volumes.
// Restore builds the new state in a draft, a temporary cluster with its own directory. It never modifies the store, and
// modifies the data directory only as its last step. It returns the directory that the replaced files were moved to.
func Restore(ctx context.Context, o Options) (movedTo string, err error) {
	draft, err := cluster.OpenDraft(ctx, o.Dir, o.Key, o.Log)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, draft.Discard()) }()

	snapshot, err := o.Source.ChooseSnapshot(ctx, draft, o.Snapshot)
	if err != nil {
		return "", err
	}
	if o.Confirm != nil {
		if err := o.Confirm(&snapshot.Header); err != nil {
			return "", err
		}
	}

	if err := o.loadSnapshot(ctx, draft, snapshot); err != nil {
		return "", err
	}
	if err := o.startRecovery(ctx, draft, snapshot); err != nil {
		return "", err
	}
	return draft.Install()
}

// loadSnapshot restores a snapshot from the source into the draft.
func (o *Options) loadSnapshot(ctx context.Context, draft *cluster.Draft, snapshot backupstore.Snapshot) error {
	r, w := io.Pipe()
	defer r.Close()
	go func() {
		err := backupstore.OpenSnapshots(o.Source, draft).Load(ctx, snapshot, w)
		w.CloseWithError(err)
	}()
	return restoreInto(ctx, draft, &snapshot.Header, r)
}

// restoreInto initializes the draft as an empty cluster, and then restores a snapshot file with the given header.
func restoreInto(ctx context.Context, draft *cluster.Draft, header *model.SnapshotHeader, file io.Reader) error {
	empty := &state.InitCluster{
		ID:        rand.Text(),
		Name:      "draft",
		Workspace: rand.Text(),
		Version:   min(header.Version, state.Version),
	}
	if err := propose(ctx, draft, empty); err != nil {
		return err
	}

	caller := state.Caller{Role: model.RoleClusterAdmin, Principal: "root", RequestID: rand.Text()}
	_, err := snapshots.Restore(ctx, draft, caller, file)
	return err
}

// startRecovery makes this node the draft's only server, and updates the draft's list of backups to match the store.
func (o *Options) startRecovery(ctx context.Context, draft *cluster.Draft, snapshot backupstore.Snapshot) error {
	cmd := &state.BeginRecovery{
		Node:     draft.NodeID,
		Recovery: model.Recovery{WaitSeconds: max(1, int64(o.Wait.Seconds())), TrustsBackups: o.TrustBackups},
	}

	// The state identifies each backup store by a target: a node ID, or bucketTarget. The source keeps the target that
	// the snapshot recorded for it, except in two cases.
	target := snapshot.Target
	isOwnStore := !o.Source.IsBucket() && isSameFile(o.Source.Place, o.BackupsDir)
	if isOwnStore {
		// The store is now on this node, whichever node had it before.
		cmd.MovedStore = &snapshot.Target
		target = draft.NodeID
	} else if o.Source.HasOwner() {
		// The source is a bucket, or a backup directory that takes the place of one.
		bucket, err := o.describeBucket(ctx, draft)
		if err != nil {
			return err
		}
		cmd.Bucket = bucket
		target = bucketTarget
	}
	if err := propose(ctx, draft, cmd); err != nil {
		return err
	}

	// Scan the store before any instance chooses a backup to start from.
	if err := readStore(ctx, draft, o.Source, target); err != nil {
		return err
	}

	// If an old node has this node's name, remove it, since this node has taken its place.
	return propose(ctx, draft, &state.ReplaceNamesake{Node: draft.NodeID, Name: o.Name})
}

// describeBucket returns the restored cluster's bucket settings. They come from the source, because the bucket's
// location and credentials may have changed since the snapshot.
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

	// Take over the bucket with a new claim that replaces the current owner's.
	stored, err := backupstore.ReadClaim(ctx, o.Source)
	if err != nil {
		return nil, err
	}
	bucket.Claim = model.BucketClaim{ID: rand.Text(), Cluster: draft.View().Cluster().ID, Replaces: stored.ID}
	return bucket, nil
}

func isSameFile(a, b string) bool {
	first, firstErr := os.Stat(a)
	second, secondErr := os.Stat(b)
	return firstErr == nil && secondErr == nil && os.SameFile(first, second)
}
