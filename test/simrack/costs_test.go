package simrack

import (
	"testing"
	"time"

	"berth/model"
	"berth/runtime/runtimetest"
	"berth/test/support/tier"
)

// A run on a host that loses its power is charged up to the last sign of life that any server knows.
func TestLostRunIsCharged(t *testing.T) {
	tier.Invariant(t)
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		server, worker := r.Hosts[0], r.Hosts[1]
		server.Berth("admin", "price", "set", "gpu", "a100", "2")
		runs := map[*Host]*model.Run{}
		for _, name := range []string{"a", "b"} {
			submit(server.User, name, "--gpus", "2", "--", "sleep", "infinity")
			run, host := server.AwaitRunning(name, 1)
			runs[host] = run
		}
		wantCharged := func(h *Host, unpaid time.Duration, end func()) {
			t.Helper()
			worked := time.Since(runs[h].Times.Running)
			r.PowerOff(h)
			end()
			server.Await(`"phase": "lost"`, "get", runs[h].Instance, "-o", "json")
			run, err := server.Client().Runs.Get(t.Context(), runs[h].ID)
			r.Must(err)
			if run.ChargedMS < (worked-unpaid).Milliseconds() || run.ChargedMS > (worked+time.Second).Milliseconds() {
				t.Errorf("the run on %s has worked for %s, and is charged for %d ms", h.Name, worked, run.ChargedMS)
			}
		}
		time.Sleep(80 * time.Second)
		wantCharged(worker, 3*time.Second, func() { server.Await("", "admin", "node", "fence", worker.Name, "--yes") })
		wantCharged(server, 65*time.Second, server.Start)
	})
}

// The registry of a member never finishes the image for one host. Her gang pays for all GPUs, and then gives them back.
func TestStalledPullIsChargedAndEnds(t *testing.T) {
	tier.Gate(t)
	tier.Invariant(t)
	const image = "registry.example.org/mallory/slow:1"
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		server := r.Hosts[0]
		for _, h := range r.Hosts {
			h.Containers.Offer(runtimetest.Remote{Reference: image, Build: "1"})
		}
		defer server.Containers.Block("Unpack")()
		server.Berth("admin", "price", "set", "gpu", "a100", "2")
		server.Berth("workspace", "set", "default", "--daily-budget", "100")
		mallory := server.AddMember("mallory")
		submit(mallory, "hog", "--image", image, "--gang", "2", "--gpus", "2", "--max-duration", "30s", "--", "sleep", "1")
		time.Sleep(11 * time.Minute)
		submit(server.User, "next", "--gang", "2", "--gpus", "2", "--", "sleep", "infinity")
		server.AwaitRunning("next-0", 1)
		mallory.Await("startup timed out .*max duration is 30s", "get", "hog")
		for _, name := range []string{"hog-0", "hog-1"} {
			run, err := mallory.LatestRun(t.Context(), name)
			r.Must(err)
			if run.Attempt != 1 || run.Cost < model.Cost(run.Rate, 9*60_000) {
				t.Errorf("run %d of %s is charged for %d ms", run.Attempt, name, run.ChargedMS)
			}
		}
	})
}

// With the prices and budgets of the README, a day pays for three members of two hours. Other work gets the rest.
func TestSweepStartsWhatCanFinish(t *testing.T) {
	Run(t, Config{Servers: 1, GPUs: 8}, func(t *testing.T, r *Rack) {
		server := r.Hosts[0]
		server.Berth("admin", "price", "set", "gpu", "a100", "2.50")
		server.Berth("admin", "price", "set", "cpu", "0.01")
		server.Berth("workspace", "set", "default", "--daily-budget", "100", "--user-daily-budget", "20", "--spending-limit", "1000")
		anna := server.AddMember("anna")
		submit(anna, "sweep", "--array", "0-7", "--gpus", "1", "--max-duration", "2h", "--", "sleep", "30")
		submit(anna, "short", "--gpus", "1", "--max-duration", "1h", waits, "--", "sleep", "5")
		anna.Await("3 running, 5 pending", "get", "sweep")
		anna.Await(`needs up to \$5.12 to run for 2h`, "get", "sweep_3")
		anna.Berth("wait", "sweep") // members that end early give their money back

		submit(anna, "unknown", "--array", "0-7", "--gpus", "1", "--", "sleep", "5")
		anna.Await(`needs up to \$10.24 to run for 4h.* shorter --max-duration`, "get", "unknown_1")
		anna.Berth("wait", "unknown")
	})
}
