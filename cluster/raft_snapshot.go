package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"berth/cluster/raftstore"
	"berth/internal/retry"
	"berth/state"
)

// Raft takes a snapshot every snapshotThreshold entries, which a small cluster may not reach for months. Two more
// occasions keep a start short, and keep a later berthd from replaying entries that an earlier one has applied: a rise
// of the cluster version, and a clean stop.

const (
	// stopSnapshotTimeout is how long a stop waits for its snapshot. It has to fit into the 30 seconds that
	// berthd.service leaves for stopping the components (see daemon.MaxFinishTime).
	stopSnapshotTimeout = 10 * time.Second

	// maxSnapshotPause is the longest pause between two attempts at the snapshot of a new cluster version.
	maxSnapshotPause = time.Minute
)

// snapshotNewVersions writes a snapshot whenever the cluster version has risen since the latest one, until the server
// shuts down. After a crash between a rise and its snapshot, the replay of the log raises the version again.
func (c *Cluster) snapshotNewVersions() {
	var saved uint64 // the version in this function's latest snapshot
	pause := time.Second
	for c.ctx.Err() == nil && c.fatal.Get() == nil {
		applied := c.fsm.applied.Changed()
		version := c.fsm.clusterVersion()
		base := c.fsm.baseVersion.Load()
		if base == 0 || version <= max(base, saved) {
			waitFor(c.ctx, applied, nil)
			continue
		}

		// Raft fails on a full disk, and until a change of its configuration has been applied.
		if err := c.raft.Snapshot().Error(); err != nil {
			retry.Warn(c.log, "failed to write a snapshot of the new cluster version; will retry", err)
			retry.Sleep(c.ctx, pause, nil)
			pause = min(2*pause, maxSnapshotPause)
			continue
		}
		saved = version
		pause = time.Second
	}
}

// snapshotAtStop writes a snapshot of the final state, and shortens the log as Raft does after its own snapshots. A
// failure loses nothing, since the next start then replays the log.
//
// Raft must have shut down. Raft.Snapshot won't do here: it can't be abandoned, so a hung disk would block the stop,
// and the server could win an election while it waits.
func (c *Cluster) snapshotAtStop() error {
	index := c.View().LogIndex()
	if index <= c.Status().LastSnapshotIndex {
		return nil
	}

	ctx, cancel := context.WithTimeout(context.Background(), stopSnapshotTimeout)
	defer cancel()

	written := make(chan error, 1)
	go func() {
		skipSnapshot := func(io.Reader) error { return nil }
		skipCommand := func(*raft.Log) error { return nil }
		history, err := readRaftHistoryUntil(c.stores, index, skipSnapshot, skipCommand)
		if err == nil {
			err = writeSnapshot(ctx, c.stores, history, c.transport, c.fsm.store.Snapshot())
		}
		written <- err
	}()

	select {
	case err := <-written:
		if err != nil {
			return err
		}
	case <-ctx.Done():
		return fmt.Errorf("timed out after %s", stopSnapshotTimeout)
	}

	// Raft counts its threshold from the latest snapshot, so it would never shorten the log of a server that stops often.
	return c.stores.Compact(index, c.raft.ReloadableConfig().TrailingLogs)
}

// writeSnapshot stores content as the snapshot at the end of history. Raft must not be running. If it fails, or ctx is
// canceled before the content is written, it leaves no snapshot.
func writeSnapshot(
	ctx context.Context, stores *raftstore.Store, history raftHistory, transport raft.Transport, content *state.Snapshot,
) error {
	sink, err := stores.Snapshots().Create(raft.SnapshotVersionMax, history.index, history.term,
		history.configuration, history.configurationIndex, transport)
	if err != nil {
		return fmt.Errorf("create snapshot: %w", err)
	}

	if err := content.Write(contextWriter{ctx, sink}); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	if err := sink.Close(); err != nil {
		return fmt.Errorf("finish snapshot: %w", err)
	}
	return nil
}

// contextWriter is a writer that fails once ctx is canceled.
type contextWriter struct {
	ctx context.Context
	w   io.Writer
}

func (w contextWriter) Write(p []byte) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	return w.w.Write(p)
}
