package simrack

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/runtime"
	"berth/runtime/crilog"
	"berth/test/support/tier"
)

// trainShapes has the flags for each shape of a job named train, and one of its containers.
var trainShapes = map[string]struct {
	flags     []string
	container string
}{
	"job":   {nil, "train"},
	"array": {[]string{"--array", "0-1"}, "train_1"},
	"gang":  {[]string{"--gang", "2"}, "train-1"},
	"sweep": {[]string{"--array", "0-1", "--gang", "2"}, "train_1-1"},
}

func TestDependentsGetTheLatestResults(t *testing.T) {
	tier.Gate(t)
	for name, shape := range trainShapes {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{Servers: 1, Programs: pipeline}, func(t *testing.T, r *Rack) {
				root, anna := r.Hosts[0], r.Hosts[0].AddMember("anna")
				wantLatest := func() {
					t.Helper()
					run, err := anna.LatestRun(t.Context(), "prep")
					r.Must(err)
					wantInputs(anna, "eval", "prep/model.pt="+run.ID)
					if out := anna.Berth("ps", "-a"); strings.Contains(out, "stale") {
						t.Error(out)
					}
				}
				submit(anna, "prep", "--", "score", "0.5")
				submit(anna, "train", slices.Concat(shape.flags, []string{"--after", "prep", "--", "collect"})...)
				submit(anna, "eval", "--after", "train", "--", "collect")
				wantLatest()
				anna.Berth("start", "eval", "train", "prep")
				wantLatest()

				submit(anna, "prep", waits, "--", "score", "0.4")
				anna.Await("stale inputs", "ps", "-a")
				anna.Await("prep-v1:ok met.*stale", "get", "train")
				if out := anna.Berth("start", "eval"); !strings.Contains(out, "train, which has stale inputs") {
					t.Errorf("no warning: %s", out)
				}
				anna.Berth("wait", "eval")
				anna.Berth("start", "eval", "train", "prep")
				wantLatest()

				// prep is rerun or replaced while train is queued, or placed but not started.
				for _, rerun := range []func(){func() { anna.Berth("start", "prep", "--yes") }, func() { submit(anna, "prep", "--", "score", "0.3") }} {
					for _, verb := range []string{"cordon", "uncordon"} {
						anna.Berth("start", "prep", "--yes")
						anna.Berth("wait", "prep")
						root.Berth("admin", "node", verb, root.Name)
						_, err := anna.Client().StartInstance(t.Context(), "train")
						r.Must(err)
						rerun()
						root.Berth("admin", "node", "uncordon", root.Name)
						anna.Berth("wait", "train")
						if verb == "uncordon" && strings.Contains(anna.Berth("get", "train"), "stale") { // it won the race
							anna.Berth("start", "train")
						}
						anna.Berth("start", "eval")
						wantLatest()
					}
				}
			})
		})
	}
}

func TestOnlyARerunClearsStaleInputs(t *testing.T) {
	tier.Gate(t)
	for name, shape := range trainShapes {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{Servers: 1, Programs: pipeline}, func(t *testing.T, r *Rack) {
				u := r.Hosts[0].User
				wantStaleUntilRerun := func(loss string) {
					t.Helper()
					u.Await("stale inputs", "ps", "-a")
					u.Berth("start", "train")
					u.Berth("wait", "train")
					wantInputs(u, shape.container, `prep/metrics.json={"loss":`+loss)
				}
				submit(u, "prep", "--", "score", "0.5")
				submit(u, "train", slices.Concat(shape.flags, []string{"--after", "prep", waits, "--", "collect"})...)
				submit(u, "prep", waits, "--", "score", "0.4")
				u.Berth("set", "train", "--after", "prep")
				wantStaleUntilRerun("0.4")
				u.Berth("rm", "prep", "--wait")
				submit(u, "prep", waits, "--", "score", "0.3")
				wantStaleUntilRerun("0.3")
			})
		})
	}
}

func TestTransferKeepsTheLayoutOfResults(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Programs: pipeline}, func(t *testing.T, r *Rack) {
		anna, bob := r.Hosts[0].AddMember("anna"), r.Hosts[0].AddMember("bob")
		submit(anna, "grid", "--array", "0-1", "--gang", "2", waits, "--", "score", "0.5")
		dir := t.TempDir()
		anna.Berth("job", "results", "grid", dir)
		if table, err := os.ReadFile(dir + "/jobs.csv"); !strings.Contains(string(table), "1-0,SUCCEEDED,0,1,0.5") {
			t.Errorf("jobs.csv: %s, %v", table, err)
		}
		r.Hosts[0].Berth("transfer", "anna/grid", "--to", "bob", "--yes")
		submit(bob, "eval", "--after", "grid", "--", "collect")
		wantInputs(bob, "eval", "grid/0-0/model.pt", "grid/1-1/model.pt")
	})
}

