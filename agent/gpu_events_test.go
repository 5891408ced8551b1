package agent

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"berth/gpu"
	"berth/model"
)

// verdictOnGPU returns the reason, the severity and the notices of GPU 0 as the cluster knows them.
func (h *host) verdictOnGPU() string {
	_, all := h.cluster.volumeAndHealthReports()
	for _, health := range slices.Backward(all) {
		if health.Device == uuid(0) {
			words := []string{health.Reason, string(health.Severity)}
			for _, notice := range health.Notices {
				words = append(words, "notice:"+notice.Reason)
			}
			return strings.TrimSpace(strings.Join(words, " "))
		}
	}
	return ""
}

// expectVerdict waits until the driver had the time to recommend an action, and checks verdictOnGPU.
func (h *host) expectVerdict(t *testing.T, what, want string) {
	t.Helper()
	advance(time.Minute)
	if got := h.verdictOnGPU(); got != want {
		t.Errorf("%s: %q, want %q", what, got, want)
	}
}

func xidOfGPU(code uint64) gpu.Event {
	return gpu.Event{UUID: uuid(0), Kind: gpu.EventError, Code: code}
}

func oldXidOfGPU(code uint64) gpu.Event {
	event := xidOfGPU(code)
	event.IsOld = true
	return event
}

var needsNoAction = gpu.Sample{UUID: uuid(0), Values: map[gpu.Quantity]float64{gpu.RecoveryAction: 0}}

func TestOldEventsOfAGPU(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		d := h.startRun(t, nil)
		duplicate := xidOfGPU(13)
		duplicate.IsDuplicate = true
		h.gpus.Emit(oldXidOfGPU(31))
		h.gpus.Emit(duplicate)
		h.gpus.Emit(oldXidOfGPU(48))
		waitIdle()
		if got := h.verdictOnGPU(); got != "xid_48 worn" {
			t.Errorf("before a reading may show that the GPU needs no action: %q", got)
		}
		h.expectVerdict(t, "an old driver", "xid_48 broken")
		if got := h.cluster.programErrors(); len(got) > 0 {
			t.Errorf("the run gets old errors or duplicates: %s", got)
		}
		d.stop(t)

		h.cluster.clearDevice(uuid(0))
		d = h.startDaemon("")
		advance(time.Second)
		h.gpus.Emit(oldXidOfGPU(95))
		h.expectVerdict(t, "an error from before the repair", "")
		h.gpus.Emit(xidOfGPU(95))
		h.expectVerdict(t, "an error after the repair", "xid_95 broken")
		d.stop(t)
		h.cluster.check(t)
	})
}

// The recovery action ends neither the fault of a switch nor a notice. An operator and a new driver end both.
func TestEventsThatTheRecoveryActionDoesNotEnd(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		h.gpus.SetSamples(needsNoAction)
		d := h.startDaemon("")
		for name, end := range map[string]func(){
			"an operator's order": func() { h.cluster.clearDevice(uuid(0)) },
			"a reloaded driver":   func() { h.gpus.ReloadDriver("550.54.15/2") },
		} {
			advance(time.Minute)
			h.gpus.Emit(xidOfGPU(48))
			h.gpus.Emit(xidOfGPU(63))
			h.expectVerdict(t, "errors that need no action", "notice:xid_63")
			h.gpus.Emit(xidOfGPU(48))
			h.gpus.Emit(gpu.Event{UUID: uuid(0), Kind: gpu.EventSwitchError, IsFinal: true, Fault: gpu.Fault{Reason: "sxid_20034", Severity: gpu.Broken}})
			h.expectVerdict(t, "an error of a switch", "sxid_20034 broken notice:xid_63")
			end()
			h.expectVerdict(t, name, "")
		}
		d.stop(t)
		h.cluster.check(t)
	})
}

func TestStormOfEvents(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		h.gpus.SetSamples(needsNoAction)
		d := h.startDaemon("")
		advance(time.Minute)
		for i := range uint64(200) {
			h.gpus.Emit(xidOfGPU(48))
			h.gpus.Emit(xidOfGPU(500 + i))
			advance(250 * time.Millisecond)
		}
		// The GPU is worn and healthy again, and gets four notices.
		if _, reports := h.cluster.volumeAndHealthReports(); len(reports) > 6 {
			t.Errorf("%d reports: %+v", len(reports), reports)
		}
		d.stop(t)
		h.cluster.check(t)
	})
}

// Errors of several runs make the agent test the GPU. Only the test keeps runs away.
func TestRepeatedErrorsOfPrograms(t *testing.T) {
	for name, test := range map[string]struct {
		users   string // of the runs; "-": a run succeeds
		failure string // of the test
		tests   int32
		want    string
	}{
		"two runs":                 {"a b", "", 0, ""},
		"one person":               {"a a a a a a a", "", 2, ""},
		"several people":           {"a b c", "", 1, "notice:xid_13_31_repeated"},
		"the test fails":           {"a a a", "a wrong result", 1, gpu.ReasonHealthCheckFailed + " broken"},
		"a run works between them": {"a b - c", "", 0, ""},
	} {
		t.Run(name, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				var tests atomic.Int32
				h.conf = func(conf *Config) {
					conf.Devices.TestsAutomatically = true
					conf.Devices.HealthChecker = fakeHealthChecker(func(devices []string) (map[string]gpu.HealthCheck, error) {
						results := map[string]gpu.HealthCheck{uuid(0): {}, uuid(1): {}}
						if tests.Add(1) > 1 { // the first test follows the start
							results[uuid(0)] = gpu.HealthCheck{Failure: test.failure}
						}
						return results, nil
					})
				}
				d := h.startDaemon("")
				advance(time.Minute)
				for i, user := range strings.Fields(test.users) {
					h.runWithErrors(fmt.Sprint("run-", i), user)
				}
				if got := h.verdictOnGPU(); got != test.want || tests.Load()-1 != test.tests {
					t.Errorf("%q after %d tests, want %q after %d", got, tests.Load()-1, test.want, test.tests)
				}
				d.stop(t)
				h.cluster.check(t)
			})
		})
	}
}

// runWithErrors executes one step of TestRepeatedErrorsOfPrograms.
func (h *host) runWithErrors(run, user string) {
	h.cluster.place(run, func(a *model.Assignment) { a.Owner = user }, uuid(0))
	advance(time.Second)
	if user == "-" {
		h.Exit(run, 0)
	} else {
		for _, code := range []uint64{13, 31, 13} { // one run counts once
			h.gpus.Emit(xidOfGPU(code))
			advance(model.ProgramErrorInterval)
		}
		h.Exit(run, 1)
	}
	advance(30 * time.Second)
}
