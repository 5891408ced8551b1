package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"berth/agent/devices"
	"berth/gpu"
	"berth/model"
)

// repairHost is a host with a fake systemd. repairHost records the calls of systemd and the resets.
type repairHost struct {
	*host

	callsMu    sync.Mutex
	calls      []string
	failing    string   // the call that returns an error
	dependents []string // of all services
}

func newRepairHost(h *host) *repairHost {
	r := &repairHost{host: h}
	h.conf = func(conf *Config) {
		conf.Devices.Systemd = r
		conf.Devices.HealthChecker = fakeHealthChecker(func(uuids []string) (map[string]gpu.HealthCheck, error) {
			if r.record("test") != nil {
				return map[string]gpu.HealthCheck{uuids[0]: {Failure: "it computes nonsense"}}, nil
			}
			return map[string]gpu.HealthCheck{uuids[0]: {}}, nil
		})
	}
	h.gpus.OnReset(func(context.Context, []gpu.Info) error { return r.record("reset") })
	return r
}

func (r *repairHost) record(call string, args ...string) error {
	r.callsMu.Lock()
	defer r.callsMu.Unlock()
	r.calls = append(r.calls, strings.Join(append([]string{call}, args...), " "))
	if call == r.failing {
		return errors.New("refused")
	}
	return nil
}

// takeCalls returns the calls since the last use, and sets the call that fails from now on.
func (r *repairHost) takeCalls(failing string) string {
	r.callsMu.Lock()
	defer r.callsMu.Unlock()
	calls := strings.Join(r.calls, ", ")
	r.calls, r.failing = nil, failing
	return calls
}

// MainProcess returns the process of open, except for cron.
func (r *repairHost) MainProcess(_ context.Context, service string) (int, error) {
	if service == "cron.service" {
		return 6, nil
	}
	return 7, nil
}

func (r *repairHost) WithDependents(_ context.Context, units []string) ([]string, error) {
	return append(units, r.dependents...), nil
}
func (r *repairHost) Stop(_ context.Context, units []string) error { return r.record("stop", units...) }
func (r *repairHost) Start(_ context.Context, units []string) error {
	return r.record("start", units...)
}
func (r *repairHost) Reboot(context.Context) error { return r.record("reboot") }

// open lets a process in a cgroup open the GPUs.
func (r *repairHost) open(cgroup string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.processes = map[int]devices.Process{7: {Command: "holder", Cgroup: "0::" + cgroup + "\n"}, os.Getpid(): {Cgroup: "0::/system.slice/own.service\n"}}
	r.gpus.SetOpeners(7)
}

// order sends an order for GPU 1, and returns the latest result after all timeouts of the order; nil: there is none.
func (r *repairHost) order(step gpu.RepairStep, boot string, services ...string) (result *gpu.RepairResult) {
	c, order := r.cluster, gpu.RepairOrder{Step: step, BootID: boot, GPUs: []string{uuid(1)}, StopServices: services}
	c.applyEntry(func() {
		order.Epoch, c.purgeIndex = c.at, c.at.Index
		c.repairs = map[string]gpu.RepairOrder{uuid(1): order}
	})
	advance(6 * time.Minute)
	_, health := c.volumeAndHealthReports()
	for _, h := range health {
		if h.RepairResult != nil && h.RepairResult.Epoch == order.Epoch {
			result = h.RepairResult
		}
	}
	return result
}

