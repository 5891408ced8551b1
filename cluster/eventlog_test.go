package cluster

import (
	"fmt"
	"log/slog"
	"slices"
	"testing"

	"berth/cluster/eventlog"
	"berth/state"
)

// forgetfulLog drops a range of events, as a state does that gets more events than it can store.
type forgetfulLog struct {
	*eventlog.Log
	after, until uint64
}

func (l forgetfulLog) Add(events []state.EventRecord) {
	l.Log.Add(slices.DeleteFunc(events, func(e state.EventRecord) bool { return e.Seq > l.after && e.Seq <= l.until }))
}

// The export of the first server has no loop, so only the snapshot writes its events. The second server copies the
// events that its state lacks.
func TestEventsAreCopiedBetweenServers(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		dir := t.TempDir()
		id, err := LoadNodeID(dir)
		if err != nil {
			t.Fatal(err)
		}
		complete := eventlog.New(t.TempDir(), slog.Default())
		first := startUnready(t, Config{Dir: dir, NodeID: id, Name: "host-1",
			Listen: "127.0.0.1:0", Timers: fastTimers, RaftMultiplier: testMultiplier, EventLog: complete})
		waitReady(t, first.Cluster)
		first.propose(initCluster(), system)
		for i := range 20 {
			first.propose(createWorkspace(fmt.Sprintf("ws-%d", i)), admin)
		}
		late := startJoined(t, "host-2", first.invite("server", 1))
		if err := first.raft.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		want, err := complete.Read(1)
		if err != nil || len(want) < 20 {
			t.Fatalf("%d events before the snapshot, %v", len(want), err)
		}
		cfg, copied := late.restartConfig(), eventlog.New(t.TempDir(), slog.Default())
		late.stop()
		cfg.EventLog = forgetfulLog{copied, 3, 15}
		late = startUnready(t, cfg)
		go func() { _ = copied.Run(t.Context(), late.Cluster, cfg.NodeID) }()
		eventually(t, "all events on the second server", func() bool {
			got, _ := copied.Read(1)
			return len(got) >= len(want) && slices.EqualFunc(got[:len(want)], want, func(a, b state.EventRecord) bool { return a.Seq == b.Seq && a.ID == b.ID })
		})
	})
}
