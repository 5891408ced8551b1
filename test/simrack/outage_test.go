package simrack

import (
	"testing"
	"time"

	"berth/model"
	"berth/runtime/runtimetest"
	"berth/test/support/tier"
)

// berthd is away for ten minutes, from just before the renewal of the leases. Gangs and jobs under a budget go on.
func TestTrainingSurvivesOutage(t *testing.T) {
	tier.Gate(t)
	for name, away := range map[string]int{"leader": 0, "worker": 1} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{Servers: 1, Workers: 1, GPUs: 4}, func(t *testing.T, r *Rack) {
				h := r.Hosts[0]
				h.Berth("admin", "price", "set", "gpu", "a100", "2")
				h.Berth("workspace", "set", "default", "--daily-budget", "1000")
				submit(h.User, "plain", "--gang", "2", "--gpus", "3", "--", "train", "long")
				submit(h.User, "slow", "--gang", "2", "--gpus", "1", "--stop-grace", "10m", "--", "train", "long")
				h.AwaitRunning("slow-1", 1)
				time.Sleep(model.GangFailoverAfter*time.Second/4 - 10*time.Second)
				r.Kill(r.Hosts[away])
				time.Sleep(10 * time.Minute)
				r.Hosts[away].Start()
				time.Sleep(3 * time.Minute)
				for _, rank := range []string{"plain-0", "plain-1", "slow-0", "slow-1"} {
					h.AwaitRunning(rank, 1)
				}
			})
		})
	}
}

// A gang on the only host needs no berthd. When a second host joins, the lease becomes a deadline.
func TestOnlyHostHasNoDeadline(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		h := r.Hosts[0]
		submit(h.User, "train", "--gang", "2", "--gpus", "1", "--restart", "on-unreachable:15m", "--", "train", "long")
		h.AwaitRunning("train-0", 1)
		h.AwaitRunning("train-1", 1)
		r.Kill(h)
		time.Sleep(time.Hour)
		h.Start()
		r.Within(time.Minute, h.checkReady(h))
		r.Join(h, model.NodeWorker, r.AddHost())
		time.Sleep(2 * model.HeartbeatInterval)
		if run, _ := h.AwaitRunning("train-1", 1); run.PaidUntil.IsZero() {
			t.Error("the run has no deadline, although it could start again on the second host")
		}
	})
}

// A job whose whole max duration is paid gets all of it without berthd, although its lease began before a slow pull.
func TestPaidJobOutlastsSlowStart(t *testing.T) {
	const image = "registry.example.org/lab/train:1"
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		h := r.Hosts[0]
		h.Containers.Offer(runtimetest.Remote{Reference: image})
		h.Berth("admin", "price", "set", "gpu", "a100", "2")
		h.Berth("workspace", "set", "default", "--daily-budget", "1000")
		release := h.Containers.Block("Unpack")
		submit(h.User, "train", "--image", image, "--gpus", "1", "--max-duration", "5m", "--", "sleep", "260")
		time.Sleep(50 * time.Second)
		release()
		h.AwaitRunning("train", 1)
		time.Sleep(2 * model.HeartbeatInterval)
		r.Kill(h)
		time.Sleep(10 * time.Minute)
		h.Start()
		r.Within(time.Minute, h.checkReady(h))
		h.Berth("wait", "train")
	})
}
