package simrack

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"berth/gpu"
	"berth/gpu/gputest"
	"berth/runtime/runtimetest"
	"berth/test/support/grafana"
	"berth/test/support/prometheus"
	"berth/test/support/tier"
)

// incident is a short script for a server and a worker with two GPUs each. Unlike in the day, only the panels that it
// names are checked.
type incident struct {
	day
	server, worker *Host

	// stopScraping removes a host from Prometheus's targets.
	stopScraping map[*Host]context.CancelFunc
	// totals has what the bars of a chart must add up to, by title.
	totals screen
}

// check lets some time pass, and notes what some panels must show then.
func (in *incident) check(after time.Duration, name string, want screen) {
	time.Sleep(after)
	in.moments = append(in.moments, moment{name: name, at: time.Now(), want: want})
}

func (in *incident) record(script func(*incident)) {
	ctx, cancel := context.WithCancel(in.t.Context())
	var scrapers sync.WaitGroup
	defer scrapers.Wait()
	defer cancel()

	in.start = time.Now()
	in.server = in.Hosts[0]
	in.worker = in.Hosts[1]
	in.stopScraping = map[*Host]context.CancelFunc{}
	for _, h := range in.Hosts {
		hostCtx, stop := context.WithCancel(ctx)
		in.stopScraping[h] = stop
		scrapers.Go(func() { in.scrapeUntilDone(hostCtx, h) })
	}

	in.server.do("admin cluster set --key-saved --bucket " + BucketURL)
	time.Sleep(time.Minute)
	script(in)
}

func TestDashboardShowsIncidents(t *testing.T) {
	tier.Full(t, "clients")

	for name, script := range map[string]func(*incident){
		"dependency":       waitForDependency,
		"large sweep":      submitLargeSweep,
		"cut-off worker":   cutOffIdleWorker,
		"missing target":   dropWorkerFromTargets,
		"driver mismatch":  breakDriverLibrary,
		"lost GPU":         loseGPUOfService,
		"restarted berthd": countAcrossRestart,
	} {
		t.Run(name, func(t *testing.T) {
			in := &incident{}
			withModelServers(t, Config{Servers: 1, Workers: 1}, func(_ *testing.T, m *modelServers) {
				in.modelServers = m
				in.record(script)
			})
			board := dashboard{
				server: prometheus.Start(t, "../../build", &in.recording),
				panels: grafana.Panels(t, "../../packaging/grafana/berth.json"),
			}

			for _, m := range in.moments {
				for title, want := range m.want {
					if got := board.show(t, board.panel(t, title), m.at); got != want {
						t.Errorf("%s: %s shows %q, want %q", m.name, title, got, want)
					}
				}
			}

			end := in.moments[len(in.moments)-1].at
			for title, want := range in.totals {
				for _, step := range []time.Duration{time.Minute, 2 * time.Minute} {
					if got := board.addUp(t, board.panel(t, title), in.start, end, step); got != want {
						t.Errorf("with bars of %s, %s shows %q, want %q", step, title, got, want)
					}
				}
			}
		})
	}
}

// forgetNotebook leaves one idle GPU on the worker and one busy GPU on the server.
func (in *incident) forgetNotebook() {
	in.server.do("up forgotten --gpus 1 --on " + in.worker.Name + " --image " + Image + " -- idle")
	submit(in.server.User, "train", "--gpus", "1", "--on", in.server.Name, "--", "sleep", "9999")
	in.check(150*time.Second, "a notebook is idle", screen{
		"Idle GPUs": "1 (orange)",
		"GPUs":      "1 idle, 1 in use, 2 free",
	})
}

// A job's wait starts when the job that it depends on ends.
func waitForDependency(in *incident) {
	root := in.server
	cordon(root, in.worker)
	submit(root.User, "train", "--gpus", "1", "--", "sleep", "9999")
	submit(root.User, "prep", "--gpus", "1", "--", "sleep", "180")
	submit(root.User, "eval", "--gpus", "2", "--after", "prep", "--", "sleep", "9999")
	in.check(2*time.Minute, "prep runs", screen{
		"Waiting runs": "0 (green)",
		"Longest wait": "Nobody waiting (green)",
	})

	in.check(3*time.Minute, "prep has ended", screen{
		"Waiting runs": "1 (yellow)",
		"Longest wait": "2m0s (green)",
	})
}

