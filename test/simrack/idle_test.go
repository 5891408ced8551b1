package simrack

import (
	"os"
	"testing"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/test/support/tier"
)

// stopAllWork makes the GPUs of a host and the cores of its running containers idle.
func stopAllWork(h *Host) {
	var samples []gpu.Sample
	for _, uuid := range h.GPUs {
		samples = append(samples, gpu.Sample{UUID: uuid, At: time.Now(), Values: map[gpu.Quantity]float64{gpu.Utilization: 0}})
	}
	h.Driver.SetSamples(samples...)

	for _, id := range h.Containers.Running() {
		h.Containers.SetCores(id, 0)
	}
}

func instanceNamed(u *User, name string) *model.Instance {
	u.rack.t.Helper()
	inst, err := u.Client().Instances.Get(u.rack.t.Context(), name)
	u.rack.Must(err)
	return inst
}

func TestWhichJobsGetAnIdleTimeout(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		anna := r.Hosts[0].AddMember("anna")
		job := " --image " + Image + " -- sleep 9999"

		for _, step := range []struct {
			command, name string
			want          time.Duration
		}{
			{"run -d gpu --gpus 1" + job, "gpu", 12 * time.Hour},
			{"run -d sweep --gpus 1 --array 0-1" + job, "sweep_1", 12 * time.Hour},
			{"run -d gang --gpus 1 --gang 2" + job, "gang-1", 12 * time.Hour},
			{"run -d patient --gpus 1 --idle-timeout 0" + job, "patient", 0},
			{"set patient --gpus 2", "patient", 0},
			{"run -d cpu --gpus 0" + job, "cpu", 0},
			{"run -d copy --like cpu --gpus 1", "copy", 12 * time.Hour},
			{"set cpu --gpus 1", "cpu", 12 * time.Hour},
			{"run -d server --gpus 1 -p 8000 --access port:8000=public" + job, "server", 0},
			{"run -d board --gpus 1 -p 6006" + job, "board", 12 * time.Hour},
			{"set board --access port:6006=public", "board", 0},
		} {
			anna.do(step.command)

			var got time.Duration
			if seconds := instanceNamed(anna, step.name).IdleTimeout; seconds != nil {
				got = time.Duration(*seconds) * time.Second
			}
			if got != step.want {
				t.Errorf("after berth %s, the idle timeout of %s is %s, want %s", step.command, step.name, got, step.want)
			}
		}
	})
}

// Files and output keep a job running, even if its log doesn't grow. They don't keep a notebook, whose server logs every poll.
func TestHungJobIsStopped(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		host := r.Hosts[0]
		host.do("workspace set default --idle-default 5m")
		submit(host.User, "train", "--gpus", "1", "--", "sleep", "9999")
		host.do("up nb --gpus 1 --image " + Image)
		host.AwaitRunning("train", 1)
		stopAllWork(host)

		for minute := range 7 {
			for _, spec := range host.Containers.Started() {
				r.Must(os.WriteFile(spec.LogPath, []byte{'0' + byte(minute)}, 0o600))
				r.Must(os.Chtimes(spec.LogPath, time.Now(), time.Now()))
			}
			time.Sleep(time.Minute)
		}
		if job := instanceNamed(host.User, "train"); job.Status != model.StatusRunning || len(job.Warnings) > 0 {
			t.Fatalf("a job that writes its log is %s, with the warnings %+v", job.Status, job.Warnings)
		}
		wantResponse(t, host.do("ps -a"), "nb +root +STOPPED +idle")

		for range 7 {
			host.Containers.AddWritten(instanceNamed(host.User, "train").Run, 4096)
			time.Sleep(50 * time.Second)
		}
		wantResponse(t, host.do("get train"), "won't be stopped while it's writing files")

		time.Sleep(7 * time.Minute)
		wantResponse(t, host.do("get train"), "GPUs were idle for 5m")
	})
}

