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
	// baseTaskTimeout is a task's time limit before adding time for its size. Tasks need a limit because a malicious
	// node can fake progress.
	baseTaskTimeout = time.Hour
	// repeatPause is how long to wait before repeating a failed deletion or check.
	repeatPause = 10 * time.Minute
)

// runTask runs a task (a move, restore or backup operation) and records its outcome in the state. It returns how long
// to wait before the task may run again.
func (d *Driver) runTask(ctx context.Context, t task) time.Duration {
	success, err := d.repeatAttempts(ctx, t)
	switch {
	case ctx.Err() != nil:
		return 0
	case err != nil:
		d.Log.Warn("transfer failed", "work", t.kind, "kind", t.subject.Kind, "of", t.subject.ID, "error", err)
		err = d.recordFailure(ctx, t, err)
	case success == nil:
		// An integrity check passed. There's nothing to record, so just don't repeat the check while it's still due.
		return checkWindow
	default:
		err = d.recordSuccess(ctx, success)
	}

	// If the cluster was unavailable, the outcome wasn't recorded, so the task can run again right away.
	if model.CodeOf(err) == model.CodeUnavailable {
		return 0
	}
	return repeatPause
}

// repeatAttempts makes attempts at a task until one succeeds, and returns the Raft command that records the success.
// Only CodeUnavailable errors are retried. It gives up if the attempts keep failing without progress for stallTimeout,
// or if the task runs out of time.
func (d *Driver) repeatAttempts(ctx context.Context, t task) (state.Command, error) {
	limit := baseTaskTimeout + time.Duration(t.dataMiB)*resume.MaxTimePerMiB
	timedOut := fmt.Errorf("%s timed out after %s", describeTask(d.Cluster.View(), t), words.Duration(limit))
	ctx, cancel := context.WithTimeoutCause(ctx, limit, timedOut)
	defer cancel()

	var (
		failures     int // failed attempts since the last progress
		failingSince time.Time
		received     chunks.List // shared by the attempts, so that a backup can resume
		bytesToBeat  int64       // an attempt makes progress if it sends at least a chunk more than this
	)
	for ctx.Err() == nil {
		// Confirm contact with the leader before each attempt. A server that's cut off must not interrupt the server
		// that has taken over its task.
		view, err := d.Cluster.Consistent(ctx)
		if err != nil {
			failures = 0 // time without a leader doesn't count toward stallTimeout
			retry.Sleep(ctx, retry.Backoff(failures), nil)
			continue
		}

		a := &attempt{task: t, cluster: d.Cluster, view: view, received: &received}
		success, err := a.run(ctx)
		if err == nil || model.ErrorOf(err).Code != model.CodeUnavailable {
			return success, err
		}

		if madeProgress := a.sentBytes >= bytesToBeat+chunks.Size; madeProgress {
			failures = 0
		}
		// A volume resumes where it left off, so any chunk sent is progress. Other data starts over with each attempt,
		// so the next attempt has to get further than all earlier ones.
		if startsOver := !t.subject.IsDisk(); startsOver {
			bytesToBeat = max(bytesToBeat, a.sentBytes)
		}

		if failures == 0 {
			failingSince = time.Now()
		}
		failures++
		if time.Since(failingSince) >= stallTimeout {
			return success, err
		}
		retry.Sleep(ctx, retry.Backoff(failures), nil)
	}
	return nil, context.Cause(ctx)
}

// recordSuccess proposes the command, retrying for as long as the cluster is unavailable.
func (d *Driver) recordSuccess(ctx context.Context, success state.Command) error {
	for {
		err := d.propose(ctx, success)
		if model.CodeOf(err) != model.CodeUnavailable {
			return err
		}
		if !retry.Sleep(ctx, time.Second, nil) {
			return err
		}
	}
}

// recordFailure records that a task failed. Unlike recordSuccess, it doesn't wait for a leader: if this server is cut
// off, that may be what caused the failure.
func (d *Driver) recordFailure(ctx context.Context, t task, cause error) error {
	text := fmt.Sprintf("%.*s", model.MaxReportText/2, words.Sanitize(cause.Error()))
	if errors.Is(cause, backupstore.ErrDamaged) && t.backupToRead != nil {
		if err := d.propose(ctx, &state.MarkBackupDamaged{ID: t.backupToRead.ID, Problem: text}); err != nil {
			return err
		}
	}

	switch t.kind {
	case kindDeletion, kindCheck:
		return nil // these are simply repeated later
	case kindBackup:
		_, noSpace := errors.AsType[backupstore.NoSpaceError](cause)
		return d.propose(ctx, &state.EndBackup{ID: t.id, Error: text, IsNoRoom: noSpace})
	}
	return d.propose(ctx, &state.EndMove{Volume: t.subject.ID, File: t.id, Error: text})
}
