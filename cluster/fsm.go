package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"berth/cluster/digest"
	"berth/internal/gate"
	"berth/model"
	"berth/state"
)

// fsm is Raft's finite state machine: it applies log entries to the replicated state. Once an entry has failed to
// apply, the fsm applies no more entries and refuses to take snapshots, because this server's state would differ from
// the other servers'.
type fsm struct {
	store   *state.Store
	fatal   *fatalError
	applied notifier         // notified after each batch
	digests *digest.Digester // computes checksums of the state, which servers compare to detect divergence

	// baseVersion is the cluster version of the latest snapshot that was restored. Without one, it's the version that
	// the cluster was created with.
	baseVersion atomic.Uint64
}

func (f *fsm) view() state.View { return f.store.View() }

// clusterVersion returns the state's cluster version, or 0 if the cluster isn't initialized.
func (f *fsm) clusterVersion() uint64 {
	if cluster := f.view().Cluster(); cluster != nil {
		return cluster.Version
	}
	return 0
}

// waitIndex waits until the state has reached index. It fails if ctx is canceled or stopping is closed first.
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

// ApplyBatch returns a state.Result or an error for each entry. Readers see the effects before it returns, and
// callers of Propose get their results afterward.
func (f *fsm) ApplyBatch(entries []*raft.Log) []any {
	out := make([]any, len(entries))
	var commands []state.Entry
	var positions []int // each command's index in out
	for i, entry := range entries {
		if entry.Type == raft.LogCommand {
			commands = append(commands, state.Entry{Index: entry.Index, Term: entry.Term, Data: entry.Data})
			positions = append(positions, i)
		}
	}

	// apply stops early when it's time to compute a digest, so call it until every command has a result.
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

// Apply implements raft.FSM. Raft never calls it, because it prefers ApplyBatch.
func (f *fsm) Apply(entry *raft.Log) any { return f.ApplyBatch([]*raft.Log{entry})[0] }

// apply applies a prefix of entries, which isn't empty unless there's an error. It stops after an entry at which a
// digest (a checksum of the whole state) is due. That way all servers compute their digests at the same entries, even
// though Raft may batch the entries differently on each.
func (f *fsm) apply(entries []state.Entry) ([]state.Result, error) {
	if err := f.fatal.Get(); err != nil {
		return nil, err
	}

	// Apply the entry that creates the cluster on its own, since a later one in the batch may raise the version.
	uninitialized := f.clusterVersion() == 0
	if uninitialized {
		entries = entries[:1]
	}

	digestDue := false
	results, err := f.store.ApplyBatch(entries, func(entryTime time.Time) bool {
		digestDue = f.digests.IsDue(entryTime)
		return digestDue // true ends the batch after this entry
	})
	if err != nil {
		f.fatal.Set(fmt.Errorf("shutting down: can't apply Raft log: %w", err))
		return results, err
	}

	if uninitialized {
		f.baseVersion.Store(f.clusterVersion())
	}
	if digestDue {
		f.digests.Start(f.store)
	}
	return results, nil
}

// Snapshot captures the current state. Raft writes it out while later entries are being applied.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if err := f.fatal.Get(); err != nil {
		return nil, fmt.Errorf("can't take a snapshot after a fatal error: %w", err)
	}
	return fsmSnapshot{f.store.Snapshot()}, nil
}

// Restore replaces the state with a snapshot.
func (f *fsm) Restore(r io.ReadCloser) error {
	err := f.store.Restore(r)
	if err == nil {
		f.baseVersion.Store(f.clusterVersion())
	}
	if isNewerData(err) {
		// Retrying is useless, because the leader would keep sending the same snapshot.
		f.fatal.Set(fmt.Errorf("shutting down: can't apply Raft log: %w", err))
	}
	f.applied.Notify()
	return errors.Join(err, r.Close())
}

// isNewerData reports whether err means that the data is too new for this berthd to read, as opposed to corrupt.
func isNewerData(err error) bool {
	_, ok := errors.AsType[*gate.NewerDataError](err)
	return ok
}

// fsmSnapshot adapts a state.Snapshot to raft.FSMSnapshot.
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
