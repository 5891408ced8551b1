package transfer

import (
	"context"
	"errors"
	"fmt"
	"time"

	"berth/backupstore"
	"berth/internal/chunks"
	"berth/internal/resume"
	"berth/internal/retry"
	"berth/internal/words"
	"berth/model"
	"berth/state"
)

const (
	// A task has a time limit, because a hostile node can pretend progress.
	taskTime    = time.Hour
	repeatPause = 10 * time.Minute // after a failed deletion or check
)

// runTask does a task and records the outcome. It returns the time until the task may be repeated.
func (d *Driver) runTask(ctx context.Context, t task) time.Duration {
	success, err := d.repeatAttempts(ctx, t)
	switch {
	case ctx.Err() != nil:
		return 0
	case err != nil:
		d.Log.Warn("transfer failed", "work", t.kind, "kind", t.subject.Kind, "of", t.subject.ID, "error", err)
		err = d.recordFailure(ctx, t, err)
	case success == nil: // a check
		return checkWindow
	default:
		err = d.recordSuccess(ctx, success)
	}

	if model.CodeOf(err) == model.CodeUnavailable {
		return 0
	}
	return repeatPause
}

// repeatAttempts returns the command that records the success, or the last error.
func (d *Driver) repeatAttempts(ctx context.Context, t task) (state.Command, error) {
	limit := taskTime + time.Duration(t.dataMiB)*resume.MaxTimePerMiB
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("%s timed out after %s", describeTask(d.Cluster.View(), t), words.Duration(limit)))
	defer cancel()

	var failingSince time.Time
	var received chunks.List
	var furthest int64 // of a plain stream, which starts over with each attempt
	for failures := 0; ctx.Err() == nil; retry.Sleep(ctx, retry.Backoff(failures), nil) {
		// A server that is cut off from the leader must not take the nodes away from its successor.
		view, err := d.Cluster.Consistent(ctx)
		if err != nil {
			failures = 0
			continue
		}

		a := &attempt{task: t, cluster: d.Cluster, view: view, received: &received}
		success, err := a.run(ctx)
		if a.sentBytes >= furthest+chunks.Size {
			failures = 0
		}
		if !t.subject.IsDisk() {
			furthest = max(furthest, a.sentBytes)
		}
		if failures++; failures == 1 {
			failingSince = time.Now()
		}

		if err == nil || model.ErrorOf(err).Code != model.CodeUnavailable || time.Since(failingSince) >= stallTimeout {
			return success, err
		}
	}
	return nil, context.Cause(ctx)
}

func (d *Driver) recordSuccess(ctx context.Context, success state.Command) error {
	for {
		if err := d.propose(ctx, success); model.CodeOf(err) != model.CodeUnavailable || !retry.Sleep(ctx, time.Second, nil) {
			return err
		}
	}
}

// recordFailure doesn't wait for a leader: this server may be cut off, and thus the cause of the failure.
func (d *Driver) recordFailure(ctx context.Context, t task, cause error) error {
	text := fmt.Sprintf("%.*s", model.MaxReportText/2, words.Sanitize(cause.Error()))
	if errors.Is(cause, backupstore.ErrDamaged) && t.read != nil {
		if err := d.propose(ctx, &state.MarkBackupDamaged{ID: t.read.ID, Problem: text}); err != nil {
			return err
		}
	}

	switch t.kind {
	case kindDeletion, kindCheck:
		return nil
	case kindBackup:
		_, isNoRoom := errors.AsType[backupstore.NoRoomError](cause)
		return d.propose(ctx, &state.EndBackup{ID: t.id, Error: text, IsNoRoom: isNoRoom})
	}
	return d.propose(ctx, &state.EndMove{Volume: t.subject.ID, File: t.id, Error: text})
}
