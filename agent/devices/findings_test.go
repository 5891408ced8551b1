package devices

import (
	"cmp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"berth/agent/checkpoint"
	"berth/gpu"
	"berth/gpu/gputest"
	"berth/internal/message"
	"berth/model"
)

// The findings of the tests, by a letter.
var (
	testFaults = map[rune]gpu.Fault{
		's': {Reason: gpu.ReasonHardwareSlowdown, Severity: gpu.Worn},
		'r': {Reason: "row_remap_pending", Severity: gpu.Worn},
		'a': {Reason: gpu.ReasonRecoveryAction, Severity: gpu.Broken},
		'F': {Reason: gpu.ReasonFabricDown},
		'f': {Reason: gpu.ReasonFabricStarting},
	}
	testNotices = map[rune][]gpu.Notice{
		'4': {{Reason: gpu.ReasonPCIeNarrow, Text: message.New("4")}},
		'8': {{Reason: gpu.ReasonPCIeNarrow, Text: message.New("8")}},
	}
)

func letterOf(fault gpu.Fault, notices []gpu.Notice) string {
	for letter, f := range testFaults {
		if f.Reason == fault.Reason {
			return string(letter)
		}
	}
	if len(notices) > 0 {
		return notices[0].Message[:1]
	}
	return "."
}

// Each letter is a sample, half a minute after the last.
func TestFindingsAreSteady(t *testing.T) {
	for _, c := range []struct {
		name          string
		stored        rune
		boot          time.Duration
		samples, want string
	}{
		{name: "blips", samples: "s.ss.s.ss.", want: ".........."},
		{name: "slowdown", samples: "ssss.", want: "..ss."},
		{name: "a state counts at once", samples: "r.r.", want: "r.r."},
		{name: "a state that jumps", samples: "r.r.r.r.r...........", want: "r.r.rrrrrrrrrrrrrr.."},
		{name: "a return doubles the hold", samples: "r.r.r..........r...........", want: "r.r.rrrrrrrrrr.rrrrrrrrrrrr"},
		{name: "the driver's verdict isn't held", samples: "a.a.a.a.", want: "a.a.a.a."},
		{name: "a blip hides a fault", samples: "rsrs.", want: "rrrr."},
		{name: "a number that jumps", samples: "4848484848", want: "..48444444"},
		{name: "fabric manager stops", samples: "FFFF.F.", want: "ffFF.f."},
		{name: "fabric that jumps", samples: "F.F.F.F.", want: "f.f.FFFF"},
		{name: "fabric after a boot", boot: time.Minute, stored: 'F', samples: "FFFFFFFFFF.", want: "ffffffffFF."},
		{name: "fabric after a restart of berthd", stored: 'F', samples: "F.", want: "F."},
		{name: "slowdown after a restart of berthd", stored: 's', samples: "s.", want: "s."},
		{name: "notice after a restart of berthd", stored: '8', samples: "8.", want: "8."},
	} {
		all, got := newFindings(testFaults[c.stored], testNotices[c.stored]), ""
		for i, letter := range c.samples {
			now := cmp.Or(c.boot, time.Hour) + time.Duration(i)*30*time.Second
			all.add(&gpu.Sample{Fault: testFaults[letter], Notices: testNotices[letter]}, now, false /* urgent */)
			got += letterOf(all.result())
		}
		if got != c.want {
			t.Errorf("%s: %s gives %s, want %s", c.name, c.samples, got, c.want)
		}
	}
}

// checkedHost is a Manager with one GPU, on a host that has booted an hour ago.
type checkedHost struct {
	*Manager
	t      *testing.T
	driver *gputest.Fake
	uuid   string
	checks chan struct{} // has the calls of CheckNow
}

