package agent

import (
	"slices"
	"strings"
	"testing"
	"time"

	"berth/agent/devices"
	"berth/gpu"
	"berth/internal/retry"
	"berth/model"
)

// showDesktop lets a process of the host draw on GPU 0, of whose memory totalMiB are in use.
func (h *host) showDesktop(ownMiB, totalMiB int64, others ...gpu.Process) {
	h.cgroups(9, "/user.slice")
	h.gpus.SetProcesses(append(others, gpu.Process{UUID: uuid(0), PID: 9, UsedMiB: ownMiB, IsGraphics: true})...)
	h.gpus.SetSamples(memoryOf(uuid(0), totalMiB))
}

const halfOfGPU = 20480 // MiB

func TestWhichProcessesAreTolerated(t *testing.T) {
	for _, c := range []struct {
		command, cgroup string
		process         gpu.Process
		computeMode     float64
		shownAs         string // empty: the process holds the GPU
	}{
		{"Xorg", "/user.slice", gpu.Process{IsGraphics: true, UsedMiB: halfOfGPU + 1}, gpu.ComputeExclusive, "Xorg"},
		{"a\x1b\xff", "/user.slice", gpu.Process{IsGraphics: true}, 0, "a??"},
		{"chromium", "/user.slice", gpu.Process{IsGraphics: true, IsCompute: true, UsedMiB: halfOfGPU}, 0, "chromium"},
		{"blender", "/user.slice", gpu.Process{IsGraphics: true, IsCompute: true, UsedMiB: halfOfGPU + 1}, 0, ""},
		{"python", "/user.slice", gpu.Process{IsCompute: true, UsedMiB: 30}, 0, ""},
		{"nvidia-cuda-mps", "/system.slice", gpu.Process{IsCompute: true, UsedMiB: 30}, 0, "nvidia-cuda-mps"},
		{"nvidia-cuda-mps", "/system.slice", gpu.Process{IsCompute: true, UsedMiB: 30}, gpu.ComputeExclusive, ""},
		{"sunshine", "/berth/forgotten-run", gpu.Process{IsGraphics: true, UsedMiB: 4}, 0, ""},
	} {
		inSynctest(t, func(t *testing.T, h *host) {
			h.conf = func(conf *Config) { conf.Devices.CgroupParent = "/berth" }
			h.processes = map[int]devices.Process{7: {Command: c.command, Cgroup: "0::" + c.cgroup}}
			c.process.UUID, c.process.PID = uuid(0), 7
			sample := memoryOf(uuid(0), c.process.UsedMiB)
			sample.Values[gpu.ComputeMode] = c.computeMode
			h.gpus.SetProcesses(c.process)
			h.gpus.SetSamples(sample)
			d := h.startDaemon("")
			advance(time.Second)
			h.cluster.place("run-1", nil, uuid(0))
			advance(time.Second)
			r, shown := h.cluster.runState("run-1"), d.checkpoint.Health(uuid(0)).Report(uuid(0)).Tolerated
			if (r.Phase == model.PhaseRunning) != (c.shownAs != "") || strings.Join(shown, " ") != c.shownAs {
				t.Errorf("%+v: %s (%s), shown: %q", c, r.Phase, r.message, shown)
			}
			d.stop(t)
		})
	}
}

// The desktop begins while a run has the GPU.
func TestReleaseBesideADesktop(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*host)
		stuck  bool
	}{
		"memory of no process": {func(h *host) { h.showDesktop(500, 2*500+4096) }, false},
		"a leak":               {func(h *host) { h.showDesktop(500, 2*500+4097) }, true},
		"unknown size":         {func(h *host) { h.showDesktop(0, 30000) }, false},
		"logout":               {func(h *host) { h.gpus.SetProcesses() }, false},
		"the run still draws":  {func(h *host) { h.showDesktop(4, 8, gpu.Process{UUID: uuid(0), PID: 7, UsedMiB: 4, IsGraphics: true}) }, true},
	} {
		inSynctest(t, func(t *testing.T, h *host) {
			h.cgroups(7, "/berth/run-1")
			h.gpus.SetSamples(memoryOf(uuid(0), 3))
			d := h.startRun(t, nil)
			h.showDesktop(1300, 1100)
			advance(time.Minute)
			c.change(h)
			advance(time.Minute)
			h.cluster.stop("run-1", "user_stop")
			advance(killTimeout + retry.MaxBackoff + time.Minute)
			r := h.cluster.runState("run-1")
			_, health := h.cluster.volumeAndHealthReports()
			if r.held[uuid(0)] != c.stuck || slices.ContainsFunc(health, func(h model.DeviceHealth) bool { return h.Reason != "" }) {
				t.Errorf("%s: held %v (%s), health %+v", name, r.held, r.stuckBy, health)
			}
			d.stop(t)
		})
	}
}

func TestLoadOfADesktopIsNoUseByARun(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		h.cgroups(7, "/berth/run-1")
		d := h.startRun(t, nil)
		for _, ofRun := range [][]gpu.Process{nil, {{UUID: uuid(0), PID: 7, IsGraphics: true}}} {
			h.showDesktop(500, 500, ofRun...)
			h.gpus.SetSamples(gpu.Sample{UUID: uuid(0), At: time.Now(), Values: map[gpu.Quantity]float64{gpu.Utilization: 0.3}})
			advance(2 * time.Minute)
			if idle := d.meter.IsIdle(uuid(0)); idle != (ofRun == nil) {
				t.Errorf("with the processes %v of the run: idle %t", ofRun, idle)
			}
		}
		d.stop(t)
	})
}

func TestResetEndsNoDesktop(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		r := newRepairHost(h)
		d := h.startDaemon("")
		r.open("/user.slice/session-1.scope")
		h.gpus.SetProcesses(gpu.Process{UUID: uuid(1), PID: 7, IsGraphics: true})
		advance(time.Minute)
		result := r.order(gpu.RepairResetting, "boot-1", "all")
		if calls := r.takeCalls(""); calls != "" || result == nil || !result.MayNeedReboot || !strings.Contains(result.Failure, "systemctl stop display-manager") {
			t.Errorf("calls %q, result %+v", calls, result)
		}
		d.stop(t)
	})
}