func TestResetStopsOnlyAllowedServices(t *testing.T) {
	const dcgm = "/system.slice/dcgm.service"
	for _, test := range []struct{ cgroup, dependent, allowed, failing, calls, failure string }{
		{dcgm, "", "dcgm.service", "", "stop dcgm.service, reset, start dcgm.service", ""},
		{dcgm, "exporter.service", "all", "", "stop dcgm.service exporter.service, reset, start dcgm.service exporter.service", ""},
		{dcgm, "", "all", "reset", "stop dcgm.service, reset, start dcgm.service", "reset failed: refused"},
		{dcgm, "", "all", "stop", "stop dcgm.service, start dcgm.service", "refused"},
		{dcgm, "", "other.service", "", "", "requires stopping dcgm.service"},
		{dcgm, "exporter.service", "dcgm.service", "", "", "requires stopping dcgm.service, exporter.service"},
		{dcgm, "own.service", "all", "", "", "without also stopping own.service"},
		{dcgm, "containerd.service", "all", "", "", "without also stopping containerd.service"},
		{dcgm, "multi-user.target", "all", "", "", "without also stopping multi-user.target"},
		{"/system.slice/own.service", "", "all", "", "", "process 7 (started by berth)"},
		{"/berth/run-1", "", "all", "", "reset", ""}, // the run has another GPU
		{"/berth/run-2", "", "all", "", "", "process 7 (started by berth)"},
		{"/system.slice/cron.service", "", "all", "", "", "isn't the main process of cron.service"},
		{"/system.slice/cron.service", "", "cron.service", "", "stop cron.service, reset, start cron.service", ""},
		{"/system.slice/dbus.service", "", "all", "", "", "isn't a service that berth can stop"},
		{dcgm, "nvidia-fabricmanager.service", "all", "", "", "without also stopping nvidia-fabricmanager.service"},
		{"/user.slice/session-1.scope", "", "all", "", "", "process 7 (holder) has the GPU open"},
	} {
		inSynctest(t, func(t *testing.T, h *host) {
			r := newRepairHost(h)
			r.dependents = strings.Fields(test.dependent)
			d := h.startRun(t, nil)
			if test.cgroup == "/berth/run-2" {
				h.cluster.place("run-2", nil, uuid(1))
				advance(time.Second)
			}
			r.open(test.cgroup)
			r.takeCalls(test.failing)
			result := r.order(gpu.RepairResetting, "boot-1", test.allowed)
			if calls := r.takeCalls(""); calls != test.calls || result == nil ||
				(result.Failure == "") != (test.failure == "") || !strings.Contains(result.Failure, test.failure) {
				t.Errorf("%+v: calls %q, result %+v", test, calls, result)
			}
			d.stop(t)
		})
	}
}

// The next daemon starts the services, also without a cluster, and tries again after a failure.
func TestServicesStartAfterACrashInAReset(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		r := newRepairHost(h)
		d := h.startDaemon("")
		r.open("/system.slice/dcgm.service")
		var onDisk []byte
		h.gpus.OnReset(func(context.Context, []gpu.Info) (err error) {
			onDisk, err = os.ReadFile(h.dir + "/agent.json")
			return err
		})
		r.order(gpu.RepairResetting, "boot-1", "all")
		d.stop(t)
		if err := os.WriteFile(h.dir+"/agent.json", onDisk, 0o600); err != nil {
			t.Fatal(err)
		}
		h.cluster.configure(func() { h.cluster.deaf = true })
		r.takeCalls("start")
		d = h.startDaemon("")
		waitIdle()
		first := r.takeCalls("")
		advance(10 * time.Minute)
		if later := r.takeCalls(""); first != "start dcgm.service" || later != first {
			t.Errorf("calls at the start: %q, later: %q", first, later)
		}
		d.stop(t)
	})
}

func TestRebootOnlyInTheOrderedBoot(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		r := newRepairHost(h)
		d := h.startDaemon("")
		if result, calls := r.order(gpu.RepairRebooting, "boot-0"), r.takeCalls("reboot"); result != nil || calls != "" {
			t.Errorf("an order for an earlier boot: %+v, calls %q", result, calls)
		}
		if result, calls := r.order(gpu.RepairRebooting, "boot-1"), r.takeCalls(""); result == nil ||
			result.Failure != "can't reboot the node: refused" || calls != "reboot" {
			t.Errorf("a refused reboot: %+v, calls %q", result, calls)
		}
		if result, calls := r.order(gpu.RepairRebooting, "boot-1"), r.takeCalls(""); result != nil || calls != "reboot" {
			t.Errorf("a reboot: %+v, calls %q", result, calls)
		}
		d.stop(t)
	})
}

