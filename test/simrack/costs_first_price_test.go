package simrack

import (
	"testing"
	"time"

	"berth/model"
	"berth/runtime"
)

// centPerSecond is an hourly price, in USD, that makes a run's cost easy to compare with a time.
const centPerSecond = "36"

// checkPaidFor checks that the latest run of an instance has cost a cent for each second of want.
func checkPaidFor(t *testing.T, r *Rack, name string, want, tolerance time.Duration) {
	t.Helper()
	run, err := r.Hosts[0].LatestRun(t.Context(), name)
	r.Must(err)
	if paid := time.Duration(run.Cost) * time.Second / 10_000; (paid - want).Abs() > tolerance {
		t.Errorf("%s has paid for %s, want %s", name, paid, want)
	}
}

// Work that started without a price pays from the first price on, even if its node is cut off just then.
func TestFirstPriceAppliesToRunningWork(t *testing.T) {
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		server, worker := r.Hosts[0], r.Hosts[1]
		names := map[*Host]string{}
		for _, name := range []string{"a", "b"} {
			submit(server.User, name, "--gpus", "2", "--", "sleep", "infinity")
			_, host := server.AwaitRunning(name, 1)
			names[host] = name
		}
		server.Berth("workspace", "set", "default", "--daily-budget", "1000")
		r.CutOff(worker)
		time.Sleep(151 * time.Second)

		server.Berth("admin", "price", "set", "gpu", "a100", "18")
		pricedAt := time.Now()
		time.Sleep(2 * time.Minute)
		r.Net.Heal()
		time.Sleep(time.Minute)

		for _, name := range names {
			if run, _ := server.AwaitRunning(name, 1); run.PaidUntil.IsZero() {
				t.Errorf("the budget gives %s no deadline", name)
			}
			server.Await(`Earlier rate: \$0.00/h until`, "get", name)
			paid := time.Since(pricedAt)
			server.Berth("stop", name, "--wait")
			checkPaidFor(t, r, name, paid, 500*time.Millisecond)
		}
	})
}

// Every rank of a running gang pays from the first price on, and the job's budget covers them together.
func TestFirstPriceAppliesToRunningGang(t *testing.T) {
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		server := r.Hosts[0]
		ranks := []string{"train-0", "train-1"}
		submit(server.User, "train", "--gang", "2", "--gpus", "2", "--", "sleep", "infinity")
		for _, rank := range ranks {
			server.AwaitRunning(rank, 1)
		}
		server.Berth("set", "train", "--budget", "6")
		time.Sleep(151 * time.Second)

		server.Berth("admin", "price", "set", "gpu", "a100", "18")
		time.Sleep(4 * time.Minute)
		for _, rank := range ranks {
			server.AwaitRunning(rank, 1)
			checkPaidFor(t, r, rank, 4*time.Minute, model.HeartbeatInterval+time.Second)
		}

		// SIGTERM comes one grace period before the money runs out.
		time.Sleep(2 * time.Minute)
		server.Await(`Reason: [a-z ]*budget exceeded`, "get", "train")
		for _, rank := range ranks {
			checkPaidFor(t, r, rank, 285*time.Second, 16*time.Second)
		}
	})
}

// A running service pays from the first price until it sleeps, and again once a request wakes it.
func TestFirstPriceAppliesToRunningService(t *testing.T) {
	withModelServers(t, Config{Servers: 1}, func(t *testing.T, m *modelServers) {
		server := m.Hosts[0]
		anna := server.AddMember("anna")
		upService(anna, "qwen", "--gpus", "1")
		server.AwaitRunning("qwen", 1)
		time.Sleep(91 * time.Second)

		server.Berth("admin", "price", "set", "gpu", "a100", centPerSecond)
		pricedAt := time.Now()
		time.Sleep(5 * time.Minute)
		awaitSleep(server.User, "qwen")
		time.Sleep(time.Minute)
		slept, err := server.LatestRun(t.Context(), "qwen")
		m.Must(err)
		checkPaidFor(t, m.Rack, "qwen", slept.Times.Ended.Sub(pricedAt), time.Second)

		wantResponse(t, anna.ask("qwen", ""), `^200`)
		woken, _ := server.AwaitRunning("qwen", 2)
		checkPaidFor(t, m.Rack, "qwen", time.Since(woken.Times.Starting), 3*time.Second)
	})
}

// Once running work has a price, its budget warns it and stops it.
func TestFirstPriceIsLimitedByBudgets(t *testing.T) {
	for budget, command := range map[string][]string{
		"workspace": {"workspace", "set", "default", "--daily-budget", "3"},
		"job":       {"set", "early", "--budget", "3"},
	} {
		t.Run(budget, func(t *testing.T) {
			Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
				server := r.Hosts[0]
				submit(server.User, "early", "--gpus", "1", "--", "sleep", "infinity")
				server.AwaitRunning("early", 1)
				server.Berth(command...)
				time.Sleep(time.Minute)

				server.Berth("admin", "price", "set", "gpu", "a100", centPerSecond)
				time.Sleep(4 * time.Minute)
				server.AwaitRunning("early", 1)
				server.Await(`will stop`, "get", "early")

				// SIGTERM comes one grace period before the money runs out.
				time.Sleep(2 * time.Minute)
				server.Await(`Reason: [a-z ]*budget exceeded`, "get", "early")
				checkPaidFor(t, r, "early", 285*time.Second, 16*time.Second)
			})
		})
	}
}

// No rank of a gang pays while one of them waits for its node's disk.
func TestGangWaitsForDiskSpaceForFree(t *testing.T) {
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		server, worker := r.Hosts[0], r.Hosts[1]
		server.Berth("admin", "price", "set", "gpu", "a100", "18")
		for range 8 {
			worker.Containers.FailNext("Create", runtime.ErrNoSpace)
		}
		submit(server.User, "train", "--gang", "2", "--gpus", "2", "--", "sleep", "infinity")
		time.Sleep(3*time.Minute + 30*time.Second)
		server.Await(`disk space on node `+worker.Name, "get", "train-1")

		for _, name := range []string{"train-0", "train-1"} {
			run, _ := server.AwaitRunning(name, 1)
			if run.Unused != (model.UnusedTime{}) || run.ChargedMS > time.Since(run.Times.Starting).Milliseconds()+1000 {
				t.Errorf("%s is charged for %d ms: %+v", name, run.ChargedMS, run.Unused)
			}
		}
	})
}
