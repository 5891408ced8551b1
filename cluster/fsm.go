package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"berth/cluster/digest"
	"berth/internal/gate"
	"berth/model"
	"berth/state"
)

// fsm applies Raft's log entries to the replicated state. After a failed entry, fsm applies no
// further entry and returns no snapshot, because the states of the servers would differ.
type fsm struct {
	store   *state.Store
	fatal   *fatalError
	applied notifier // notified after each batch
	digests *digest.Digester
}

func (f *fsm) view() state.View { return f.store.View() }

func (f *fsm) waitIndex(ctx context.Context, index uint64, stopping <-chan struct{}) error {
	for {
		applied := f.applied.Changed()
		if f.view().Index() >= index {
			return nil
		}

		select {
		case <-applied:
		case <-ctx.Done():
			return model.Errorf(model.CodeUnavailable, "server is still catching up: applied index %d of %d (%v)",
				f.view().Index(), index, context.Cause(ctx))
		case <-stopping:
			return errStopping()
		}
	}
}

// ApplyBatch returns a state.Result or an error for each entry. Readers see the effects
// before ApplyBatch returns, and the callers of Propose learn the results after that.
func (f *fsm) ApplyBatch(entries []*raft.Log) []any {
	out := make([]any, len(entries))
	var commands []state.Entry
	var positions []int // of the commands in out
	for i, entry := range entries {
		if entry.Type == raft.LogCommand {
			commands = append(commands, state.Entry{Index: entry.Index, Term: entry.Term, Data: entry.Data})
			positions = append(positions, i)
		}
	}

	for len(commands) > 0 {
		results, err := f.apply(commands)
		for i, res := range results {
			out[positions[i]] = res
		}

		commands = commands[len(results):]
		positions = positions[len(results):]
		if err != nil {
			for _, i := range positions {
				out[i] = err
			}
			break
		}
	}

	f.applied.Notify()
	return out
}

// Apply is required by raft.FSM; Raft calls ApplyBatch.
func (f *fsm) Apply(entry *raft.Log) any { return f.ApplyBatch([]*raft.Log{entry})[0] }

// apply applies the first entries, at least one unless it returns an error. It stops after an entry at which a digest
// (a checksum of the whole state) is due. So all servers compute digests after the same entries, even if Raft forms
// different batches on each server.
func (f *fsm) apply(entries []state.Entry) ([]state.Result, error) {
	if err := f.fatal.Get(); err != nil {
		return nil, err
	}

	due := false
	results, err := f.store.ApplyBatch(entries, func(entryTime time.Time) bool {
		due = f.digests.IsDue(entryTime)
		return due
	})

	if err != nil {
		f.fatal.Set(fmt.Errorf("shutting down: can't apply Raft log: %w", err))
		return results, err
	}

	if due {
		f.digests.Start(f.store)
	}
	return results, nil
}

// Snapshot returns the present state, which Raft writes while further entries are applied.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if err := f.fatal.Get(); err != nil {
		return nil, fmt.Errorf("can't take a snapshot after a fatal error: %w", err)
	}
	return fsmSnapshot{f.store.Snapshot()}, nil
}

func (f *fsm) Restore(r io.ReadCloser) error {
	err := f.store.Restore(r)
	if isNewerData(err) { // the leader would send the same snapshot again and again
		f.fatal.Set(fmt.Errorf("shutting down: can't apply Raft log: %w", err))
	}
	f.applied.Notify()
	return errors.Join(err, r.Close())
}

// isNewerData reports whether data can't be read because this berthd is too old, and not because of damage.
func isNewerData(err error) bool {
	_, ok := errors.AsType[*gate.NewerDataError](err)
	return ok
}

type fsmSnapshot struct {
	*state.Snapshot
}

func (s fsmSnapshot) Persist(sink raft.SnapshotSink) error {
	if err := s.Write(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

func (s fsmSnapshot) Release() {}