// A reset ends the fault of an event. The step testing fails while the GPU has a fault or fails its test.
func TestRepairEndsWithATest(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		r := newRepairHost(h)
		d := h.startDaemon("")
		waitIdle()
		h.gpus.Emit(gpu.Event{UUID: uuid(1), Kind: gpu.EventError, Code: 119})
		waitIdle()
		for i, step := range []struct {
			step          gpu.RepairStep
			failing, want string
		}{
			{gpu.RepairTesting, "", ": GPU is still faulty"},
			{gpu.RepairResetting, "reset", "reset: reset failed"},
			{gpu.RepairTesting, "", ": GPU is still faulty"},
			{gpu.RepairResetting, "", "reset: ."},
			{gpu.RepairTesting, "test", "test: health check failed: it computes nonsense."},
			{gpu.RepairTesting, "", "test: ."},
		} {
			r.takeCalls(step.failing)
			result := r.order(step.step, "boot-1")
			if got := fmt.Sprintf("%s: %s.", r.takeCalls(""), result.Failure); !strings.HasPrefix(got, step.want) || result.MayNeedReboot != (result.Failure != "") {
				t.Errorf("step %d: %s (%+v)", i, got, result)
			}
		}
		if fault := d.checkpoint.Health(uuid(1)).WorstFault(); fault != (gpu.Fault{}) {
			t.Errorf("at the end: %+v", fault)
		}
		d.stop(t)
	})
}

// While the driver is paused for a reset, no run starts unchecked, and no GPU is stuck or faulty.
func TestRunsWaitForTheEndOfAReset(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c, d := h.cluster, h.startRun(t, nil)
		h.gpus.Fail(gpu.ErrResetting)
		c.stop("run-1", "user_stop")
		c.place("run-2", nil, uuid(1))
		advance(2 * time.Minute)
		if stuck := c.runState("run-1").stuckBy; stuck != "" || c.runState("run-2").Phase == model.PhaseRunning {
			t.Errorf("during the reset: run-1 is stuck by %q; run-2: %s", stuck, c.phases("run-2"))
		}
		h.gpus.Fail(nil)
		advance(time.Minute)
		if phases := c.phases("run-1"); !strings.HasSuffix(phases, "release "+uuid(0)) || c.runState("run-2").Phase != model.PhaseRunning {
			t.Errorf("after the reset: run-1: %s; run-2: %s", phases, c.phases("run-2"))
		}
		d.stop(t)
		c.check(t)
	})
}

// Without a reset, such a fault would stay for some minutes, and the repair would fail.
func TestResetEndsAFaultThatComesAndGoes(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		r := newRepairHost(h)
		setPending := func(isPending float64) {
			h.gpus.SetSamples(gpu.Sample{UUID: uuid(1), Values: map[gpu.Quantity]float64{gpu.RemapPending: isPending}})
		}
		h.gpus.OnReset(func(context.Context, []gpu.Info) error { setPending(0); return nil })
		d := h.startDaemon("")
		for _, isPending := range []float64{1, 0, 1, 0, 1} {
			setPending(isPending)
			advance(2 * hardwareInterval)
		}
		c := r.cluster
		c.applyEntry(func() {
			c.purgeIndex = c.at.Index
			c.repairs = map[string]gpu.RepairOrder{uuid(1): {Epoch: c.at, Step: gpu.RepairResetting, BootID: "boot-1", GPUs: []string{uuid(1)}}}
		})
		advance(2 * hardwareInterval)
		if fault := d.checkpoint.Health(uuid(1)).Sample; fault != (gpu.Fault{}) {
			t.Errorf("after the reset: %+v", fault)
		}
		d.stop(t)
	})
}

// A repair that is canceled while its reset waits for the end of a test resets nothing.
func TestCanceledResetDoesNothing(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		r, testEnds := newRepairHost(h), make(chan struct{})
		h.conf = func(conf *Config) {
			conf.Devices.TestsAutomatically = true
			conf.Devices.HealthChecker = fakeHealthChecker(func([]string) (map[string]gpu.HealthCheck, error) {
				<-testEnds
				return nil, errors.New("no result")
			})
		}
		d := h.startDaemon("")
		waitIdle()
		r.order(gpu.RepairResetting, "boot-1")
		c := h.cluster
		c.applyEntry(func() { c.purgeIndex, c.repairs = c.at.Index, nil })
		advance(time.Minute)
		close(testEnds)
		advance(time.Minute)
		if calls := r.takeCalls(""); calls != "" {
			t.Errorf("calls: %s", calls)
		}
		d.stop(t)
	})
}
