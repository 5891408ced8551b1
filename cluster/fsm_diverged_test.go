package cluster

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"berth/cluster/digest"
	"berth/model"
	"berth/state"
	"berth/state/statetest"
)

// If a bit flips in the memory of a server, in a row that no entry touches, the server stops
// and tells how it can join again. The other servers go on.
func TestDivergedServerStops(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		for _, leads := range []bool{false, true} {
			all := startThree(t)
			all[0].propose(createWorkspace("ws-rots"), admin)
			wrong := leader(t, all)
			if !leads {
				wrong = without(all, wrong)[0]
			}
			if _, err := wrong.Consistent(context.Background()); err != nil { // waits until the server has the workspace
				t.Fatal(err)
			}
			wrong.fsm.digests.Wait()
			wrong.View().Workspace("ws-rots").Description = new("r0t")

			rest, term := without(all, wrong), wrong.Status().Term
			var err error
			for i, ended := 0, false; !ended; i++ {
				text := fmt.Sprint(i)
				// If the wrong server leads, it may end during this write.
				_, failed := rest[i%2].Propose(context.Background(), &state.UpdateWorkspace{ID: "ws-default", Description: &text}, admin)
				if failed != nil && (!leads || model.CodeOf(failed) != model.CodeUnavailable) {
					t.Fatal(failed)
				}
				select {
				case err = <-wrong.ended:
					ended = true
				default:
				}
			}
			const way = "Run berthd rejoin"
			if err == nil || !strings.Contains(err.Error(), "diverged from the majority") || !strings.Contains(err.Error(), way) {
				t.Errorf("Run of the wrong one ended with %v", err)
			}
			if !leads {
				eventually(t, "the leader says why the server is gone", func() bool {
					servers, _ := rest[0].Servers(context.Background())
					return rest[0].Status().Term != term || // only the leader of that term knows the reason
						slices.ContainsFunc(servers, func(s model.Server) bool {
							return s.Node == wrong.cfg.NodeID && strings.Contains(s.Message, "On that node, run: berthd rejoin")
						})
				})
			}
			cfg := wrong.cfg
			cfg.Store = state.New()
			if _, err := Open(cfg); err == nil || !strings.Contains(err.Error(), "no longer usable") || !strings.Contains(err.Error(), way) {
				t.Errorf("its next start gave %v", err)
			}
			for _, c := range rest {
				eventually(t, c.cfg.Name+" goes on with the state of most servers", func() bool {
					view, err := c.Consistent(context.Background())
					return err == nil && view.Workspace("ws-rots").Description == nil
				})
			}
		}
	})
}

// A server that applied entries with another build, before an upgrade, has other words in its state. It goes on.
func TestOtherWordsAreNotDiverged(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		all := startThree(t)
		first := leader(t, all)
		first.propose(createWorkspace("ws-words"), admin)

		upgraded := without(all, first)[0]
		view, err := upgraded.Consistent(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		upgraded.fsm.digests.Wait()
		events, err := view.Events("")
		if err != nil {
			t.Fatal(err)
		}
		for e := range events {
			e.Message = "In other words, " + e.Message
		}

		// Write until both servers have a digest of the same later state.
		var sums []string
		for i := 0; sums == nil; i++ {
			first.propose(&state.UpdateWorkspace{ID: "ws-default", Description: new(fmt.Sprint(i))}, admin)
			for _, own := range upgraded.fsm.digests.Latest() {
				for _, other := range first.fsm.digests.Latest() {
					if own.Index == other.Index && own.Index > view.Index() {
						sums = []string{own.Sum, other.Sum}
					}
				}
			}
		}
		if sums[0] != sums[1] {
			t.Errorf("the digests differ: %v", sums)
		}

		// The leader compares the digests each time that it has polled the servers.
		time.Sleep(time.Minute) // simulated
		select {
		case err := <-upgraded.ended:
			t.Errorf("the server stopped: %v", err)
		default:
		}
	})
}

// A server that has to stop and doesn't answer doesn't keep the leader from watching the other servers.
func TestDivergedServerHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		silent := transportFunc(func(r *http.Request) (*http.Response, error) {
			<-r.Context().Done()
			return nil, r.Context().Err()
		})
		wantCode(t, stopDivergedServer(t.Context(), &http.Client{Transport: silent}, digest.Digest{}), model.CodeUnavailable)
	})
}

// A server stops only if it has another digest at the index of the majority's digest.
func TestEqualStateIsNotDiverged(t *testing.T) {
	store, digests := statetest.New(), digest.NewDigester(time.Second, nil)
	store.MustPropose(t, initCluster(), system, time.Now())
	digests.Start(store.Store)
	digests.Wait()
	c, own := &Cluster{fsm: &fsm{digests: digests}}, digests.Latest()[0]
	for _, majority := range []digest.Digest{own, {Index: own.Index + 1, Sum: "other"}} {
		_, err := c.handleDiverged(t.Context(), majority)
		wantCode(t, err, model.CodeConflict)
	}
}
