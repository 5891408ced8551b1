package transfer

import (
	"cmp"
	"context"
	"io"

	"berth/internal/backupstore"
	"berth/internal/retry"
	"berth/model"
	"berth/model/jobmetrics"
	"berth/state"
)

// openOutputs returns the backup of an output, and its store.
func (a *attempt) openOutputs(id string) (*model.OutputBackup, *backupstore.Outputs, error) {
	c := a.view.OutputBackup(id)
	if c == nil {
		return nil, nil, errOutdated
	}
	objects, err := backupstore.OpenStore(a.cluster, a.view.Cluster().Bucket, c.Target)
	return c, backupstore.OpenOutputs(objects, a.cluster), a.blame(c.Target, err)
}

func (a *attempt) openSavedOutput(ctx context.Context, id string) (*backupstore.Output, error) {
	c, store, err := a.openOutputs(id)
	if err != nil {
		return nil, err
	}
	saved, err := store.Open(ctx, c.ID, c.Stored.Folder)
	return saved, a.blame(c.Target, err)
}

func (a *attempt) saveOutput(ctx context.Context) (state.Command, error) {
	c, store, err := a.openOutputs(a.id)
	if err != nil {
		return nil, err
	}
	source := state.FindOutputSource(a.view, c.Output, a.view.At())
	if source == nil || c.Phase != model.BackupOpen {
		return nil, errOutdated
	}
	metrics, send, err := a.openOutputSource(ctx, c)
	if err != nil {
		return nil, a.blame(a.from, err)
	}
	stored, err := store.Save(ctx, backupstore.OutputRequest{
		ID: c.ID, MaxStoredMiB: state.OutputRoom(a.view, c),
		MaxMiB: 2 * a.dataMiB, // sparse files and hard links make an archive larger than its volume
		OutputDescription: backupstore.OutputDescription{Output: c.Output, Workspace: cmp.Or(a.view.Workspace(source.Workspace), &model.Workspace{}).Slug,
			Owner: source.Owner, Job: source.Job, CreatedAt: c.CreatedAt, Metrics: metrics},
		Send: func(w io.Writer) error { return a.watchStream(w, send) },
	})
	return &state.EndOutputBackup{ID: c.ID, Stored: stored}, a.blame(a.to, err)
}

// openOutputSource returns the metrics for an open backup, if there are any, and the function that writes its stream.
func (a *attempt) openOutputSource(ctx context.Context, c *model.OutputBackup) (metrics *jobmetrics.Summary, send func(io.Writer) error, err error) {
	if c.From != "" {
		saved, err := a.openSavedOutput(ctx, c.From)
		if err != nil {
			return nil, nil, err
		}
		return saved.Metrics, func(w io.Writer) error { return saved.Load(ctx, w) }, nil
	}
	node, err := a.cluster.Node(a.from)
	if err != nil || c.Output.Kind == model.OutputResults {
		return nil, func(w io.Writer) error { return a.sendResults(ctx, node, w) }, err
	}
	summaries, err := node.RunMetrics(ctx, jobmetrics.Request{Runs: []string{c.Output.Of}, Curve: jobmetrics.Everything})
	if len(summaries) > 0 && summaries[0].Run == c.Output.Of {
		metrics = &summaries[0]
	}
	return metrics, func(w io.Writer) error {
		if err := node.Logs(ctx, c.Output.Of, backupstore.WholeLog, w); model.CodeOf(err) != model.CodeNotFound {
			return err
		}
		return nil
	}, err
}

// sendResults writes nothing if no job was the last to use the volume. A person's root layer would be set aside if the
// volume were opened with the image of a job.
func (a *attempt) sendResults(ctx context.Context, node model.NodeService, w io.Writer) error {
	volume, last := a.view.Volume(a.volume), &model.Run{}
	if volume.Job != "" {
		last.Kind = model.KindJob
	}
	for run := range a.view.RunsOn(volume) {
		if !run.Times.Starting.IsZero() || !run.Times.Running.IsZero() || run.ExitCode != nil {
			last = run
		}
	}
	if last.Kind != model.KindJob {
		return nil
	}
	id, err := node.OpenDisk(ctx, a.view.StoredDisk(volume, last))
	if err == nil {
		err = node.CopyFrom(ctx, id, "", w)
	}
	if model.CodeOf(err) == model.CodeTooManyRequests { // the owner copies files too
		return model.Errorf(model.CodeUnavailable, "%s", model.ErrorOf(err).Message)
	}
	return err
}

func (a *attempt) deleteOutput(ctx context.Context) (state.Command, error) {
	c, store, err := a.openOutputs(a.id)
	if err != nil {
		return nil, err
	}
	if c.Stored.Folder == "" && !retry.Sleep(ctx, cancelDelay, nil) {
		return nil, ctx.Err()
	}
	return &state.ForgetBackup{ID: c.ID}, a.blame(a.to, store.Delete(ctx, c.ID))
}

func (a *attempt) checkOutput(ctx context.Context) error {
	saved, err := a.openSavedOutput(ctx, a.id)
	if err != nil {
		return err
	}
	return a.blame(a.to, saved.Check(ctx))
}
