package native

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"path"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"berth/api"
	"berth/backupstore"
	"berth/internal/retry"
	"berth/internal/words"
	"berth/model"
	"berth/model/jobmetrics"
	"berth/runtime"
	"berth/runtime/archive"
	"berth/state"
)

// A job's log, metrics and results normally come from its node. If the node can't send them, they're read from a
// backup.

// outputWriter writes a log, or a tar archive of results. Handlers look one up first, and call it later to produce the
// response body.
type outputWriter func(context.Context, io.Writer) error

// readSavedOutput opens a backup of a job's output and passes it to read. The backup is the last resort, so errors are
// reworded to say that neither the node nor the backup could be read. Once ctx is done, errors are returned unchanged.
func readSavedOutput(ctx context.Context, v *api.View, b *model.Backup, read func(*backupstore.Output) error) error {
	explain := func(err error) error {
		if ctx.Err() != nil {
			return err
		}
		return model.Errorf(model.CodeConflict,
			"can't read from the job's node or its backup: %s", model.ErrorOf(err).Message)
	}

	store, err := backupstore.OpenStore(v.Service.Cluster, v.View.Cluster().Bucket, b.Target)
	if err != nil {
		return explain(err)
	}
	saved, err := backupstore.OpenOutputs(store, v.Service.Cluster).Open(ctx, b.ID, b.Head)
	if err != nil {
		return explain(err)
	}
	if err := read(saved); err != nil {
		return explain(err)
	}
	return nil
}

// withFallback returns a writer that reads from the node, but falls back to the backup if the node is unreachable or
// fails before sending any data.
func withFallback(v *api.View, node *model.Node, fromNode, fromBackup outputWriter) outputWriter {
	if node == nil || !node.Reachable {
		return fromBackup
	}

	return func(ctx context.Context, w io.Writer) error {
		watched := &watchedWriter{Writer: w}
		// nodeCtx only covers the read from the node, so that canceling it still allows reading the backup.
		nodeCtx, cancel := context.WithCancel(ctx)
		defer cancel()

		// Check every second that the node is still reachable, until it starts sending. Otherwise the read would block
		// until the node came back.
		go func() {
			for retry.Sleep(nodeCtx, time.Second, nil) && !watched.hasData.Load() {
				if _, err := v.Service.Cluster.Node(node.ID); err != nil {
					cancel()
				}
			}
		}()

		err := fromNode(nodeCtx, watched)
		failedBeforeSending := err != nil && !watched.hasData.Load()
		if failedBeforeSending && ctx.Err() == nil {
			return fromBackup(ctx, w)
		}
		return err
	}
}

// watchedWriter records whether anything has been written to it.
type watchedWriter struct {
	io.Writer
	hasData atomic.Bool
}

func (w *watchedWriter) Write(p []byte) (int, error) {
	if len(p) > 0 {
		w.hasData.Store(true)
	}
	return w.Writer.Write(p)
}

// findLog returns a writer for the part of a run's log that spec selects.
func findLog(v *api.View, run *model.Run, spec model.LogSpec) (outputWriter, error) {
	agent, agentErr := v.Service.Cluster.Node(run.Node)
	fromNode := func(ctx context.Context, w io.Writer) error {
		return agent.Logs(ctx, run.ID, spec, w)
	}

	backup := state.BackupToRead(v.View, state.LogOf(run.ID))
	if backup == nil {
		if v.Node(run.Node) == nil {
			return nil, model.Errorf(model.CodeNotFound,
				"logs unavailable: the run's node was removed and they weren't backed up")
		}
		return fromNode, agentErr // with no backup, failing to reach the node is final
	}

	fromBackup := func(ctx context.Context, w io.Writer) error {
		return readSavedOutput(ctx, v, backup, func(saved *backupstore.Output) error {
			return saved.LoadLog(ctx, spec, w)
		})
	}
	if agentErr != nil {
		return fromBackup, nil
	}
	return withFallback(v, v.Node(run.Node), fromNode, fromBackup), nil
}

// savedResults returns a writer for a backup of results. If the backup is outdated, the writer sends its files and then
// returns an error to warn that newer results exist.
func savedResults(v *api.View, b *model.Backup) outputWriter {
	return func(ctx context.Context, w io.Writer) error {
		err := readSavedOutput(ctx, v, b, func(saved *backupstore.Output) error { return saved.Load(ctx, w) })
		if err == nil && b.IsOutdated {
			return model.Errorf(model.CodeConflict,
				"these results are from the %s backup: the node with newer results is unavailable",
				words.Time(b.CreatedAt))
		}
		return err
	}
}

