package agent

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"berth/gpu"
	"berth/gpu/gputest"
	"berth/model"
)

// testTime is the duration of a test on a testedHost.
const testTime = 3 * time.Second

// testedHost is a host with four GPUs and automatic tests, whose results a test chooses.
type testedHost struct {
	*host
	daemon *daemon

	mu        sync.Mutex
	bootID    string
	tests     []string       // since the last call of expectTests; the indexes of the GPUs of each test
	faults    map[int]string // by index: "broken", "load", "slow", "contended", "slot", "peers" or "inconclusive"
	wiring    wiring
	testError error
	runs      int
}

func onTestedHost(t *testing.T, faults map[int]string, test func(t *testing.T, h *testedHost)) {
	t.Helper()
	inSynctest(t, func(t *testing.T, plain *host) {
		h := &testedHost{host: plain, bootID: "boot-1", faults: faults}
		h.gpus = gputest.New(gpuModel, 4)
		h.conf = func(conf *Config) {
			conf.BootID, conf.Devices.TestsAutomatically, conf.Devices.HealthChecker = h.bootID, true, fakeHealthChecker(h.test)
		}
		h.daemon = h.startDaemon("")
		defer func() {
			h.daemon.stop(t)
			h.cluster.check(t)
		}()
		advance(4 * testTime)
		test(t, h)
	})
}

func gpuIndex(uuid string) int { return int(uuid[len(uuid)-1] - '0') }

func (h *testedHost) test(devices []string) (map[string]gpu.HealthCheck, error) {
	time.Sleep(testTime)
	h.mu.Lock()
	defer h.mu.Unlock()
	results, name := map[string]gpu.HealthCheck{}, ""
	for _, device := range devices {
		name += fmt.Sprint(gpuIndex(device))
		r := gpu.HealthCheck{Compute: 1000, ToDevice: 1000, FromDevice: 1000}
		others := slices.DeleteFunc(slices.Clone(devices), func(other string) bool { return other == device })
		switch fault := h.faults[gpuIndex(device)]; {
		case fault == "broken" || fault == "inconclusive":
			r = gpu.HealthCheck{Failure: "error 802", IsInconclusive: fault == "inconclusive"}
		case fault == "load":
			r = gpu.HealthCheck{Failure: "a wrong value", LoadSeconds: 60}
		case fault == "slow":
			r.Compute = 520
		case fault == "slot", fault == "contended" && len(others) > 0:
			r.ToDevice = 400
		case fault == "peers" && len(others) > 0, len(others) == 1 && h.faults[gpuIndex(others[0])] == "peers":
			r.Failure, r.FailedPeers = "error 719", others
		}
		h.addCopies(&r, device, others)
		results[device] = r
	}
	h.tests = append(h.tests, name)
	return results, h.testError
}

func (h *testedHost) set(faults map[int]string, testError error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.faults, h.testError = faults, testError
}

// expectTests checks the tests since the previous call, and the reasons of the faults and notices of all GPUs.
func (h *testedHost) expectTests(when, tests, findings string) {
	h.t.Helper()
	waitIdle()
	h.mu.Lock()
	defer h.mu.Unlock()
	_, reports := h.cluster.volumeAndHealthReports()
	latest := map[int]model.DeviceHealth{}
	for _, r := range reports {
		latest[gpuIndex(r.Device)] = r
	}
	var found []string
	for _, i := range slices.Sorted(maps.Keys(latest)) {
		if latest[i].Reason != "" {
			found = append(found, fmt.Sprint(i, ":", latest[i].Reason))
		}
		for _, notice := range latest[i].Notices {
			found = append(found, fmt.Sprint(i, ":", notice.Reason))
		}
	}
	if got := strings.Join(h.tests, " "); got != tests || strings.Join(found, " ") != findings {
		h.t.Errorf("%s: tests %q and findings %q, want %q and %q", when, got, found, tests, findings)
	}
	h.tests = nil
}

// start places a run with a share of some GPUs.
func (h *testedHost) start(milli int, gpus ...int) (run string) {
	h.runs++
	run = fmt.Sprint("run-", h.runs)
	var devices []string
	for _, i := range gpus {
		devices = append(devices, uuid(i))
	}
	h.cluster.place(run, func(a *model.Assignment) {
		for i := range a.Devices {
			a.Devices[i].Milli = milli
		}
	}, devices...)
	advance(time.Second)
	return run
}