func TestDependentIsSkippedIfItsDependencyCannotStart(t *testing.T) {
	Run(t, Config{Servers: 1, Programs: pipeline}, func(t *testing.T, r *Rack) {
		u := r.Hosts[0].User
		submit(u, "prep", "--array", "0", "--", "collect")
		submit(u, "train", "--after", "prep", waits, "--", "collect")
		before := u.Berth("ps", "--runs", "-o", "name")
		if out, err := u.TryBerth(t.Context(), "start", "train", "prep"); err == nil || !strings.Contains(out, "prep") {
			t.Errorf("%v: %s", err, out)
		}
		if after := u.Berth("ps", "--runs", "-o", "name"); after != before {
			t.Errorf("runs after the refusal:\n%s\nwant:\n%s", after, before)
		}
	})
}

func TestLogsFollowRestarts(t *testing.T) {
	tier.Gate(t)
	programs := map[string]Program{"crash": func(_ context.Context, spec runtime.Spec) int {
		if os.WriteFile(spec.LogPath, crilog.Append(nil, time.Now(), crilog.Stdout, []byte("epoch 1\n")), 0o600) == nil {
			time.Sleep(2 * time.Second)
		}
		return 1
	}}
	for name, shape := range trainShapes {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{Servers: 1, Programs: programs}, func(t *testing.T, r *Rack) {
				anna, bob := r.Hosts[0].AddMember("anna"), r.Hosts[0].AddMember("bob")
				submit(anna, "train", slices.Concat(shape.flags, []string{"--restart", "on-failure:2", "--", "crash"})...)
				if out, err := bob.TryBerth(t.Context(), "logs", "-f", "anna/"+shape.container); err == nil {
					t.Errorf("bob follows a private log: %s", out)
				}
				anna.Berth("set", "train", "--access", "results=members")
				out := bob.Berth("logs", "-f", "anna/"+shape.container)
				if strings.Count(out, "epoch 1") != 3 || !strings.Contains(out, "starting attempt 3") || strings.Contains(out, "warning") {
					t.Error(out)
				}
			})
		})
	}
}

func TestRelativePathsAfterTransfer(t *testing.T) {
	tier.Gate(t)
	programs := map[string]Program{"save": func(_ context.Context, spec runtime.Spec) int {
		if err := os.WriteFile(HostPath(spec, "/workspace/last.pt"), []byte("weights"), 0o600); err != nil {
			panic(err)
		}
		time.Sleep(2 * time.Second)
		return 1 // only failed tasks keep their files
	}}
	for name, shape := range trainShapes {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{Servers: 1, Programs: programs}, func(t *testing.T, r *Rack) {
				anna, bob := r.Hosts[0].AddMember("anna"), r.Hosts[0].AddMember("bob")
				submit(anna, "train", slices.Concat(shape.flags, []string{"--", "save"})...)
				anna.Await("Status: FAILED", "get", "train")
				anna.Await("weights", "cp", shape.container+":last.pt", "-")
				r.Hosts[0].Await("", "transfer", "anna/train", "--to", "bob")
				bob.Await("weights", "cp", shape.container+":last.pt", "-")
			})
		})
	}
}

// berthd clear removes the containers while berthd is stopped.
func TestNotebookRestartsAfterItsContainerWasRemoved(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		h := r.Hosts[0]
		h.Berth("up", "-d", "nb", "--image", Image, "--gpus", "1", "--", "sleep", "infinity")
		run, _ := h.AwaitRunning("nb", 1)
		h.Stop()
		h.Containers.Vanish(run.ID)
		r.Must(h.Containers.Delete(t.Context(), run.ID))
		h.Start()
		h.AwaitRunning("nb", 2)
	})
}

func TestRerunOfSucceededJobNeedsConfirmation(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Programs: pipeline}, func(t *testing.T, r *Rack) {
		u := r.Hosts[0].User
		submit(u, "prep", waits, "--", "score", "0.5")
		submit(u, "train", "--after", "prep", waits, "--", "collect")
		submit(u, "pair", "--gang", "2", waits, "--", "score", "0.5")
		submit(u, "grid", "--array", "0-1", waits, "--", "score", "0.5")
		before := u.do("ps -a --runs -o name")

		const asks = "add --yes"
		u.wantRefusals("start prep", asks, "restart prep", asks, "start prep --description changed", asks, "start train", asks,
			"start pair", asks, "start grid_1", asks, "start prep train pair", asks, "start grid", "already succeeded")
		if u.do("ps -a --runs -o name") != before || strings.Contains(u.do("get prep"), "changed") {
			t.Error("a refused start had an effect")
		}

		// A pipeline and a job with stale inputs need no confirmation.
		for _, line := range []string{"start train prep", "start prep --yes", "start train", "restart pair -y"} {
			u.do(line)
			u.do("wait " + strings.Fields(line)[1])
		}
	})
}