// partialBackupError is the error for a download from a backup that was too small for all of the results.
func partialBackupError(mark *archive.Mark) error {
	return model.Errorf(model.CodeConflict,
		"results are incomplete: the job's node is unavailable, and the backup lacks %s", mark.Missing)
}

// findInSavedResults handles a request for a file under $BERTH_RESULTS on a volume that can't be reached. It returns
// the volume, and a writer that reads the path from the volume's results backup. For any other request, or if the
// caller can't access the volume or there's no such backup, it returns nil for both.
func findInSavedResults(v *api.View, in *filesInput) (*model.Volume, outputWriter) {
	// The request names either a volume or an instance.
	volume := visibleVolume(v, in.ID)
	if inst, err := v.FindOwnInstance(in.ID, in.Ref()); err == nil {
		volume = v.Volume(inst.Volume)
	}

	name := path.Clean(in.Path)
	inResults := strings.HasPrefix(name+"/", runtime.ResultsPath+"/")
	if !inResults || volume == nil || v.CheckOwner(volume) != nil {
		return nil, nil
	}

	saved := v.SavedResults(volume)
	if saved == nil || !state.IsOutOfReach(v, volume) {
		return nil, nil
	}

	return volume, func(ctx context.Context, w io.Writer) error {
		var mark *archive.Mark
		load := func(wholeArchive io.Writer) (err error) {
			fromBackup := func(w io.Writer) error { return savedResults(v, saved)(ctx, w) }
			mark, err = archive.CopyResults(wholeArchive, fromBackup, true /* withCollected */)
			return err
		}
		subtree := strings.TrimPrefix(name, path.Dir(runtime.ResultsPath)+"/")
		isDir, err := archive.Subtree(w, load, subtree)
		notFound := errors.Is(err, fs.ErrNotExist)

		// A backup has a file in full or not at all, but it may have only part of a directory.
		mayBeLeftOut := notFound || (err == nil && isDir)
		if mayBeLeftOut && mark != nil && mark.Missing != "" {
			return partialBackupError(mark)
		}
		if notFound {
			return model.Errorf(model.CodeNotFound, "%s not found in the results backup", name)
		}
		return err
	}
}

// outdateTimeout limits how long it can take to mark a volume's backups as outdated.
const outdateTimeout = 30 * time.Second

// writeAndOutdateBackups calls write, which changes an instance's files. If the files are on a volume that no run is
// using, it marks the volume's backups as outdated so that new ones are made. It marks them both before the write, in
// case this server crashes, and afterward, in case a backup was made in between.
func writeAndOutdateBackups(ctx context.Context, v *api.View, files *instanceFiles, write func() error) error {
	if files.disk == nil { // the files are in a run's container
		return write()
	}

	outdate := func() error {
		// This has to happen even if the client has disconnected.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), outdateTimeout)
		defer cancel()

		cmd := &state.OutdateBackups{Volume: files.objectID}
		_, err := v.Service.Cluster.Propose(ctx, cmd, state.Caller{Role: model.RoleSystem})
		return err
	}

	if err := outdate(); err != nil {
		return err
	}

	// A write that fails may still have changed some files.
	writeErr := write()
	outdateErr := outdate()
	if writeErr != nil {
		return writeErr
	}
	return outdateErr
}

const (
	savedMetricsTimeout  = time.Minute // for all of a request's reads from backups
	parallelSavedMetrics = 16          // how many backups are read at once
)

// fetchSavedMetrics fills in reports from their runs' backups. curve selects the metric whose history is included.
// Reports without a backup are left unchanged.
func fetchSavedMetrics(ctx context.Context, v *api.View, reports []*jobmetrics.Report, curve string) {
	ctx, cancel := context.WithTimeout(ctx, savedMetricsTimeout)
	defer cancel()

	var requests errgroup.Group
	requests.SetLimit(parallelSavedMetrics)
	for _, report := range reports {
		backup := state.BackupToRead(v.View, state.LogOf(report.Run)) // metrics are backed up with the log
		if backup == nil {
			continue
		}
		if !backup.HasMetrics {
			// The run reported no metrics, so nothing is missing.
			report.Problem = ""
			report.IsNodeSilent = false
			report.IsMissing = false
			continue
		}

		requests.Go(func() error {
			err := readSavedOutput(ctx, v, backup, func(saved *backupstore.Output) error {
				report.Summary = saved.Metrics.WithCurve(curve)
				return nil
			})
			report.IsNodeSilent = err != nil
			report.IsMissing = err != nil
			if err != nil {
				report.Problem = model.ErrorOf(err).Message
			}
			return nil
		})
	}
	_ = requests.Wait() // errors are recorded in the reports
}
