package cluster

import (
	"fmt"
	"testing"
	"time"

	"berth/state"
	"berth/test/support/tier"
)

// After a write through any server, all servers show the write before Raft itself would have
// told the followers about the commit. The time is simulated.
func TestFollowersLearnCommitAtOnce(t *testing.T) {
	tier.Invariant(t)
	testThreeServers(t, func(t *testing.T, w *simWorld) {
		w.leader()
		commitTimeout := Config{Timers: simTimers}.withDefaults().raftConfig(nil).CommitTimeout
		for i := range 30 {
			id, start := fmt.Sprintf("ws-new-%d", i), time.Now()
			if _, err := w.servers[w.ids[i%3]].Propose(t.Context(), createWorkspace(id), admin); err != nil {
				t.Fatal(err)
			}
			for _, other := range w.ids {
				if w.servers[other].Current(t.Context()).Workspace(id) == nil {
					t.Errorf("%s doesn't show what %s acknowledged", other, w.ids[i%3])
				}
			}
			if took := time.Since(start); took >= commitTimeout {
				t.Errorf("write %d and its reads took %s", i, took)
			}
		}
	})
}

// Goroutines that wait for a change of a follower's state, such as requests of nodes for their work,
// see a write before Raft itself would have told the follower about the commit.
func TestFollowersAnnounceChangesAtOnce(t *testing.T) {
	testThreeServers(t, func(t *testing.T, w *simWorld) {
		leads := w.leader()
		commitTimeout := Config{Timers: simTimers}.withDefaults().raftConfig(nil).CommitTimeout
		for i := range 10 {
			time.Sleep(time.Second) // the cluster is idle
			id, start := fmt.Sprintf("ws-new-%d", i), time.Now()
			if _, err := w.servers[leads].Propose(t.Context(), createWorkspace(id), admin); err != nil {
				t.Fatal(err)
			}
			for _, other := range w.ids {
				for view := w.servers[other].View(); view.Workspace(id) == nil; view = w.servers[other].View() {
					if err := view.Wait(t.Context(), state.TopicWorkspaces); err != nil {
						t.Fatal(err)
					}
				}
			}
			if took := time.Since(start); took >= commitTimeout {
				t.Errorf("write %d reached the followers after %s", i, took)
			}
		}
	})
}
