package recovery

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"log/slog"
	"sync/atomic"
	"time"

	"berth/backupstore"
	"berth/internal/message"
	"berth/internal/retry"
	"berth/model"
	"berth/state"
	"berth/state/snapshots"
)

// directoryInterval is the time between checks of the backup directory.
const directoryInterval = 5 * time.Second

// Directory makes the backup directory configured in berthd.toml the cluster's backup store, and checks that it stays
// mounted. Every server runs one, because any server may read or write backups.
//
// The state describes the backup store as a model.Bucket, even if it's a directory. The store holds a claim, which says
// which cluster is allowed to write to it.
//
// An empty backups.dir never removes the cluster's store. Otherwise, restoring on a machine without the setting, or
// electing such a server as leader, would drop all backups.
type Directory struct {
	Path     func() string // returns the current value of backups.dir, which may be empty
	DataDir  string
	IsLeader func() bool
	Log      *slog.Logger

	warning atomic.Pointer[model.StatusWarning]
}

// Warnings returns the problem found by the latest check, if any. It doesn't access the directory, which may hang.
func (d *Directory) Warnings() []model.StatusWarning {
	if w := d.warning.Load(); w != nil {
		return []model.StatusWarning{*w}
	}
	return nil
}

// Run checks the directory periodically until ctx is done.
func (d *Directory) Run(ctx context.Context, cluster Cluster) error {
	for {
		if cluster.View().Cluster() != nil {
			warning := d.checkUnlessHung(ctx, cluster)
			d.report(warning)
		}
		if !retry.Sleep(ctx, directoryInterval, nil) {
			return nil
		}
	}
}

// report records the result of a check, and logs it if it's a new problem.
func (d *Directory) report(w *model.StatusWarning) {
	previous := d.warning.Swap(w)
	if w != nil && (previous == nil || previous.Message != w.Message) {
		d.Log.Warn("backup directory needs attention", "problem", w.Message)
	}
}

// checkUnlessHung calls check, but gives up if the directory doesn't respond.
func (d *Directory) checkUnlessHung(ctx context.Context, cluster Cluster) *model.StatusWarning {
	dir := d.Path()
	if bucket := cluster.View().Cluster().Bucket; bucket != nil && bucket.IsDirectory() {
		dir = cmp.Or(dir, bucket.URL)
	}
	if dir == "" {
		return nil
	}

	// Once we've given up on a check, it must not go on to change the cluster's store.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var warning *model.StatusWarning
	err := backupstore.UnlessHung(ctx, dir, func() error {
		warning = d.check(ctx, cluster)
		return nil
	})
	if ctx.Err() != nil {
		return nil
	}
	if err != nil {
		return directoryError(err)
	}
	return warning
}

// check returns the first problem with the backup directory, or nil if there is none. On the leader, it also switches
// the cluster to a newly configured directory.
func (d *Directory) check(ctx context.Context, cluster Cluster) *model.StatusWarning {
	configured := d.Path()
	bucket := cluster.View().Cluster().Bucket

	if bucket != nil && !bucket.IsDirectory() {
		if configured == "" {
			return nil
		}
		text := message.New("backups.dir is ignored because the cluster backs up to %s", bucket.Describe()).
			Advise("Remove it from berthd.toml, or switch to it: `berth admin cluster set --bucket none`")
		return directoryWarning(text)
	}

	// Only the leader switches the cluster to a new directory.
	isNew := configured != "" && (bucket == nil || bucket.URL != configured)
	if isNew && d.IsLeader() {
		if err := d.use(ctx, cluster, configured); err != nil {
			return directoryError(err)
		}
		bucket = cluster.View().Cluster().Bucket
	}
	if bucket == nil {
		return nil
	}

	// Check the directory that the cluster is actually using, which may not be the configured one.
	if err := backupstore.CheckMounted(bucket.URL, d.DataDir); err != nil {
		return directoryError(err)
	}
	if err := backupstore.CheckClaimed(bucket.URL); err != nil {
		return directoryError(err)
	}
	if problem := snapshots.LocationProblem("backups", bucket.URL, d.DataDir); problem != "" {
		text := message.Plain(problem).Advise("Set backups.dir in berthd.toml to another disk or a network mount")
		return directoryWarning(text)
	}
	if bucket.URL != configured {
		const format = "the cluster backs up to %s, which isn't backups.dir in this server's berthd.toml"
		text := message.New(format, bucket.URL).
			Advise("Set it there. To stop using the directory instead: `berth admin cluster set --bucket none`")
		return directoryWarning(text)
	}
	return nil
}

func directoryWarning(text message.Text) *model.StatusWarning {
	return &model.StatusWarning{Severity: model.SeverityWarning, Code: "backup_dir", Text: text}
}

func directoryError(err error) *model.StatusWarning {
	w := directoryWarning(model.ErrorOf(err).Text)
	w.Severity = model.SeverityError
	return w
}

// use makes dir the cluster's backup store, claiming it if it's unused.
func (d *Directory) use(ctx context.Context, cluster Cluster, dir string) error {
	if err := backupstore.CheckMounted(dir, d.DataDir); err != nil {
		return err
	}
	storedClaim, err := backupstore.ReadClaim(ctx, backupstore.NewDir(dir))
	if err != nil {
		return fmt.Errorf("can't read backup directory %s: %w", dir, err)
	}

	c := cluster.View().Cluster()
	ownClaim := firstClaim(c, dir)
	bucket := &model.Bucket{URL: dir, Claim: ownClaim}
	switch {
	case storedClaim.ID == "":
		// No cluster has claimed the directory yet.
		if err := backupstore.ClaimDirectory(ctx, dir, ownClaim); err != nil {
			return fmt.Errorf("can't write to backup directory %s: %w", dir, err)
		}
	case storedClaim.Cluster != c.ID:
		return model.Errorf(model.CodeConflict, "backup directory %s belongs to another cluster", dir).
			Advise("Use a different directory, or restore that cluster with berthd restore")
	case storedClaim.ID == ownClaim.ID, storedClaim.ID == c.LastClaim:
		// The cluster is returning to this directory, or the directory has been mounted at a new path.
		bucket.Claim = storedClaim
	default:
		// Another copy of this cluster owns the directory, so leave its backups alone until an admin takes it over.
		bucket = &model.Bucket{URL: dir, IsReadOnly: true}
	}

	if err := propose(ctx, cluster, &state.UpdateCluster{Bucket: bucket}); err != nil {
		return model.Errorf(model.CodeConflict,
			"can't switch to backup directory %s: %s", dir, model.ErrorOf(err).Message)
	}
	return nil
}

// firstClaim returns the claim to write to an unused directory. The claim is deterministic, so that the cluster still
// recognizes it if berthd crashes before recording it in the state. A copy of the cluster that was restored from a
// snapshot has a higher Incarnation, and therefore a different claim.
func firstClaim(c *model.Cluster, dir string) model.BucketClaim {
	id := fmt.Sprintf("%d-%d-%08x", c.Incarnation, c.IncarnationSince.UnixMicro(), crc32.ChecksumIEEE([]byte(dir)))
	return model.BucketClaim{ID: id, Cluster: c.ID}
}
