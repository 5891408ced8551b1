package simrack

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"berth/cluster/gpuhistory"
	"berth/cluster/notify/send"
	"berth/model"
	"berth/model/timeline"
	"berth/test/support/tier"
)

// The leader dies while a target holds back its answer to the second notification. The next leader sends this
// notification again with the same id, and then the others in their order.
func TestNotificationsSurviveLeaderFailure(t *testing.T) {
	tier.Gate(t)
	var mu sync.Mutex
	var jobs, ids []string
	notify := func(ctx context.Context, m send.Message) error {
		mu.Lock()
		jobs, ids = append(jobs, strings.Fields(m.Title)[2]), append(ids, m.ID)
		held := len(ids) == 2
		mu.Unlock()
		if held {
			<-ctx.Done()
		}
		return ctx.Err()
	}
	Run(t, Config{Servers: 3, Notify: notify}, func(t *testing.T, r *Rack) {
		leader := r.Leader()
		other := Without(r.Hosts, leader)[0]
		cordon(other, leader)
		anna := other.AddMember("anna")
		_, err := anna.Client().AddTarget(t.Context(), model.AddTargetRequest{URL: "https://hook.example.org", On: []model.NotificationKind{model.NotifyEnded}})
		r.Must(err)
		notifyAnna := func(name string) {
			submit(anna, name, "--", "sleep", "100")
			other.Berth("rm", name, "--yes")
		}
		await := func(want ...string) {
			t.Helper()
			r.Within(time.Minute, func(context.Context) error {
				mu.Lock()
				defer mu.Unlock()
				if !slices.Equal(jobs, want) || len(ids) > 2 && ids[1] != ids[2] {
					return fmt.Errorf("received %q with the ids %q", jobs, ids)
				}
				return nil
			})
		}
		notifyAnna("j1")
		notifyAnna("j2")
		notifyAnna("j3")
		await("j1", "j2")
		r.Kill(leader)
		notifyAnna("j4")
		await("j1", "j2", "j2", "j3", "j4")
	})
}

// The leader and the worker die. The other servers show the worker as down, with its past. The old leader comes back
// without its history, and gets the history from the other servers: the state lacks the name of a deleted instance.
func TestTimelineSurvivesLeaderFailure(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 3, Workers: 1}, func(t *testing.T, r *Rack) {
		leader, worker := r.Leader(), r.Workers()[0]
		other := Without(r.Servers(), leader)[0]
		await := func(at *Host, holds func(timeline.NodeLanes) bool) {
			t.Helper()
			r.Within(2*time.Minute, func(ctx context.Context) error {
				answer, err := at.Client().Timeline(ctx, timeline.Query{})
				if err == nil && !slices.ContainsFunc(answer.Nodes, holds) {
					err = fmt.Errorf("%+v", answer.Nodes)
				}
				return err
			})
		}
		hasRun := func(h timeline.NodeLanes) bool { return len(h.Runs) == 1 && h.Runs[0].Name == "lab" }
		hasEndedRun := func(h timeline.NodeLanes) bool {
			return hasRun(h) && h.Runs[0].Instance == "" && !h.Runs[0].Until.IsZero()
		}
		startLab(r, worker)
		await(other, hasRun)
		other.Berth("rm", "lab", "--yes")
		await(other, hasEndedRun)

		r.Kill(leader, worker)
		await(other, func(h timeline.NodeLanes) bool {
			return hasEndedRun(h) && slices.ContainsFunc(h.Outages, func(o timeline.Outage) bool { return o.Kind == timeline.Down && o.Until.IsZero() })
		})
		r.Must(os.RemoveAll(filepath.Join(leader.Dir, gpuhistory.FileName)))
		leader.Start()
		await(leader, hasEndedRun)
	})
}
