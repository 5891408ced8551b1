package simrack

import (
	"slices"
	"strings"
	"testing"
	"time"

	"berth/model"
)

// A notebook, a job, the task of an array and a gang hold all GPUs, and a colleague waits. Each restart gets its GPU again,
// also with more memory. A restart with more GPUs queues.
func TestRestartKeepsPlace(t *testing.T) {
	Run(t, Config{Servers: 1, GPUs: 5}, func(t *testing.T, r *Rack) {
		h := r.Hosts[0]
		anna, bob := h.AddMember("anna"), h.AddMember("bob")
		command := []string{"--gpus", "1", "--cpus", "0.5", "--memory", "1GiB", "--", "/bin/workload", "ignore-term"}
		anna.Berth(append([]string{"up", "-d", "nb", "--image", Image}, command...)...)
		submit(anna, "single", command...)
		submit(anna, "sweep", append([]string{"--array", "0"}, command...)...)
		submit(anna, "train", append([]string{"--gang", "2"}, command...)...)
		before := map[string]*model.Run{}
		for _, name := range []string{"nb", "single", "sweep_0", "train-0", "train-1"} {
			before[name], _ = anna.AwaitRunning(name, 1)
		}
		submit(bob, "waits", command...)

		anna.Berth("set", "nb", "--memory", "2GiB")
		anna.Berth("restart", "nb", "single", "sweep_0", "train")
		time.Sleep(time.Second)
		h.Containers.Exit(before["train-1"].ID, 0) // its GPU is free while the other member uses its grace time
		for name, old := range before {
			if run, _ := anna.AwaitRunning(name, 2); !slices.Equal(run.Devices, old.Devices) {
				t.Errorf("%s has %v, before %v", name, run.Devices, old.Devices)
			}
		}

		anna.Berth("set", "nb", "--gpus", "2")
		if text := anna.Berth("restart", "nb"); !strings.Contains(text, "needs more GPUs") {
			t.Errorf("berth restart prints %q", text)
		}
		bob.AwaitRunning("waits", 1)
	})
}

// A restart keeps its share of a limit, for which a colleague waits beside a free GPU.
func TestRestartKeepsPortionOfLimit(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		h := r.Hosts[0]
		anna, bob := h.AddMember("anna"), h.AddMember("bob")
		h.Berth("workspace", "set", "default", "--gpus", "1")
		submit(anna, "train", "--gpus", "1", "--", "train", "long")
		anna.AwaitRunning("train", 1)
		submit(bob, "waits", "--gpus", "1", "--", "train", "long")
		anna.Berth("restart", "train")
		anna.AwaitRunning("train", 2)
	})
}

// A job that has passed a larger job because of its time limit can't hold its GPU by a restart.
func TestRestartDoesNotExtendBackfill(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		h := r.Hosts[0]
		anna, bob := h.AddMember("anna"), h.AddMember("bob")
		submit(h.User, "first", "--gpus", "1", "--max-duration", "15m", "--", "train", "long")
		h.AwaitRunning("first", 1)
		submit(bob, "large", "--gpus", "2", "--", "train", "long")
		bob.Await("is reserved for this run", "get", "large")
		submit(anna, "short", "--gpus", "1", "--max-duration", "3m", "--", "train", "long")
		anna.AwaitRunning("short", 1)
		h.Berth("stop", "first", "--wait")
		anna.Berth("restart", "short")
		bob.AwaitRunning("large", 1)
	})
}
