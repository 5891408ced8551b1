package simrack

import (
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/test/support/tier"
)

// A job of any shape stays within its own budget, doesn't hold up other jobs, and continues when the budget is raised.
func TestEveryJobHasABudget(t *testing.T) {
	tier.Gate(t)
	for _, shape := range []string{"", "--gang 2", "--array 0-1", "--gang 2 --array 0-1"} {
		t.Run(shape, func(t *testing.T) {
			Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
				h := r.Hosts[0]
				h.Berth("admin", "price", "set", "gpu", "a100", "60") // $1 a minute
				awaitEnd := func(reason string, least, most int64) {
					t.Helper()
					for deadline := time.Now().Add(time.Hour); ; time.Sleep(5 * time.Second) {
						job, err := h.Client().Instances.Get(t.Context(), "train")
						r.Must(err)
						if job.IsEndedJob() && job.Reason == reason && job.Cost >= least*1e6 && job.Cost <= most*1e6 {
							return
						} else if job.IsEndedJob() || time.Now().After(deadline) {
							t.Fatalf("the job is %s (%s: %s) and cost %d, want %s for $%d to $%d", job.Status, job.Reason, job.Message, job.Cost, reason, least, most)
						}
					}
				}
				submit(h.User, "train", strings.Fields(shape+" --gpus 1 --budget 4 -- sleep 300")...)
				awaitEnd(string(model.CodeJobBudget), 2, 4)
				if out := h.Berth("get", "train"); !strings.Contains(out, "berth start train --budget AMOUNT") || strings.Contains(out, "Active runs") {
					t.Errorf("the job doesn't say how to continue:\n%s", out)
				}
				if _, err := h.TryBerth(t.Context(), "start", "train"); err == nil || !strings.Contains(err.Error(), "berth start train --budget") {
					t.Errorf("start without money: %v", err)
				}
				submit(h.User, "poor", strings.Fields(shape+" --gpus 1 --budget 0.01 -- sleep 300")...)
				submit(h.User, "other", "--gpus", "1", "--", "sleep", "1")
				h.Await("budget exhausted", "get", "poor")
				h.Berth("wait", "other")
				h.Berth("start", "train", "--budget", "100")
				awaitEnd(model.ReasonExited, 7, 25)
			})
		})
	}
}

// The scheduler proposes ranks in the order of their random run IDs. Admission must not depend on which comes first.
func TestSweptGangStartsOnASmallBudget(t *testing.T) {
	Run(t, Config{Servers: 1, GPUs: 4}, func(t *testing.T, r *Rack) {
		h := r.Hosts[0]
		h.Berth("admin", "price", "set", "gpu", "a100", "60")
		for range 8 {
			submit(h.User, "train", strings.Fields("--gang 4 --array 0 --gpus 1 --budget 8 -- sleep 1")...)
			h.Berth("wait", "train", "--timeout", "1m")
		}
	})
}
