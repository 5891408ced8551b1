package simrack

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/cluster/notify/send"
	"berth/test/support/tier"
)

func TestGuaranteeHoldsUnderClusterLimits(t *testing.T) {
	tier.Gate(t)
	for limit, gpus := range map[string]string{"gpus": "1", "max-concurrent-runs": "0"} {
		t.Run(limit, func(t *testing.T) {
			Run(t, Config{Servers: 1, GPUs: 4}, func(t *testing.T, r *Rack) {
				root, anna := r.Hosts[0].User, r.Hosts[0].AddMember("anna")
				root.Berth("workspace", "create", "v")
				root.Berth("workspace", "set", "v", "--guaranteed-gpus", "3")
				root.Berth("admin", "cluster", "set", "--"+limit, "4")
				submit(anna, "sweep", "--array", "0-5", "--gpus", gpus, "--cpus", "0.1", "--", "train")
				anna.AwaitRunning("sweep_3", 1)
				root.Berth("admin", "cluster", "set", "--"+limit, "3")
				submit(root, "mine", "-w", "v", "--gang", "2", "--gpus", "1", "--", "train")
				time.Sleep(time.Minute)
				root.Await("mine root RUNNING", "ps", "-w", "v")
				anna.Await("1 running, 5 pending", "ps")
				root.Berth("up", "-d", "nb", "-w", "v", "-t", "shell", "--image", Image, "--gpus", "1")
				time.Sleep(time.Minute)
				root.Await("nb root RUNNING", "ps", "-w", "v")
			})
		})
	}
}

func TestPreemptibleWorkGivesUpItsBudget(t *testing.T) {
	tier.Gate(t)
	for name, c := range map[string]struct{ low, victim, high, started string }{
		"gang for job":   {"--gang 2", "low-1", "--max-duration 2h", "high"},
		"sweep for gang": {"--array 0-3", "low_1", "--gang 2 --max-duration 8h", "high-1"},
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{Servers: 1, GPUs: 4}, func(t *testing.T, r *Rack) {
				root, anna, bob := r.Hosts[0].User, r.Hosts[0].AddMember("anna"), r.Hosts[0].AddMember("bob")
				root.Berth("admin", "price", "set", "gpu", "a100", "1")
				root.Berth("workspace", "set", "default", "--daily-budget", "20")
				submit(anna, "low", strings.Fields(c.low+" --gpus 1 --max-duration 9h50m --preemptible --priority -1 -- train")...)
				anna.AwaitRunning(c.victim, 1)
				submit(bob, "equal", "--gpus", "1", "--max-duration", "2h", "--priority", "-1", "--", "train")
				time.Sleep(20 * time.Second)
				anna.AwaitRunning(c.victim, 1)
				bob.Berth("stop", "equal")

				submit(bob, "high", strings.Fields(c.high+" --gpus 1 -- train")...)
				bob.AwaitRunning(c.started, 1)
				bob.Berth("stop", "high")
				anna.AwaitRunning(c.victim, 2)
			})
		})
	}
}

func TestOwnerHearsOnceOfStuckJobs(t *testing.T) {
	tier.Gate(t)
	titles := make(chan string, 100)
	notify := func(_ context.Context, m send.Message) error { titles <- m.Title; return nil }
	Run(t, Config{Servers: 1, Workers: 1, GPUs: 2, Notify: notify}, func(t *testing.T, r *Rack) {
		root, anna := r.Hosts[0].User, r.Hosts[0].AddMember("anna")
		anna.Berth("notify", "add", "--on", "failed", "https://example.org/hook")
		wantTitles := func(want ...string) {
			t.Helper()
			time.Sleep(2 * time.Minute)
			var got []string
			for range len(titles) {
				got = append(got, strings.TrimPrefix(<-titles, "berth: "))
			}
			if slices.Sort(got); !slices.Equal(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
		}
		submit(anna, "train", "--gang", "2", "--gpus", "2", "--", "train")
		anna.AwaitRunning("train-1", 1)
		submit(anna, "sweep", "--array", "0-2", "--gpus", "2", "--", "train")
		root.Berth("workspace", "block", "anna")
		wantTitles("array sweep can't start")
		root.Berth("workspace", "set", "default", "--gpus", "1")
		root.Berth("workspace", "unblock", "anna")
		wantTitles("array sweep can't start")
		anna.Berth("stop", "sweep")
		root.Berth("workspace", "set", "default", "--gpus", "none")

		submit(anna, "pinned", "--on", "host-2", "--gpus", "2", "--", "train")
		r.PowerOff(r.Hosts[1])
		wantTitles()
		root.Berth("admin", "node", "fence", "host-2")
		root.Berth("admin", "node", "remove", "host-2", "--lose-volumes")
		wantTitles("gang train can't start", "gang train was lost", "job pinned can't start")
	})
}

func TestPreemptorIsNotBlockingItsVictim(t *testing.T) {
	Run(t, Config{Servers: 1, GPUs: 1}, func(t *testing.T, r *Rack) {
		anna, bob := r.Hosts[0].AddMember("anna"), r.Hosts[0].AddMember("bob")
		submit(anna, "low", "--gpus", "1", "--priority", "-1", "--preemptible", "--", "train")
		anna.AwaitRunning("low", 1)
		submit(bob, "normal", "--gpus", "1", "--", "train")
		time.Sleep(4 * time.Minute)
		if text := bob.Berth("ps"); strings.Contains(text, "blocking") {
			t.Error(text)
		}
	})
}