// fail lets a run on some GPUs fail at once, and waits for the time of two tests.
func (h *testedHost) fail(gpus ...int) {
	h.Exit(h.start(1000, gpus...), 1)
	advance(2*testTime + time.Second)
}

func (h *testedHost) restart(bootID string) {
	h.daemon.stop(h.t)
	h.bootID = bootID
	h.daemon = h.startDaemon("")
	advance(2 * testTime)
}

func TestWhenGPUsAreTested(t *testing.T) {
	onTestedHost(t, nil, func(t *testing.T, h *testedHost) {
		h.expectTests("at the first start", "0123", "")
		h.restart("boot-1")
		advance(time.Hour)
		h.expectTests("after a restart of the daemon", "", "")
		h.restart("boot-2")
		h.expectTests("after a boot", "0123", "")
		h.gpus.ReloadDriver("second")
		advance(2 * hardwareInterval)
		h.expectTests("after a reload of the driver", "0123", "")

		working, _ := h.gpus.Inventory(t.Context())
		faulty := working
		faulty.Faults = map[string]gpu.Fault{uuid(1): gputest.LostFault(1)}
		h.gpus.Set(faulty)
		advance(2 * hardwareInterval)
		h.expectTests("during a fault", "", "1:lost")
		_, before := h.cluster.volumeAndHealthReports()
		h.gpus.Set(working)
		advance(2 * hardwareInterval)
		h.expectTests("after a fault", "1", "")
		if _, all := h.cluster.volumeAndHealthReports(); all[len(before)].Reason != gpu.ReasonChecking {
			t.Errorf("the first report after the fault: %+v", all[len(before)])
		}

		h.cluster.clearDevice(uuid(2))
		advance(2 * testTime)
		h.expectTests("after berth admin device clear", "2", "")
	})
}

func TestOrderedTest(t *testing.T) {
	onTestedHost(t, nil, func(t *testing.T, h *testedHost) {
		c, order := h.cluster, gpu.TestOrder{Epoch: epochAt(1), DelaySeconds: 600}
		c.applyEntry(func() { c.testOrders, c.purgeIndex = map[string]gpu.TestOrder{uuid(3): order}, c.at.Index })
		advance(9 * time.Minute)
		h.expectTests("before the delay", "0123", "")
		advance(time.Hour)
		h.expectTests("after the delay", "3", "")
		_, all := c.volumeAndHealthReports()
		if !slices.ContainsFunc(all, func(r model.DeviceHealth) bool { return r.HealthCheck != nil && r.HealthCheck.Order == order.Epoch }) {
			t.Error("no result names the order")
		}
	})
}

func TestQuickFailureIsDecidedByATest(t *testing.T) {
	onTestedHost(t, nil, func(t *testing.T, h *testedHost) {
		h.expectTests("at the start", "0123", "")
		for range 3 {
			h.fail(1)
		}
		h.expectTests("after three failures of a broken program", "1", "")
		late := h.start(1000, 2)
		advance(gpu.QuickFailureTime)
		h.Exit(late, 1)
		advance(2 * testTime)
		h.expectTests("after a late failure", "", "")

		h.set(map[int]string{1: "broken"}, nil)
		run := h.start(1000, 1)
		h.Exit(run, 1)
		advance(testTime / 2)
		if phase := h.cluster.runState(run).Phase; phase.IsTerminal() {
			t.Errorf("the run is %s before the result of the test", phase)
		}
		advance(testTime)
		h.expectTests("after a failure on a broken GPU", "1", "1:health_check_failed")
		if phase := h.cluster.runState(run).Phase; phase != model.PhaseFailed {
			t.Errorf("the run is %s after the test", phase)
		}
		advance(20 * time.Minute)
		h.expectTests("with growing delays", "1 1 1 1 1", "1:health_check_failed")
		h.set(nil, nil)
		advance(time.Hour)
		h.expectTests("after the repair", "1", "")
	})
}