func TestNotebookThatKeepsWritingFilesIsNotIdle(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, GPUs: 4}, func(t *testing.T, r *Rack) {
		host := r.Hosts[0]
		runs := map[string]string{}
		for name, timeout := range map[string]string{"busy": "25m", "hasty": "5m", "autosaves": "25m", "logs": "5m"} {
			host.do("up " + name + " --gpus 1 --idle-timeout " + timeout + " --image " + Image)
			runs[name] = instanceNamed(host.User, name).Run
		}
		stopAllWork(host)

		const step = 20 * time.Second
		for elapsed := time.Duration(0); elapsed < 27*time.Minute; elapsed += step {
			if pauses := elapsed%(8*time.Minute) >= 6*time.Minute+step; !pauses {
				host.Containers.WriteUserFile(runs["busy"])
			}
			host.Containers.WriteUserFile(runs["hasty"])
			if elapsed%(2*time.Minute) == 0 && elapsed < 24*time.Minute {
				host.Containers.WriteUserFile(runs["autosaves"])
			}
			if elapsed < 4*time.Minute {
				host.Containers.AddWritten(runs["logs"], 4096)
			}
			time.Sleep(step)

			if elapsed == 6*time.Minute {
				wantResponse(t, host.do("ps -a"), "logs +root +STOPPED +idle")
			}
		}

		wantResponse(t, host.do("ps -a"), "autosaves +root +STOPPED +idle")
		for _, name := range []string{"busy", "hasty"} {
			wantResponse(t, host.do("get "+name), "won't be stopped while it keeps writing files")
		}

		time.Sleep(7 * time.Minute)
		wantResponse(t, host.do("ps -a"), "hasty +root +STOPPED +idle")
	})
}

func TestNeighborDoesNotKeepAnIdleFractionRunning(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, GPUs: 1, Sharing: "timeslice"}, func(t *testing.T, r *Rack) {
		host := r.Hosts[0]
		host.do("workspace set default --idle-default 5m")
		host.do("up nb --gpu-fraction 25% --image " + Image)
		submit(host.User, "train", "--gpu-fraction", "50%", "--", "sleep", "9999")
		train, _ := host.AwaitRunning("train", 1)

		// The job uses too little CPU to count as active by that alone.
		stopAllWork(host)
		host.Containers.SetCores(train.ID, 0.05)
		host.Driver.SetSamples(gpu.Sample{UUID: host.GPUs[0], At: time.Now(), Values: map[gpu.Quantity]float64{gpu.Utilization: 0.9}})
		time.Sleep(8 * time.Minute)

		wantResponse(t, host.do("ps -a"), "nb +root +STOPPED +idle")
		if job := instanceNamed(host.User, "train"); job.Status != model.StatusRunning || len(job.Warnings) > 0 {
			t.Errorf("the job that uses the GPU is %s, with the warnings %+v", job.Status, job.Warnings)
		}
	})
}

func TestJobThatWaitsForItsParentDoesNotKeepItRunning(t *testing.T) {
	tier.Gate(t)
	for name, c := range map[string]struct {
		limit, job string
		stops      bool
	}{
		"GPU limit":                    {"--user-gpus 1", "--gpus 1", true},
		"size of the cluster":          {"--user-gpus 9", "--gpus 2", true},
		"size of the cluster, gang":    {"--user-gpus 9", "--gpus 1 --gang 2", true},
		"size of the cluster, array":   {"--user-gpus 9", "--gpus 2 --array 0-1", true},
		"a colleague's job runs first": {"--user-gpus 2", "--gpus 1", false},
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{Servers: 1, GPUs: 2}, func(t *testing.T, r *Rack) {
				host := r.Hosts[0]
				host.do("workspace set default " + c.limit)
				dev := upWithAPI(host.User, "dev", "--gpus=1", "--idle-timeout=5m")
				bob := host.AddMember("bob")
				submit(bob, "first", "--gpus", "1", "--", "sleep", "9999")
				bob.AwaitRunning("first", 1)
				stopAllWork(host)

				dev.do("run -d train " + c.job + " -- sleep 60")
				time.Sleep(8 * time.Minute)

				if c.stops {
					wantResponse(t, host.do("ps -a"), "dev +root +STOPPED +idle")
				} else {
					wantResponse(t, host.do("get dev"), "won't be stopped while jobs that it submitted")
				}
			})
		})
	}
}
