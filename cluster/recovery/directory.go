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

const directoryInterval = 5 * time.Second

// Directory makes the backup directory of berthd.toml the cluster's store, and watches that it's mounted. Every server
// runs one, because any server may read or write backups.
//
// It never makes the cluster leave a store for none. Otherwise a restore on a machine without the setting, or the
// election of such a server, would drop all backups.
type Directory struct {
	Path     func() string // the current value of backups.dir, or empty
	DataDir  string
	IsLeader func() bool
	Log      *slog.Logger

	warning atomic.Pointer[model.StatusWarning]
}

// Warnings returns the problem that the latest check has found, if any. It doesn't touch the directory, which may hang.
func (d *Directory) Warnings() []model.StatusWarning {
	if w := d.warning.Load(); w != nil {
		return []model.StatusWarning{*w}
	}
	return nil
}

// Run works until ctx ends.
func (d *Directory) Run(ctx context.Context, cluster Cluster) error {
	for {
		if cluster.View().Cluster() != nil {
			d.report(d.checkUnlessHung(ctx, cluster))
		}
		if !retry.Sleep(ctx, directoryInterval, nil) {
			return nil
		}
	}
}

func (d *Directory) report(w *model.StatusWarning) {
	previous := d.warning.Swap(w)
	if w != nil && (previous == nil || previous.Message != w.Message) {
		d.Log.Warn("backup directory needs attention", "problem", w.Message)
	}
}

// checkUnlessHung is check for a directory that may not respond.
func (d *Directory) checkUnlessHung(ctx context.Context, cluster Cluster) *model.StatusWarning {
	dir := d.Path()
	if bucket := cluster.View().Cluster().Bucket; bucket != nil && bucket.IsDirectory() {
		dir = cmp.Or(dir, bucket.URL)
	}
	if dir == "" {
		return nil
	}

	// A check that was given up must not change the cluster's store later.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var warning *model.StatusWarning
	err := backupstore.UnlessHung(ctx, dir, func() error {
		warning = d.check(ctx, cluster)
		return nil
	})
	switch {
	case ctx.Err() != nil:
		return nil
	case err != nil:
		return directoryError(err)
	}
	return warning
}

// check returns nil if all is well.
func (d *Directory) check(ctx context.Context, cluster Cluster) *model.StatusWarning {
	configured := d.Path()
	bucket := cluster.View().Cluster().Bucket

	if bucket != nil && !bucket.IsDirectory() {
		if configured == "" {
			return nil
		}
		return directoryWarning(message.New("backups.dir is ignored because the cluster backs up to %s", bucket.Describe()).
			Advise("Remove it from berthd.toml, or switch to it: `berth admin cluster set --bucket none`"))
	}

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

	if err := backupstore.CheckMounted(bucket.URL, d.DataDir); err != nil {
		return directoryError(err)
	}
	if err := backupstore.CheckClaimed(bucket.URL); err != nil {
		return directoryError(err)
	}
	if problem := snapshots.PlaceProblem("backups", bucket.URL, d.DataDir); problem != "" {
		return directoryWarning(message.Plain(problem).Advise("Set backups.dir in berthd.toml to another disk or a network mount"))
	}
	if bucket.URL != configured {
		return directoryWarning(message.New("the cluster backs up to %s, which isn't backups.dir in this server's berthd.toml", bucket.URL).
			Advise("Set it there. To stop using the directory instead: `berth admin cluster set --bucket none`"))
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

// use makes a directory the cluster's store.
func (d *Directory) use(ctx context.Context, cluster Cluster, dir string) error {
	if err := backupstore.CheckMounted(dir, d.DataDir); err != nil {
		return err
	}
	stored, err := backupstore.ReadClaim(ctx, backupstore.NewDir(dir))
	if err != nil {
		return fmt.Errorf("can't read backup directory %s: %w", dir, err)
	}

	c := cluster.View().Cluster()
	own := firstClaim(c, dir)
	bucket := &model.Bucket{URL: dir, Claim: own}
	switch {
	case stored.ID == "":
		if err := backupstore.ClaimDirectory(ctx, dir, own); err != nil {
			return fmt.Errorf("can't write to backup directory %s: %w", dir, err)
		}
	case stored.Cluster != c.ID:
		return model.Errorf(model.CodeConflict, "backup directory %s belongs to another cluster", dir).
			Advise("Use a different directory, or restore that cluster with berthd restore")
	case stored.ID == own.ID, stored.ID == c.LastClaim: // the cluster returns to the directory, or it's mounted elsewhere now
		bucket.Claim = stored
	default: // another copy of this cluster owns it, until an admin takes it over
		bucket = &model.Bucket{URL: dir, IsReadOnly: true}
	}

	if err := propose(ctx, cluster, &state.UpdateCluster{Bucket: bucket}); err != nil {
		return model.Errorf(model.CodeConflict, "can't switch to backup directory %s: %s", dir, model.ErrorOf(err).Message)
	}
	return nil
}

// firstClaim returns the claim for an unused directory. It isn't random, so that the cluster still recognizes it if
// berthd crashes before the state has it. A restored copy of the cluster has another incarnation, and so another claim.
func firstClaim(c *model.Cluster, dir string) model.BucketClaim {
	id := fmt.Sprintf("%d-%d-%08x", c.Incarnation, c.IncarnationSince.UnixMicro(), crc32.ChecksumIEEE([]byte(dir)))
	return model.BucketClaim{ID: id, Cluster: c.ID}
}