func TestNoTestBesideARun(t *testing.T) {
	onTestedHost(t, nil, func(t *testing.T, h *testedHost) {
		first, second := h.start(500, 0), h.start(500, 0)
		h.Exit(second, 1)
		advance(time.Hour)
		h.expectTests("beside a run", "0123", "")
		h.Exit(first, 0)
		waitIdle()
		next := h.start(1000, 0)
		if r := h.cluster.runState(next); r.reason != reasonAwaitingTest {
			t.Errorf("the next run is %s (%s) before the test", r.Phase, r.reason)
		}
		advance(testTime)
		h.expectTests("before the next run", "0", "")
		if r := h.cluster.runState(next); r.Phase != model.PhaseRunning {
			t.Errorf("the next run is %s (%s) after the test", r.Phase, r.reason)
		}
	})
}

// A test that can't run takes no GPU out of use, and brings no GPU back.
func TestTestThatCannotRun(t *testing.T) {
	onTestedHost(t, map[int]string{0: "broken", 1: "inconclusive"}, func(t *testing.T, h *testedHost) {
		h.expectTests("at the start", "0123", "0:health_check_failed 1:untested")
		h.set(nil, errors.New("no container can start"))
		h.restart("boot-2")
		h.expectTests("without containers", "0123", "0:health_check_failed 1:untested 2:untested 3:untested")
		if r := h.cluster.runState(h.start(1000, 3)); r.Phase != model.PhaseRunning {
			t.Errorf("a run is %s (%s)", r.Phase, r.reason)
		}
		h.set(nil, nil)
		advance(time.Minute)
		h.expectTests("with containers", "012", "3:untested")
	})
}

func TestSlowGPU(t *testing.T) {
	onTestedHost(t, map[int]string{1: "contended", 2: "slow"}, func(t *testing.T, h *testedHost) {
		h.expectTests("at the start", "0123 1 2", "2:slow")
		advance(time.Minute)
		h.expectTests("in a test alone", "2 2", "2:slow")
		h.cluster.clearDevice(uuid(2))
		advance(time.Hour)
		h.expectTests("after berth admin device clear", "2", "")

		inventory, _ := h.gpus.Inventory(t.Context())
		inventory.Devices = slices.Clone(inventory.Devices)
		inventory.Devices[3].Type = "the only one"
		h.gpus.Set(inventory)
		advance(2 * hardwareInterval)
		h.set(map[int]string{3: "slow"}, nil)
		h.fail(3)
		h.expectTests("slower than before", "3 3", "3:slow")
		h.set(nil, nil)
		advance(time.Hour)
		h.expectTests("after the repair", "3", "")
	})
}

func TestSlowGPUOfAHealthyHost(t *testing.T) {
	onTestedHost(t, map[int]string{1: "slot", 3: "slot"}, func(t *testing.T, h *testedHost) {
		h.expectTests("with two kinds of slots", "0123", "")
	})
	for name, test := range map[string]struct {
		fault   string
		explain func(*testedHost)
	}{
		"a narrow slot": {"slot", func(h *testedHost) {
			h.gpus.SetSamples(gpu.Sample{UUID: uuid(1), Values: map[gpu.Quantity]float64{gpu.PCIeWidth: 4, gpu.PCIeMaxWidth: 4}})
		}},
		"a tolerated program": {"slow", func(h *testedHost) {
			h.daemon.devices.SetTolerated([]string{"python"})
			h.cgroups(7, "/user.slice")
			h.gpus.SetProcesses(processOn(uuid(1), 7))
		}},
		"a virtual GPU": {"slow", func(h *testedHost) {
			inventory, _ := h.gpus.Inventory(h.t.Context())
			inventory.Devices[1].Model = "NVIDIA A10-4Q"
			h.gpus.Set(inventory)
		}},
	} {
		onTestedHost(t, map[int]string{1: test.fault}, func(t *testing.T, h *testedHost) {
			h.expectTests("without "+name, "0123 1", "1:slow")
			test.explain(h)
			advance(10 * time.Minute)
			h.expectTests("with "+name, "1", "")
		})
	}
}

// A new driver may compile a slower kernel for all GPUs.
func TestNewDriverMakesNoGPUSlow(t *testing.T) {
	onTestedHost(t, nil, func(t *testing.T, h *testedHost) {
		h.set(map[int]string{0: "slow", 1: "slow", 2: "slow", 3: "slow"}, nil)
		inventory, _ := h.gpus.Inventory(t.Context())
		inventory.DriverVersion = "999.1"
		h.gpus.Set(inventory)
		advance(2 * hardwareInterval)
		h.expectTests("with a new driver", "0123 0123", "")
	})
}

