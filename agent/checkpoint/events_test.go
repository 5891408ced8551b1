package checkpoint

import (
	"testing"

	"berth/gpu"
)

var (
	memoryError = gpu.Fault{Reason: "xid_48", Severity: gpu.Broken}
	switchError = gpu.Fault{Reason: "sxid_12020", Severity: gpu.NodeDown}
)

func TestEventsAfterAnAbsence(t *testing.T) {
	for absence, want := range map[string]gpu.Fault{gpu.ReasonLost: {}, gpu.ReasonUnresponsive: memoryError} {
		var h DeviceHealth
		h.SetEvent(memoryError, "boot", 1000, false)
		h.SetFinalEvent(switchError, "boot")
		h.AddEventNotice(gpu.Notice{Reason: "xid_92"}, "boot")
		h.SetDriver(gpu.Fault{Reason: absence, Severity: gpu.Broken}, "boot")
		h.SetDriver(gpu.Fault{}, "boot")
		h.SetDriver(gpu.Fault{}, "boot")
		if h.Event != want || h.FinalEvent != switchError || len(h.Notices) != 1 {
			t.Errorf("after %s: %+v", absence, h)
		}
	}
}

// The fault of an event from before the start is undecided on all drivers.
func TestStormDoesNotPostponeADecisionOnAnOldDriver(t *testing.T) {
	var h DeviceHealth
	h.SetEvent(memoryError, "boot", 1000, true)
	h.SetEvent(gpu.Fault{Reason: "xid_95", Severity: gpu.Broken}, "boot", 9000, false)
	if h.Decide(false, 4000); h.Event != memoryError {
		t.Errorf("%+v", h.Event)
	}
}

func TestRemovalOfANoticeAcceptsNoMissingLinks(t *testing.T) {
	var h DeviceHealth
	h.SetExpectation("links", Expectation{Normal: 18, IsLow: true, Low: 16})
	h.AddEventNotice(gpu.Notice{Reason: "xid_74"}, "boot")
	if h.Clear(gpu.Epoch{Index: 1}); h.Expected["links"].IsAccepted || len(h.Notices) > 0 {
		t.Errorf("the first order: %+v", h)
	}
	if h.Clear(gpu.Epoch{Index: 2}); !h.Expected["links"].IsAccepted {
		t.Errorf("the second order: %+v", h)
	}
}