func newCheckedHost(t *testing.T) *checkedHost {
	t.Helper()
	h := &checkedHost{t: t, driver: gputest.New("NVIDIA A100", 1), checks: make(chan struct{}, 100)}
	inventory, err := h.driver.Inventory(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	h.Manager, h.uuid = newTestManager(t, inventory.Devices...), inventory.Devices[0].UUID
	boot := time.Now().Add(-time.Hour)
	h.cfg.GPU, h.host.Boottime, h.host.CheckNow = h.driver, func() time.Duration { return time.Since(boot) }, func() { h.checks <- struct{}{} }
	return h
}

type values = map[gpu.Quantity]float64

func (h *checkedHost) set(v values) { h.driver.SetSamples(gpu.Sample{UUID: h.uuid, Values: v}) }

// start returns the reason why a run can't start.
func (h *checkedHost) start() string {
	h.t.Helper()
	fault, err := h.CheckBeforeStart(h.t.Context(), &model.Assignment{Run: "run-1", Devices: []model.DeviceAllocation{{UUID: h.uuid}}})
	if err != nil {
		h.t.Fatal(err)
	}
	return fault.Reason
}

func (h *checkedHost) read(v values) model.DeviceHealth {
	h.t.Helper()
	h.set(v)
	if err := h.CheckSamples(h.t.Context(), h.inventory.Load()); err != nil {
		h.t.Fatal(err)
	}
	return h.host.Checkpoint.Health(h.uuid).Report(h.uuid)
}

func TestFreshSamplesBeforeAStart(t *testing.T) {
	brake := values{gpu.ThrottleReasons: gpu.ThrottledByPowerSupply}
	for name, c := range map[string]struct {
		values                values
		lasts                 time.Duration
		want, wantWithObserve string
	}{
		"power brake":        {brake, time.Hour, gpu.ReasonHardwareSlowdown, ""},
		"blip":               {brake, quickConfirmTime * 3 / 4, "", ""},
		"narrow link":        {values{gpu.PCIeWidth: 4, gpu.PCIeMaxWidth: 16}, time.Hour, "", ""},
		"ECC mode":           {values{gpu.ECCMode: 0, gpu.NextECCMode: 1}, time.Hour, "ecc_mode_pending", ""},
		"prohibited":         {values{gpu.ComputeMode: gpu.ComputeProhibited}, time.Hour, gpu.ReasonComputeProhibited, gpu.ReasonComputeProhibited},
		"no fabric, for now": {values{gpu.FabricReady: 0}, time.Hour, gpu.ReasonFabricStarting, gpu.ReasonFabricStarting},
	} {
		for policy, want := range map[model.FaultPolicy]string{model.FaultExclude: c.want, model.FaultObserve: c.wantWithObserve} {
			synctest.Test(t, func(t *testing.T) {
				h := newCheckedHost(t)
				h.host.OnFault = policy
				h.set(c.values)
				time.AfterFunc(c.lasts, func() { h.set(values{}) })
				if got := h.start(); got != want {
					t.Errorf("%s with %s: %q, want %q", name, policy, got, want)
				}
			})
		}
	}
}

// With on_fault = "observe", the cluster would place runs on a GPU that is only reported as worn.
func TestFaultThatStopsAllProgramsIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newCheckedHost(t)
		for severity, want := range map[gpu.Severity]string{gpu.Worn: gpu.ReasonComputeProhibited, gpu.Broken: "other"} {
			h.updateHealth(h.uuid, func(h *checkpoint.DeviceHealth) { h.Driver = gpu.Fault{Reason: "other", Severity: severity} })
			if got := h.read(values{gpu.ComputeMode: gpu.ComputeProhibited}); got.Reason != want {
				t.Errorf("beside a fault that is %s: %+v", severity, got)
			}
		}
	})
}

func TestDoubtfulFindingIsReadAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, narrow := newCheckedHost(t), values{gpu.PCIeWidth: 4, gpu.PCIeMaxWidth: 16}
		for range 2 * confirmSamples { // samples in quick succession confirm nothing
			if got := h.read(narrow); len(got.Notices) > 0 {
				t.Fatalf("%+v", got)
			}
		}
		began := time.Now()
		for len(h.read(narrow).Notices) == 0 {
			<-h.checks
		}
		if waited := time.Since(began); waited != confirmTime {
			t.Errorf("confirmed after %s", waited)
		}
	})
}

func TestClearEndsAFindingThatComesAndGoes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newCheckedHost(t)
		for range findingHold.FreeEpisodes + 1 {
			h.read(values{})
			h.read(values{gpu.RemapPending: 1})
		}
		if got := h.read(values{}); !strings.Contains(got.Message, "intermittent") {
			t.Errorf("%+v", got)
		}
		h.updateHealth(h.uuid, func(h *checkpoint.DeviceHealth) { h.Clear(gpu.Epoch{Index: 1}) })
		if got := h.read(values{}); got.Health != gpu.Healthy {
			t.Errorf("%+v", got)
		}
	})
}
