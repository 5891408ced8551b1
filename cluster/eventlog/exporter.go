package eventlog

import (
	"context"
	"slices"
	"time"

	"berth/model"
	"berth/state"
)

// Cluster is the part of a server that Run needs.
type Cluster interface {
	View() state.View
	// EventsOf returns the result of Log.Read on another server.
	EventsOf(ctx context.Context, server string, from uint64) ([]state.EventRecord, error)
}

// Run writes events until ctx ends, and copies missing events from the other servers. node is the id of this server.
// Run always returns nil, because no failure of the export is a reason to end the daemon.
func (l *Log) Run(ctx context.Context, c Cluster, node string) error {
	go func() { // not awaited, because a disk can hang
		e := exporter{Log: l, cluster: c, node: node}
		for ctx.Err() == nil {
			select {
			case <-ctx.Done():
			case <-time.After(e.step(ctx, time.Now())):
			}
		}
	}()
	<-ctx.Done()
	return nil
}

// exporter is the state of Run. Events have consecutive numbers. This server lacks some, for example, after it has got
// a Raft snapshot instead of their log entries. The exporter asks the other servers for them until gapTimeout.
type exporter struct {
	*Log
	cluster Cluster
	node    string

	missing      uint64 // number of the event that is searched for; 0: none
	missingSince time.Time
}

// step writes what can be written, and returns the pause before the next step.
func (e *exporter) step(ctx context.Context, now time.Time) time.Duration {
	missing, err := e.lockAndWrite(nil, false)
	if missing != e.missing {
		e.missing, e.missingSince = missing, now
	}
	if missing > 0 {
		copied := e.askServers(ctx, missing)
		// A server that seems to be alone waits too: while it replays its Raft log, its state may not have the other
		// servers yet.
		isOver := ctx.Err() == nil && now.Sub(e.missingSince) >= gapTimeout
		if missing, err = e.lockAndWrite(copied, isOver); err == nil && missing != e.missing {
			return 0
		}
	}
	if missing > 0 || err != nil {
		return retryInterval
	}
	return writeInterval
}

// lockAndWrite writes the events of another server, and then the events that this server has queued. With acceptGap, the
// missing events before the earliest known event are given up. missing is the number of the first event that is still
// missing; 0: none.
func (e *exporter) lockAndWrite(copied []state.EventRecord, acceptGap bool) (missing uint64, err error) {
	e.writer <- struct{}{} // takes the lock
	defer func() { e.setProblem(err); <-e.writer }()
	if missing, err = e.writeQueue(); missing == 0 {
		return 0, err
	}
	// Only events before the first queued event are needed. The other server may have sent later events too.
	next := e.batch[0]
	copied = slices.DeleteFunc(copied, func(r state.EventRecord) bool { return r.Seq >= next.Seq })
	if len(copied) > 0 {
		next = copied[0]
	}
	if acceptGap && next.Seq > missing {
		if err := e.writeGap(next); err != nil {
			return 0, err
		}
	}
	if _, err := e.write(copied); err != nil {
		return 0, err
	}
	return e.writeQueue()
}

// askServers asks the other servers for the events with the number from or higher, and returns the answer that begins
// with the lowest number.
func (e *exporter) askServers(ctx context.Context, from uint64) (best []state.EventRecord) {
	for n := range e.cluster.View().Nodes() {
		if n.Role != model.NodeServer || n.ID == e.node {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, copyTimeout)
		events, err := e.cluster.EventsOf(ctx, n.ID, from)
		cancel()
		switch {
		case err != nil:
			e.log.Debug("failed to fetch missing events from peer", "server", n.Name, "error", err)
		case len(events) > 0 && events[0].Seq == from:
			return events
		case len(events) > 0 && (best == nil || events[0].Seq < best[0].Seq):
			best = events
		}
	}
	return best
}
