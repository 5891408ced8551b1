package checkpoint

import (
	"path/filepath"
	"slices"
	"testing"

	"berth/gpu"
)

// Each case has several events of a device, one second apart. The first of the worst faults counts.
func TestSeveralEvents(t *testing.T) {
	fault := func(reason string, severity gpu.Severity) gpu.Fault {
		return gpu.Fault{Reason: reason, Severity: severity}
	}
	remap, memory, gsp := fault("xid_63", gpu.Worn), fault("xid_48", gpu.Broken), fault("xid_119", gpu.Broken)
	for name, test := range map[string]struct {
		events    []gpu.Fault
		hasAction bool
		want      string // reason, and severity after the driver has answered without an action
		eventMS   int64
	}{
		"worse first":                 {[]gpu.Fault{memory, remap}, false, "xid_48 broken", 1000},
		"worse later":                 {[]gpu.Fault{remap, memory}, false, "xid_48 broken", 2000},
		"equal":                       {[]gpu.Fault{memory, gsp}, false, "xid_48 broken", 1000},
		"worse first, with an action": {[]gpu.Fault{memory, remap}, true, "xid_48 broken", 2000},
		"worse later, with an action": {[]gpu.Fault{remap, memory}, true, "xid_48 broken", 2000},
		"the same again and again":    {[]gpu.Fault{gsp, gsp, gsp}, true, "xid_119 broken", 1000},
	} {
		var h DeviceHealth
		for i, f := range test.events {
			h.SetEvent(f, "boot", int64(i+1)*1000, test.hasAction)
		}
		if got := h.Report("GPU-1").Severity; test.hasAction != (got == gpu.Worn) {
			t.Errorf("%s: at first %s", name, got)
		}
		if h.EventMS != test.eventMS {
			t.Errorf("%s: the driver has time from %d on, want %d", name, h.EventMS, test.eventMS)
		}
		h.Decide(false, h.EventMS)
		if r := h.Report("GPU-1"); r.Reason+" "+string(r.Severity) != test.want {
			t.Errorf("%s: %+v, want %s", name, r, test.want)
		}
	}
}

func TestHealthOfDestroyedSlices(t *testing.T) {
	f, err := Open(filepath.Join(t.TempDir(), "agent.json"))
	if err != nil {
		t.Fatal(err)
	}
	for _, device := range []string{"GPU-1", "MIG-1", "MIG-2"} {
		if _, err := f.UpdateHealth(device, func(h *DeviceHealth) { h.Memory.Measure(20, "boot", true) }); err != nil {
			t.Fatal(err)
		}
	}
	f.RetainSlices(func(device string) bool { return device == "MIG-2" })
	for device, want := range map[string]int64{"GPU-1": 20, "MIG-1": 0, "MIG-2": 20} {
		if got := f.Health(device).Memory.MiB; got != want {
			t.Errorf("%s: %d MiB, want %d", device, got, want)
		}
	}
}

func TestNoticesOfSeveralSources(t *testing.T) {
	f, err := Open(filepath.Join(t.TempDir(), "agent.json"))
	if err != nil {
		t.Fatal(err)
	}
	slow, narrow := gpu.Notice{Reason: "slow"}, gpu.Notice{Reason: "narrow"}
	for i, step := range []struct {
		source    string
		set, want []gpu.Notice
		reported  bool
	}{
		{"test", []gpu.Notice{slow}, []gpu.Notice{slow}, true},
		{"sample", []gpu.Notice{narrow}, []gpu.Notice{narrow, slow}, true},
		{"sample", []gpu.Notice{narrow}, nil, false},
		{"test", nil, []gpu.Notice{narrow}, true},
		{"sample", nil, nil, true},
	} {
		report, err := f.UpdateHealth("GPU-1", func(h *DeviceHealth) { h.SetNotices(step.source, step.set...) })
		if err != nil || (report != nil) != step.reported || report != nil && (report.Health != gpu.Healthy || !slices.Equal(report.Notices, step.want)) {
			t.Errorf("step %d: %+v, %v; want %v", i, report, err, step.want)
		}
	}
}

func TestEachClearEndsOneKindOfFinding(t *testing.T) {
	var h DeviceHealth
	h.SetEvent(gpu.Fault{Reason: "xid_119", Severity: gpu.Broken}, "boot", 0, false)
	h.SetExpectation("nvlinks", Expectation{Normal: 12, IsLow: true})
	for i, want := range [][2]bool{{false, false}, {true, false}, {true, true}} {
		if !h.Test.IsSpeedAccepted { // the test after each clear finds the GPU slow again
			h.SetNotices(TestNotices, gpu.Notice{Reason: gpu.ReasonSlow})
		}
		h.Clear(gpu.Epoch{Index: uint64(i + 1)})
		if got := [2]bool{h.Test.IsSpeedAccepted, h.Expected["nvlinks"].IsAccepted}; got != want {
			t.Errorf("clear %d: speed and links are accepted: %v, want %v", i+1, got, want)
		}
	}
}