func TestGPUThatFailsOnlyWithPeers(t *testing.T) {
	const fault = ":" + gpu.ReasonPeerCopiesFail
	onTestedHost(t, nil, func(t *testing.T, h *testedHost) {
		h.set(map[int]string{1: "peers"}, nil)
		others := h.start(1000, 2, 3)
		h.fail(1)
		h.fail(0, 1)
		h.expectTests("without a third GPU", "0123 1 01", "0"+fault+" 1"+fault)
		h.Exit(others, 0)
		advance(time.Minute)
		h.expectTests("with a third GPU", "01 012", "1"+fault)
		h.fail(1)
		h.expectTests("after a test alone", "1", "1"+fault)
		h.set(nil, nil)
		advance(time.Hour)
		h.expectTests("after the repair", "10", "")
	})
}

// A short test may miss what a stress test has found.
func TestFailureUnderLoadStays(t *testing.T) {
	onTestedHost(t, map[int]string{0: "load"}, func(t *testing.T, h *testedHost) {
		h.set(nil, nil)
		h.restart("boot-2")
		advance(time.Hour)
		h.expectTests("after a boot", "0123 123", "0:health_check_failed")
		h.cluster.clearDevice(uuid(0))
		advance(2 * testTime)
		h.expectTests("after berth admin device clear", "0", "")
	})
}

func TestNewSliceIsTested(t *testing.T) {
	onTestedHost(t, nil, func(t *testing.T, h *testedHost) {
		h.expectTests("at the first start", "0123", "")

		inventory, _ := h.gpus.Inventory(t.Context())
		inventory.Devices = append(slices.Clone(inventory.Devices), gpu.Info{UUID: uuid(7), Parent: uuid(0)})
		h.gpus.Set(inventory)
		advance(time.Hour)
		h.expectTests("with a new slice", "7", "")

		run := h.start(1000, 7)
		advance(testTime)
		h.expectTests("with a run", "", "")
		if h.cluster.runState(run).Phase != model.PhaseRunning {
			t.Error("the run hasn't started")
		}
	})
}

// The test would fail with error 802, and blame the GPU.
func TestNoTestWithoutAFabric(t *testing.T) {
	onTestedHost(t, nil, func(t *testing.T, h *testedHost) {
		h.expectTests("at the first start", "0123", "")
		setFabric := func(isReady float64) {
			h.gpus.SetSamples(gpu.Sample{UUID: uuid(3), Values: map[gpu.Quantity]float64{gpu.FabricReady: isReady}})
		}
		setFabric(0)
		c := h.cluster
		c.applyEntry(func() {
			c.testOrders, c.purgeIndex = map[string]gpu.TestOrder{uuid(3): {Epoch: epochAt(1)}}, c.at.Index
		})
		advance(10 * time.Minute)
		h.expectTests("without a fabric", "", "3:fabric_down")
		setFabric(1)
		advance(2 * hardwareInterval)
		h.expectTests("with a fabric", "3", "")
	})
}

// A typo in a job without a restart policy is reported at once, but its GPU is still tested before the next run.
func TestFinalFailureDoesntWaitForTheTest(t *testing.T) {
	onTestedHost(t, nil, func(t *testing.T, h *testedHost) {
		h.expectTests("at the start", "0123", "")
		h.set(map[int]string{1: "broken"}, nil)
		h.cluster.place("typo", func(a *model.Assignment) { a.IsNeverRetried = true }, uuid(1))
		advance(time.Second)
		h.Exit("typo", 127)
		advance(testTime / 10)
		if phase := h.cluster.runState("typo").Phase; phase != model.PhaseFailed {
			t.Errorf("run is %s after its exit", phase)
		}
		if _, all := h.cluster.volumeAndHealthReports(); all[len(all)-1].Reason != gpu.ReasonChecking {
			t.Errorf("GPU is offered to other runs before its test: %+v", all[len(all)-1])
		}
		advance(2 * testTime)
		h.expectTests("after the failure", "1", "1:health_check_failed")
	})
}
