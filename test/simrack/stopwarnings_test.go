package simrack

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/cluster/notify/send"
)

// The owner of a job, a gang and an array gets one message for each, while their containers still run.
func TestOwnerHearsOfStopFirst(t *testing.T) {
	titles := make(chan string, 100)
	notify := func(_ context.Context, m send.Message) error { titles <- m.Title; return nil }
	Run(t, Config{Servers: 1, Notify: notify}, func(t *testing.T, r *Rack) {
		h := r.Hosts[0]
		anna := h.AddMember("anna")
		anna.Berth("notify", "add", "--on", "ends-soon", "https://example.org/hook")
		command := []string{"--gpus", "0", "--cpus", "0.1", "--", "/bin/workload", "ignore-term"}
		submit(anna, "single", command...)
		submit(anna, "train", append([]string{"--gang", "2"}, command...)...)
		submit(anna, "sweep", append([]string{"--array", "0-1"}, command...)...)
		anna.AwaitRunning("sweep_1", 1)
		wantTitles := func(want ...string) {
			t.Helper()
			time.Sleep(10 * time.Second)
			var got []string
			for range len(titles) {
				got = append(got, strings.TrimPrefix(<-titles, "berth: "))
			}
			if slices.Sort(got); !slices.Equal(got, want) || len(h.Containers.Running()) != 5 {
				t.Errorf("the messages are %q, want %q; the containers: %v", got, want, h.Containers.Running())
			}
		}

		h.Berth("admin", "node", "drain", h.Name, "--deadline", "1h")
		wantTitles("array sweep has tasks that will stop soon (node drained)", "gang train will stop soon", "job single will stop soon")
		anna.Await("will stop at .* is draining", "get", "single")
		h.Berth("admin", "node", "undrain", h.Name)
		if run, _ := anna.AwaitRunning("single", 1); len(run.Warnings) > 0 {
			t.Errorf("after the end of the drain: %+v", run.Warnings)
		}
		h.Berth("workspace", "kill-switch", "on", "--yes")
		wantTitles("array sweep has tasks that will stop soon (kill switch)", "gang train is stopping", "job single is stopping")
	})
}
