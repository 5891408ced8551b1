package snapshots

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"strings"
	"time"

	"berth/internal/gate"
	"berth/model"
	"berth/model/snapshotfile"
	"berth/state"
	"berth/state/format0"
)

// Target is the cluster that's being restored.
type Target interface {
	// Propose appends a command to the Raft log and returns the result of applying it.
	Propose(ctx context.Context, cmd state.Command, by state.Caller) (state.Result, error)

	// Consistent returns an up-to-date view of the cluster's state.
	Consistent(ctx context.Context) (state.View, error)

	// Missing reports which of the given sealing keys, which encrypt secrets, this server doesn't have. file is the
	// path where the server keeps its sealing keys.
	Missing(keys []string) (missing []string, file string)
}

// partSize is how many bytes of a snapshot go into one log entry. Raft sends a lagging follower hundreds of entries at
// once, so they have to stay small.
const partSize = 128 << 10

// PlanRestore returns what a restore would do, without changing the cluster.
func PlanRestore(ctx context.Context, c Target, file io.Reader) (*model.RestoreResult, error) {
	plan, _, err := checkFile(ctx, c, file, io.Discard)
	return plan, err
}

// Restore replaces the cluster's state with the state in a snapshot file. The file is first uploaded in parts, one per
// Raft log entry. A final entry then makes the whole change at once.
func Restore(ctx context.Context, c Target, by state.Caller, file io.Reader) (*model.RestoreResult, error) {
	parts := &partSender{ctx: ctx, cluster: c, id: by.RequestID, sum: sha256.New()}

	// If the restore fails, the uploaded parts are of no use and would only take up space in the state.
	abort := func(err error) error { return errors.Join(err, parts.discard()) }

	// Check the file, and upload it as it's read.
	plan, saved, err := checkFile(ctx, c, file, parts)
	if err != nil {
		return nil, abort(err)
	}
	if err := parts.flush(); err != nil {
		return nil, abort(err)
	}

	if err := inheritVersionHold(ctx, c, saved); err != nil {
		return nil, abort(err)
	}

	cmd := &state.RestoreSnapshot{Restore: parts.id, Parts: parts.sent, SHA256: parts.sum.Sum(nil), KeepsPortsClosed: true}
	if _, err := c.Propose(ctx, cmd, by); err != nil {
		return nil, abort(err)
	}

	plan.Applied = true
	return plan, nil
}

// inheritVersionHold holds the version of a new cluster that replaces a lost one, if that was lost in the middle of a
// held upgrade. A restore keeps the present cluster's hold, so the upgrade could otherwise no longer be rolled back.
func inheritVersionHold(ctx context.Context, c Target, saved *model.Cluster) error {
	view, err := c.Consistent(ctx)
	if err != nil {
		return err
	}

	present := view.Cluster()
	if !saved.HoldsVersion || present.ID == saved.ID || present.Version != saved.Version {
		return nil
	}
	_, err = c.Propose(ctx, &state.UpdateCluster{HoldsVersion: new(true)}, state.Caller{Role: model.RoleSystem})
	return err
}

// checkFile checks that the cluster can be restored from a snapshot file, and returns what that would do and the file's
// cluster. Along the way, it copies the file's encoded state to w, converted if it's in format 0.
func checkFile(
	ctx context.Context, c Target, file io.Reader, w io.Writer,
) (*model.RestoreResult, *model.Cluster, error) {
	r, err := snapshotfile.Open(file)
	if err != nil {
		return nil, nil, err
	}

	current, err := c.Consistent(ctx)
	if err != nil {
		return nil, nil, err
	}
	if current.Cluster() == nil {
		return nil, nil, model.Errorf(model.CodeUnavailable, "the cluster is still initializing").
			Advise("Try again in a moment")
	}

	// Check the header before copying anything.
	h := &r.Header
	if h.Version > gate.Version {
		return nil, nil, model.Errorf(model.CodeInvalid, "nothing was restored: %v on all nodes",
			&gate.NewerDataError{Data: "the snapshot", Release: h.Release, Version: h.Version})
	}
	if err := current.CheckRestorable(&model.Cluster{ID: h.Cluster, Name: h.Name, Version: h.Version}); err != nil {
		return nil, nil, err
	}
	if missing, path := c.Missing(h.Keys); len(missing) > 0 {
		err := model.Errorf(model.CodeConflict,
			"nothing was restored: the snapshot's secrets are encrypted with key %s, which isn't in %s",
			strings.Join(missing, ", "), path)
		return nil, nil, err.Advise(
			"Stop berthd, copy secret.key from a server in cluster %s (%s) or from a backup of its data directory, then start berthd",
			h.Name, h.Cluster)
	}

	content, err := format0.Open(r)
	if err != nil {
		return nil, nil, err
	}

	// Load the snapshot into a scratch state, which verifies it.
	saved := state.New()
	if err := saved.Restore(io.TeeReader(content, w)); err != nil {
		// Errors from the file's reader or from the cluster are already worded for the user.
		if userErr, ok := errors.AsType[*model.Error](err); ok {
			return nil, nil, userErr
		}
		return nil, nil, snapshotfile.Errorf("%v", err)
	}

	plan := state.PreviewRestore(current, saved.View())
	plan.Snapshot = h
	return plan, saved.View().Cluster(), nil
}

// partSender is an io.Writer that uploads a snapshot's state to the log as a series of LoadSnapshot entries.
type partSender struct {
	ctx     context.Context
	cluster Target
	id      string    // identifies the restore
	part    []byte    // buffered data that hasn't been sent yet
	sent    uint64    // number of parts proposed so far
	sum     hash.Hash // covers all parts proposed so far
}

func (s *partSender) Write(p []byte) (int, error) {
	s.part = append(s.part, p...)
	for len(s.part) >= partSize {
		if err := s.send(s.part[:partSize]); err != nil {
			return 0, err
		}
		s.part = append([]byte(nil), s.part[partSize:]...)
	}
	return len(p), nil
}

// flush sends any remaining buffered data as the last part.
func (s *partSender) flush() error {
	if len(s.part) == 0 {
		return nil
	}
	return s.send(s.part)
}

func (s *partSender) send(data []byte) error {
	cmd := &state.LoadSnapshot{Restore: s.id, Number: s.sent, Data: data}

	// Count the part even if proposing it fails. It may have been applied anyway, and then it has to be discarded.
	s.sum.Write(data)
	s.sent++
	return s.propose(s.ctx, cmd)
}

func (s *partSender) propose(ctx context.Context, cmd *state.LoadSnapshot) error {
	_, err := s.cluster.Propose(ctx, cmd, state.Caller{Role: model.RoleSystem})
	return err
}

const discardTimeout = 5 * time.Second

// discard deletes the parts of a failed restore from the state. If that fails too, the next leader deletes them.
func (s *partSender) discard() error {
	if s.sent == 0 {
		return nil
	}

	// The restore may have failed because its context was canceled, so ignore that cancellation.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.ctx), discardTimeout)
	defer cancel()

	// A LoadSnapshot without data discards the parts uploaded so far.
	if err := s.propose(ctx, &state.LoadSnapshot{Restore: s.id}); err != nil {
		return fmt.Errorf("can't discard the uploaded snapshot (the next leader will clean it up): %w", err)
	}
	return nil
}
