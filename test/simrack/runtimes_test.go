package simrack

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"berth/agent/hostcheck"
	"berth/model"
)

// wantTime checks that got is within tolerance of want.
func wantTime(t *testing.T, what string, got, want time.Time, tolerance time.Duration) {
	t.Helper()
	if got.Sub(want).Abs() > tolerance {
		t.Errorf("%s is %s, want %s", what, got.UTC(), want.UTC())
	}
}

// wantFinishedAfter checks every time that the API gives for the end of a job, which ran for the given time.
func wantFinishedAfter(t *testing.T, u *User, name string, ran time.Duration) {
	t.Helper()
	u.Await(`Finished: \d`, "get", name)
	job, err := u.client.Instances.Get(t.Context(), name)
	u.rack.Must(err)
	run, err := u.LatestRun(t.Context(), name)
	u.rack.Must(err)

	want := run.Times.Starting.Add(ran)
	for what, got := range map[string]time.Time{
		"times.ended":         run.Times.Ended,
		"the run's since":     run.Since,
		"latest_run.ended_at": job.LatestRun.EndedAt,
		"since":               job.Since,
		"ended_at":            job.EndedAt,
	} {
		wantTime(t, name+": "+what, got, want, 3*time.Second)
	}
}

func TestJobFinishesWhileBerthdIsDown(t *testing.T) {
	Run(t, Config{Servers: 1, GPUs: 4}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		root.Berth("admin", "price", "set", "gpu", "a100", centPerSecond)
		submit(root.User, "exits", "--gpus", "1", "--", "sleep", "90")
		submit(root.User, "timed", "--gpus", "1", "--max-duration", "3m", "--", "sleep", "infinity")
		submit(root.User, "paid", "--gpus", "1", "--budget", "3", "--", "sleep", "infinity")
		submit(root.User, "sweep", "--array", "1-2", "--", "sleep", "{index}00")
		lastTask, _ := root.AwaitRunning("sweep_2", 1)
		names := []string{"exits", "timed", "paid"}
		for _, name := range names {
			root.AwaitRunning(name, 1)
		}

		r.Kill(root)
		time.Sleep(time.Hour)
		root.Start()

		wantFinishedAfter(t, root.User, "exits", 90*time.Second)
		for _, name := range names[1:] {
			root.Await(`Finished: \d`, "get", name)
			run, err := root.LatestRun(t.Context(), name)
			r.Must(err)
			wantFinishedAfter(t, root.User, name, time.Duration(run.ChargedMS)*time.Millisecond)
		}

		root.Await(`Status: SUCCEEDED`, "get", "sweep")
		sweep, err := root.client.Instances.Get(t.Context(), "sweep")
		r.Must(err)
		wantTime(t, "the array's end", sweep.EndedAt, lastTask.Times.Running.Add(200*time.Second), 3*time.Second)
	})
}

// A node that's cut off can't say that a job has finished, even if it reboots before it gets through again.
func TestJobFinishesOnUnreachableNode(t *testing.T) {
	for _, reboots := range []bool{false, true} {
		t.Run(fmt.Sprint("reboots=", reboots), func(t *testing.T) {
			Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
				root, worker := r.Hosts[0], r.Hosts[1]
				submit(root.User, "train", "--on", worker.Name, "--", "sleep", "60")
				root.AwaitRunning("train", 1)

				r.CutOff(worker)
				time.Sleep(5 * time.Minute)
				if reboots {
					r.PowerOff(worker)
					worker.Start()
				}
				r.Net.Heal()

				wantFinishedAfter(t, root.User, "train", time.Minute)
			})
		})
	}
}

// A stop can't reach a node without berthd, so the job ends when its process does.
func TestStoppedJobExitsWhileBerthdIsDown(t *testing.T) {
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		root, worker := r.Hosts[0], r.Hosts[1]
		submit(root.User, "train", "--on", worker.Name, "--", "sleep", "60")
		root.AwaitRunning("train", 1)

		r.Kill(worker)
		root.Berth("stop", "train")
		time.Sleep(5 * time.Minute)
		worker.Start()

		wantFinishedAfter(t, root.User, "train", time.Minute)
	})
}

func TestGangFinishesWhileBerthdIsDown(t *testing.T) {
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		submit(root.User, "train", "--gang", "2", "--gpus", "2", "--", "sleep", "60")
		first, _ := root.AwaitRunning("train-0", 1)
		root.AwaitRunning("train-1", 1)

		r.Kill(root)
		time.Sleep(5 * time.Minute)
		root.Start()

		root.Await(`Status: SUCCEEDED`, "get", "train")
		gang, err := root.client.Instances.Get(t.Context(), "train")
		r.Must(err)
		wantTime(t, "the gang's end", gang.EndedAt, first.Times.Running.Add(time.Minute), 3*time.Second)
	})
}

// The time that a run spends frozen on a full disk doesn't count toward its max duration, so it moves the warning too.
func TestMaxDurationWarningAllowsForFrozenTime(t *testing.T) {
	var full atomic.Bool
	measure := func() (hostcheck.DiskSpace, error) {
		if full.Load() {
			return hostcheck.DiskSpace{Free: 1 << 20, Total: 100 << 30}, nil
		}
		return hostcheck.DiskSpace{Free: 50 << 30, Total: 100 << 30}, nil
	}
	freeze := func(d time.Duration) {
		full.Store(true)
		time.Sleep(d)
		full.Store(false)
	}

	Run(t, Config{Servers: 1, DiskSpace: measure}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		submit(root.User, "train", "--max-duration", "30m", "--", "sleep", "infinity")
		started, _ := root.AwaitRunning("train", 1)
		warning := func() *model.Warning {
			run, _ := root.AwaitRunning("train", 1)
			return run.Warnings.Of(model.ReasonMaxDuration)
		}

		time.Sleep(10 * time.Minute)
		freeze(25 * time.Minute)
		if w := warning(); w != nil {
			t.Errorf("with 20 minutes left, the run is told that it ends at %s", w.EndsAt)
		}

		// The disk fills up again after the warning.
		time.Sleep(17 * time.Minute)
		freeze(10 * time.Minute)
		time.Sleep(90 * time.Second)
		w := warning()
		if w == nil {
			t.Fatal("the run has no warning")
		}
		wantTime(t, "the announced end", w.EndsAt, started.Times.Starting.Add(65*time.Minute), 30*time.Second)

		time.Sleep(2 * time.Minute)
		run, err := root.LatestRun(t.Context(), "train")
		r.Must(err)
		wantTime(t, "the end", run.Times.Ended, w.EndsAt, time.Minute)
	})
}

func TestStatusCountsTheEndingsThatItLeavesOut(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		submit(root.User, "sweep", "--array", "1-23", "--cpus", "0.5", "--memory", "1G", "--max-duration", "10m",
			"--", "sleep", "infinity")
		time.Sleep(8*time.Minute + 40*time.Second)

		root.Await(`ENDING SOON: 3 more\. To list them: berth status --all`, "status")
		all := root.Berth("status", "--all")
		if got := strings.Count(all, "ENDING SOON: sweep"); got != 23 || strings.Contains(all, "more. To list") {
			t.Errorf("berth status --all lists %d of 23 runs:\n%s", got, all)
		}
	})
}
