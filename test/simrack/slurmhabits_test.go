package simrack

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/test/support/tier"
)

// A job of any shape is requeued at the workspace's time limit and keeps its files, until its limit or its budget is used up.
func TestRequeueAtTimeLimit(t *testing.T) {
	tier.Gate(t)
	for _, shape := range model.Shapes {
		t.Run(string(shape), func(t *testing.T) {
			runTestbed(t, Config{GPUs: 4}, func(t *testing.T, b *testbed) {
				b.admin("workspace set default --max-duration 2m")
				run := func(flags string) *model.Instance {
					submit(b.root, "train", strings.Fields(layouts[shape].create + " --gpus 1 --stop-signal USR1 " + flags + " -- train")[1:]...)
					var job *model.Instance
					eventually(time.Hour, func() bool {
						var err error
						job, err = b.root.Client().Instances.Get(t.Context(), "train")
						return err == nil && job.IsEndedJob()
					})
					return job
				}
				job, resumed := run("--restart on-failure:1,on-timeout:2 --budget 100"), 0
				b.mu.Lock()
				for _, p := range b.executions {
					if p.hasResumed && p.spec.StopSignal == "USR1" {
						resumed++
					}
				}
				b.mu.Unlock()
				if want := 2 * len(layouts[shape].parts); resumed != want || job.Status != model.StatusFailed {
					t.Errorf("resumed %d times, want %d; the job is %s: %s", resumed, want, job.Status, job.Message)
				}
				if job = run("--restart on-timeout:100 --budget 6"); job.Reason != string(model.CodeJobBudget) || job.Cost > 6e6 {
					t.Errorf("the job cost %d, and is %s (%s): %s", job.Cost, job.Status, job.Reason, job.Message)
				}
			})
		})
	}
}

func TestRequeuedJobWaitsItsTurn(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, GPUs: 1}, func(_ *testing.T, r *Rack) {
		h := r.Hosts[0]
		submit(h.User, "long", strings.Fields("--gpus 1 --max-duration 1m --restart on-timeout:100 -- sleep infinity")...)
		h.AwaitRunning("long", 1)
		// The dependency dates next by this rack's clock. Its ID can't, because IDs never go back behind those of earlier tests.
		submit(h.User, "prep", "--", "sleep", "5")
		submit(h.User, "next", "--after", "prep", "--gpus", "1", "--", "sleep", "1")
		h.Berth("wait", "next", "--timeout", "1m")
		h.AwaitRunning("long", 2)
		h.Berth("set", "long", "--restart", "never")
		h.Await("long root FAILED", "ps", "-a")
	})
}

func TestCancelOnExit(t *testing.T) {
	tier.Gate(t)
	file := filepath.Join(t.TempDir(), "berth.yaml")
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		r.Must(os.WriteFile(file, []byte("setup: make"), 0o600))
		h := r.Hosts[0]
		for _, flags := range []string{"", "--gang 2", "--array 0-9%1", "--trust -f " + file} {
			text, _ := h.TryBerth(t.Context(), strings.Fields("run --cancel-on-exit --timeout 30s --image "+Image+" "+flags+" -- sleep infinity")...)
			if time.Sleep(time.Minute); !strings.Contains(text, "timed out after 30s\nCanceled job") || len(h.Containers.Running()) > 0 {
				t.Errorf("%s: %d containers remain after: %s", flags, len(h.Containers.Running()), text)
			}
		}
	})
}
