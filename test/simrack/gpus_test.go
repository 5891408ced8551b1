package simrack

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/gpu"
	"berth/gpu/gputest"
	"berth/runtime"
	"berth/test/support/tier"
)

// breakGPU sends the error of a GPU whose firmware hangs, and waits until a server advises a repair.
func breakGPU(h *Host, uuid string) {
	h.rack.t.Helper()
	h.Driver.Emit(gpu.Event{UUID: uuid, Kind: gpu.EventError, Code: 119, At: time.Now()})
	h.rack.Hosts[0].Await("berth admin device repair "+h.Name, "admin", "device", "get", uuid)
}

// The driver loses the only GPU of a job's host. The job starts again on the other host.
func TestJobLeavesLostGPU(t *testing.T) {
	Run(t, Config{Servers: 1, Workers: 1, GPUs: 1}, func(t *testing.T, r *Rack) {
		first := r.Hosts[0]
		submit(first.User, "train", "--gpus", "1", "--restart", "on-failure:1", "--restart", "on-unreachable:1h", "--", "sleep", "3600")
		_, from := first.AwaitRunning("train", 1)
		inventory, err := from.Driver.Inventory(t.Context())
		r.Must(err)
		inventory.Faults = map[string]gpu.Fault{from.GPUs[0]: gputest.LostFault(0)}
		from.Driver.Set(inventory)
		if _, to := first.AwaitRunning("train", 2); to == from || len(from.Containers.Running()) > 0 {
			t.Errorf("the job runs on %s, and %s has the containers %v", to.Name, from.Name, from.Containers.Running())
		}
	})
}

// The process of a canceled job hangs in the driver. The next job gets the GPU only after the end of that process.
func TestGPUWaitsForHangingProcess(t *testing.T) {
	Run(t, Config{Servers: 1, GPUs: 1}, func(t *testing.T, r *Rack) {
		h := r.Hosts[0]
		submit(h.User, "hanging", "--gpus", "1", "--", "sleep", "3600")
		run, _ := h.AwaitRunning("hanging", 1)
		submit(h.User, "next", "--gpus", "1", "--", "sleep", "3600")
		h.Containers.Stick(run.ID, true)
		h.Berth("stop", "hanging")
		time.Sleep(2 * time.Minute) // the rack notices a second holder
		h.Containers.Stick(run.ID, false)
		h.Containers.Exit(run.ID, 137)
		h.AwaitRunning("next", 1)
	})
}

// One GPU is repaired with a reset while the other GPU has a run, and then with a reboot of the only server.
func TestRepair(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		h := r.Hosts[0]
		file := startLab(r, h)
		free := h.GPUs[1-slices.Index(h.GPUs, h.Containers.Started()[0].Devices[0])]
		breakGPU(h, free)
		if out := h.Berth("admin", "device", "repair", free); !strings.Contains(out, "passed after the reset") {
			t.Error(out)
		}
		checkLabUndisturbed(h, file)

		breakGPU(h, free)
		h.Driver.OnReset(func(context.Context, []gpu.Info) error { return errors.New("unknown error") })
		_, err := h.TryBerth(t.Context(), "admin", "device", "repair", free)
		wantError(t, err, "Rebooting the node may help")

		repaired := make(chan string, 1)
		go func() {
			repaired <- fmt.Sprint(h.TryBerth(t.Context(), "admin", "device", "repair", free, "--reboot", "--now"))
		}()
		r.Within(2*time.Minute, func(context.Context) error {
			if h.RequestedReboots() == 0 {
				return errors.New("berthd hasn't asked for a reboot")
			}
			return nil
		})
		r.PowerOff(h)
		h.Start()
		if out := <-repaired; !strings.Contains(out, "passed after the reboot") || h.RequestedReboots() != 1 {
			t.Errorf("after %d reboots: %s", h.RequestedReboots(), out)
		}
	})
}

// The jobs of several people fail on one GPU, for which the driver shows no fault. berth takes that GPU out, but no GPU for a
// program that fails everywhere.
func TestProgramsFailOnOneGPU(t *testing.T) {
	tier.Gate(t)
	var bad string
	programs := map[string]Program{
		"broken": func(context.Context, runtime.Spec) int { return 1 },
		"good": func(ctx context.Context, spec runtime.Spec) int {
			if slices.Contains(spec.Devices, bad) {
				return 1
			}
			return sleep(ctx, spec)
		},
	}
	Run(t, Config{Servers: 1, GPUs: 4, Programs: programs}, func(t *testing.T, r *Rack) {
		h := r.Hosts[0]
		bad = h.GPUs[0]
		people := []*User{h.AddMember("anna"), h.AddMember("ben"), h.AddMember("carla"), h.AddMember("dora")}
		const jobs, warning = 14, gpu.RunsFailCause
		countSuccesses := func(program string) (n int) {
			for i := range jobs {
				submit(people[i%len(people)], fmt.Sprint(program, i), "--gpus", "1", "--restart", "on-failure:2", "--", program, "5")
			}
			for i := range jobs {
				if _, err := h.TryBerth(t.Context(), "wait", fmt.Sprint(program, i)); err == nil {
					n++
				}
			}
			return n
		}
		if n, all := countSuccesses("broken"), h.Berth("admin", "device", "ls", "-o", "json"); n != 0 || strings.Contains(all, gpu.ReasonRunsFail) {
			t.Errorf("%d jobs with a broken program have succeeded:\n%s", n, all)
		}
		if n := countSuccesses("good"); n != jobs {
			t.Errorf("%d of %d jobs have succeeded", n, jobs)
		}
		h.Await(warning, "status")
		h.Await(warning, "admin", "device", "get", bad)
		h.Berth("admin", "device", "clear", bad)
		submit(h.User, "all", "--gpus", "4", "--", "sleep", "100")
		h.AwaitRunning("all", 1)
	})
}