// Only a few tasks of an array have a run at a time, but the others are waiting too.
func submitLargeSweep(in *incident) {
	root := in.server
	submit(root.User, "sweep", "--array", "1-50", "--gpus", "1", "--", "sleep", "9999")
	in.check(time.Minute, "four tasks run", screen{
		"Waiting runs":           "46 (yellow)",
		"Waiting runs by reason": "38 queued_in_array, 8 waiting_for_gpu",
	})

	// Tasks that an array's own limit or a dependency holds back aren't waiting for the cluster.
	root.do("stop sweep")
	submit(root.User, "gentle", "--array", "1-50%2", "--gpus", "1", "--", "sleep", "9999")
	submit(root.User, "later", "--array", "1-50", "--after", "gentle", "--gpus", "1", "--", "sleep", "9999")
	in.check(time.Minute, "arrays hold their tasks back", screen{"Waiting runs": "0 (green)"})
}

// Prometheus still reaches a worker that the cluster doesn't. Its idle GPU is down, and mustn't hide a busy one.
func cutOffIdleWorker(in *incident) {
	in.forgetNotebook()

	in.CutOff(in.worker)
	in.check(2*time.Minute, "the worker is cut off", screen{
		"Nodes down": "1 (red)",
		"GPUs down":  "2 (red)",
		"Idle GPUs":  "0 (green)",
		"GPUs":       "1 free, 1 in use, 2 down",
	})
}

// A node that isn't a target has no series at all, not even up.
func dropWorkerFromTargets(in *incident) {
	in.forgetNotebook()

	in.stopScraping[in.worker]()
	in.check(time.Minute, "the worker isn't a target", screen{
		"Problems":  "Prometheus has no metrics on " + in.worker.Name,
		"Idle GPUs": grafana.Unknown,
		"GPUs":      "1 in use, 1 unknown, 2 free",
	})
}

// After an unattended upgrade of the driver, each call fails at once. Containers keep their GPUs.
func breakDriverLibrary(in *incident) {
	in.forgetNotebook()

	in.worker.Driver.Fail(errors.New("driver/library version mismatch"))
	in.check(3*time.Minute, "the driver fails", screen{
		"Problems":  "driver_silent on " + in.worker.Name,
		"Idle GPUs": grafana.Unknown,
		"GPUs":      "1 in use, 1 unknown, 2 free",
	})
}

// A GPU falls off the bus, and its service can't start again on the one that's left.
func loseGPUOfService(in *incident) {
	root := in.server
	cordon(root, root)
	upService(root.User, "chat", "--gpus", "2", "--idle-timeout", "0")
	in.check(time.Minute, "the service runs", screen{"Services down": "0 (green)"})

	inventory, err := in.worker.Driver.Inventory(in.t.Context())
	in.Must(err)
	inventory.Faults = map[string]gpu.Fault{in.worker.GPUs[0]: gputest.LostFault(0)}
	in.worker.Driver.Set(inventory)
	in.check(3*time.Minute, "the GPU is lost", screen{
		"GPUs down":     "1 (red)",
		"Services down": "1 (red)",
	})

	for _, id := range in.worker.Containers.Running() {
		in.worker.Containers.Exit(id, 1)
	}
	in.check(2*time.Minute, "the service has crashed", screen{"Services down": "1 (red)"})
}

// After a restart, a counter's first increment brings it back to the value that it had before.
func countAcrossRestart(in *incident) {
	root := in.server
	failOnce := func(name string) {
		image := "registry.example/" + name + ":1"
		root.Containers.Offer(runtimetest.Remote{Reference: image, Build: name})
		root.do("run -d " + name + " --on " + root.Name + " --image " + image + " -- sleep typo")
		root.Driver.Emit(gpu.Event{UUID: root.GPUs[0], Kind: gpu.EventError, Code: 13, At: time.Now()})
	}
	restart := func() {
		time.Sleep(in.untilScrape(root) + time.Second)
		root.Stop()
		root.Start()
		in.Leader()
		time.Sleep(5 * time.Second)
	}

	failOnce("first")
	time.Sleep(3 * time.Minute)

	// This failure comes before the first scrape of the new process.
	restart()
	failOnce("second")
	time.Sleep(3 * time.Minute)

	// This one comes several bars later.
	restart()
	time.Sleep(3 * time.Minute)
	failOnce("third")
	time.Sleep(3 * time.Minute)

	// The old process's last scrape has this one, in the same bar as the restart.
	time.Sleep(2*time.Minute - time.Since(in.start)%(2*time.Minute) - 5*time.Second)
	time.Sleep(in.untilScrape(root) + prometheus.ScrapeInterval + time.Second)
	failOnce("fourth")
	restart()

	in.check(time.Minute, "berthd is back", screen{"Leader": "Elected (green)"})
	in.totals = screen{
		"Finished runs":     "4 failed",
		"Image pulls":       "4 pulls",
		"GPU driver errors": "4 " + root.Name,
	}
}
