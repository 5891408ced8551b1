package devices

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"berth/agent/checkpoint"
	"berth/gpu"
	"berth/gpu/flap"
	"berth/gpu/gputest"
	"berth/model"
)

// loadedDriver is a driver of which only the load is known.
type loadedDriver struct {
	gpu.Driver
	load *string
}

func (d loadedDriver) Status() gpu.DriverStatus { return gpu.DriverStatus{DriverLoadID: *d.load} }

// learningHost is a host with GPUs of one model, whose links and values a test sets.
type learningHost struct {
	*testing.T
	m         *Manager
	now       time.Duration
	load      string
	inventory gpu.Inventory
	samples   map[string]gpu.Sample
	orders    uint64
}

// newLearningHost returns a host that has booted a day ago. The GPUs have the given numbers of links up.
func newLearningHost(t *testing.T, required int, up ...int) *learningHost {
	h := &learningHost{T: t, m: newTestManager(t), now: 24 * time.Hour, load: "first", samples: map[string]gpu.Sample{}}
	h.m.cfg.GPU = loadedDriver{load: &h.load}
	h.m.host.Boottime, h.m.host.CheckNow = func() time.Duration { return h.now }, func() {}
	h.inventory.NVLinks = map[string]gpu.NVLinks{}
	for i, n := range up {
		uuid := fmt.Sprint(i)
		h.inventory.Devices = append(h.inventory.Devices, gpu.Info{UUID: uuid, Model: "X"})
		h.inventory.NVLinks[uuid] = gpu.NVLinks{Up: n, Required: required}
		h.samples[uuid] = gpu.Sample{Values: map[gpu.Quantity]float64{gpu.PowerLimit: 400, gpu.ECCMode: 1, gpu.PCIeWidth: 16, gpu.PCIeMaxWidth: 16}}
	}
	return h
}

func (h *learningHost) setLinks(up ...int) {
	for i, n := range up {
		links := h.inventory.NVLinks[fmt.Sprint(i)]
		links.Up = n
		h.inventory.NVLinks[fmt.Sprint(i)] = links
	}
}

// set changes a value of GPU 0.
func (h *learningHost) set(q gpu.Quantity, value float64) {
	values := maps.Clone(h.samples["0"].Values)
	values[q] = value
	h.samples["0"] = gpu.Sample{Values: values}
}

func (h *learningHost) restart() { h.m = New(h.m.cfg, h.m.host) }

func (h *learningHost) clear(device string) {
	h.orders++
	h.m.updateHealth(device, func(d *checkpoint.DeviceHealth) { d.Clear(gpu.Epoch{Index: h.orders}) })
}

// sample reads the GPUs some times, 30 s apart, and returns the findings without their advice.
func (h *learningHost) sample(times int) string {
	for range times {
		h.now += 30 * time.Second
		h.m.checkSettings(&h.inventory, h.samples)
		h.m.checkLinks(&h.inventory)
	}
	var found []string
	for _, d := range h.inventory.Devices {
		report := h.m.host.Checkpoint.Health(d.UUID).Report(d.UUID)
		for _, n := range append(report.Notices, gpu.Notice{Text: report.Text}) {
			if cause := n.Brief(); cause != "" {
				found = append(found, d.UUID+": "+cause)
			}
		}
	}
	return strings.Join(found, "; ")
}

func (h *learningHost) expect(times int, want string) {
	h.Helper()
	if got := h.sample(times); got != want {
		h.Fatalf("findings: %q, want %q", got, want)
	}
}

func TestLinksOfNewGPUs(t *testing.T) {
	newLearningHost(t, 0, 0, 0).expect(1, "")         // no bridges
	newLearningHost(t, 0, 12, 12, 0, 0).expect(1, "") // one pair has a bridge
	newLearningHost(t, 0, 12, 12, 8).expect(1, "2: only 8 of 12 NVLinks are up")
	newLearningHost(t, 1, 4, 0).expect(1, "1: all NVLinks are down")
	newLearningHost(t, 1, 0, 0).expect(1, "0: all NVLinks are down; 1: all NVLinks are down")
	newLearningHost(t, 18, 17, 17).expect(1, "0: only 17 of 18 NVLinks are up; 1: only 17 of 18 NVLinks are up")

	h := newLearningHost(t, 1, 4, 4, 5, 5) // half a board with eight V100
	for uuid, links := range h.inventory.NVLinks {
		links.IsPartOfMesh = true
		h.inventory.NVLinks[uuid] = links
	}
	h.expect(1, "")
	h.setLinks(3)
	h.expect(1, "0: only 3 of 4 NVLinks are up")
}

// An operator who ends a finding of the samples hasn't seen the milder fault of the links.
func TestClearAcceptsNoHiddenLinkFault(t *testing.T) {
	h := newLearningHost(t, 4, 3, 4)
	h.sample(1)
	h.m.updateHealth("0", func(d *checkpoint.DeviceHealth) { d.Sample = testFaults['s'] })
	h.clear("0")
	h.m.updateHealth("0", func(d *checkpoint.DeviceHealth) { d.Sample = gpu.Fault{} })
	h.expect(1, "0: only 3 of 4 NVLinks are up")
}

func TestResetEndsTheHoldOfALinkFault(t *testing.T) {
	for lowSamples, normalSamples := range []int{1, 2} { // the links may come up a moment after the reset
		h := newLearningHost(t, 4, 4, 4)
		for hold := lowValueHold.FirstHold; hold < flap.MaxHold; hold *= 2 {
			h.setLinks(3)
			h.sample(1)
			h.setLinks(4)
			h.expect(int(hold/(30*time.Second)), "")
		}
		h.setLinks(3)
		h.sample(1)
		h.m.updateHealth("0", (*checkpoint.DeviceHealth).NoteReset)
		h.sample(lowSamples)
		h.setLinks(4)
		h.expect(normalSamples, "")
	}
}

// The links of an A100 board stay down until the fabric manager has trained them.
func TestLinksAndTheFabric(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newCheckedHost(t)
		for i, step := range []struct {
			wait       time.Duration
			fabric, up int
			want       string
		}{
			{0, 0, 0, gpu.ReasonFabricStarting},
			{time.Hour, 0, 0, gpu.ReasonFabricStarting},
			{time.Hour, 0, 0, gpu.ReasonFabricDown},
			{time.Second, 1, 0, gpu.ReasonLinksStarting},
			{time.Second, 1, 12, ""},
			{time.Second, 1, 11, gpu.ReasonLinksDown},
			{time.Second, 0, 11, gpu.ReasonFabricStarting},
			{time.Hour, 1, 11, gpu.ReasonLinksDown},
		} {
			time.Sleep(step.wait)
			h.inventory.Load().NVLinks = map[string]gpu.NVLinks{h.uuid: {Up: step.up, Required: 12}}
			if got := h.read(values{gpu.FabricReady: float64(step.fabric)}); got.Reason != step.want {
				t.Fatalf("step %d: %+v, want %q", i, got, step.want)
			}
		}
	})
}

func TestLinksAreJudgedWithoutASample(t *testing.T) {
	h := newCheckedHost(t)
	h.inventory.Load().NVLinks = map[string]gpu.NVLinks{h.uuid: {Up: 11, Required: 12}}
	h.driver.Fail(gpu.ErrUnresponsive)
	err := h.CheckSamples(t.Context(), h.inventory.Load())
	if fault := h.host.Checkpoint.Health(h.uuid).Links; err == nil || fault.Reason != gpu.ReasonLinksDown {
		t.Errorf("%+v, %v", fault, err)
	}
}

func TestLinksAreRemembered(t *testing.T) {
	const down = "0: all NVLinks are down"
	h := newLearningHost(t, 0, 4, 4)
	h.expect(1, "")
	h.restart()
	h.setLinks(0)
	h.expect(1, down)
	h.expect(100, down)
	h.inventory.NVLinks["0"], h.inventory.NVLinks["1"] = gpu.NVLinks{Up: 4, IsUnknown: true}, gpu.NVLinks{IsUnknown: true}
	h.expect(5, down)
	h.inventory.NVLinks["0"], h.inventory.NVLinks["1"] = gpu.NVLinks{}, gpu.NVLinks{Up: 4}

	// The first order ends another fault, and only the second accepts the links.
	h.m.updateHealth("0", func(d *checkpoint.DeviceHealth) { d.Event = gpu.Fault{Reason: "xid_74", Severity: gpu.Worn} })
	h.clear("0")
	h.expect(1, down)
	h.clear("0")
	h.expect(1, "")
	h.restart()
	h.expect(1, "")

	h.setLinks(4) // the bridge is back
	h.expect(11, "")
	h.setLinks(3)
	h.expect(1, "0: only 3 of 4 NVLinks are up")
	h.setLinks(4)
	h.clear("0") // accepts nothing, because the link works again
	h.expect(1, "")
	h.setLinks(0)
	h.expect(1, down)
	delete(h.inventory.NVLinks, "0") // MIG mode
	h.expect(1, "")
}

func TestLinksThatAreStarting(t *testing.T) {
	reasons := func(h *learningHost, times int) string {
		h.sample(times)
		return h.m.host.Checkpoint.Health("0").Links.Reason + "," + h.m.host.Checkpoint.Health("1").Links.Reason
	}
	h := newLearningHost(t, 12, 0, 0)
	h.now = 0
	for i, step := range []struct {
		change func()
		times  int
		want   string
	}{
		{func() {}, 2, "nvlink_starting,nvlink_starting"},
		{func() { h.setLinks(12, 5) }, 1, ",nvlink_starting"},
		{func() { h.setLinks(12, 12) }, 1, ","},
		{func() { h.setLinks(0, 0) }, 1, "nvlink_down,nvlink_down"}, // soon after the boot, but the links were up
		{func() { h.load = "second" }, 10, "nvlink_starting,nvlink_starting"},
		{func() {}, 1, "nvlink_down,nvlink_down"},
		{func() { // the service that trains the links doesn't run
			for _, uuid := range []string{"0", "1"} {
				h.m.updateHealth(uuid, func(d *checkpoint.DeviceHealth) { d.Sample = gpu.Fault{Reason: "fabric_down"} })
			}
		}, 100, "nvlink_starting,nvlink_starting"},
	} {
		if step.change(); reasons(h, step.times) != step.want {
			t.Fatalf("step %d: %s, want %s", i, reasons(h, 0), step.want)
		}
	}
}

func TestSettingsAreLearnt(t *testing.T) {
	const lowered = "0: power limit is 300 W, but used to be 400 W"
	h := newLearningHost(t, 0, 0, 0)
	h.expect(2, "")
	h.set(gpu.PowerLimit, 300)
	h.expect(1, "") // one value is no finding
	h.expect(1, lowered)
	h.restart()
	h.expect(1, lowered)
	h.clear("0")
	h.expect(1, "")
	h.set(gpu.PowerLimit, 500)
	h.expect(11, "")
	h.set(gpu.PowerLimit, 400)
	h.expect(2, "0: power limit is 400 W, but used to be 500 W")
	h.set(gpu.PowerLimit, 500)
	h.expect(2, "")

	h.set(gpu.ECCMode, 0)
	h.set(gpu.PCIeWidth, 8)
	h.expect(2, "0: ECC is off, but used to be on") // a link that is narrower than its slot has another notice
	h.set(gpu.PCIeWidth, 16)
	h.expect(1, "0: ECC is off, but used to be on")
	h.set(gpu.PCIeMaxWidth, 8)
	h.expect(2, "0: ECC is off, but used to be on; 0: PCIe link width is x8, but used to be x16")

	h = newLearningHost(t, 0, 0, 0, 0)
	h.set(gpu.PowerLimit, 250)
	h.expect(2, "0: power limit is 250 W, but other GPUs of this model report 400 W")
	h = newLearningHost(t, 0, 0, 0, 0)
	h.set(gpu.PowerLimit, 700)
	h.expect(2, "")
}

func TestSettingsOfHealthyHosts(t *testing.T) {
	server := newLearningHost(t, 0, 0, 0)
	server.set(gpu.PCIeMaxWidth, 8)
	for _, watts := range []float64{300, 250} {
		server.set(gpu.PowerLimit, watts)
		server.set(gpu.RequestedPowerLimit, watts)
		server.expect(3, "")
	}
	server.set(gpu.PowerLimit, 200)
	server.expect(2, "0: power limit is 200 W, but used to be 250 W")

	workstation := newLearningHost(t, 0, 0, 0)
	workstation.inventory.Devices[0].Type = "RTX-A6000"
	workstation.set(gpu.ECCMode, 0)
	workstation.expect(3, "")
	workstation.set(gpu.PowerLimit, 80)
	workstation.expect(3, "")
}

func TestJumpingValues(t *testing.T) {
	h := newLearningHost(t, 0, 4, 4)
	for i := range 40 { // too high from the first value on
		h.set(gpu.PowerLimit, []float64{900, 400, 400, 700, 700}[i%5])
		h.setLinks([]int{4, 6, 6}[i%3])
		h.expect(1, "")
	}
	changes, last := 0, ""
	for i := range 240 { // too low for a minute in five, for two hours
		h.set(gpu.PowerLimit, 400)
		if h.setLinks(4); i%10 < 2 {
			h.set(gpu.PowerLimit, float64(100+i/10))
			h.setLinks(3)
		}
		if found := h.sample(1); found != last {
			changes, last = changes+1, found
		}
	}
	if changes > 16 || !strings.Contains(last, "3 of 4 NVLinks") || !strings.Contains(last, "but used to be 400 W") {
		t.Errorf("the findings changed %d times, and are: %s", changes, last)
	}
}

func TestErrorsOnLinks(t *testing.T) {
	const told = "0: NVLink errors in the last hour may slow down multi-GPU runs"
	h := newLearningHost(t, 0, 4, 4)
	for i := range 8 { // old errors, a value that jumps, and few wrong checksums
		h.set(gpu.NVLinkRecoveries, 5)
		h.set(gpu.NVLinkReplays, float64(i%2*1000))
		h.set(gpu.NVLinkCRCErrors, float64(i*2900))
		h.expect(1, "")
	}
	h.set(gpu.NVLinkReplays, 0)
	h.set(gpu.NVLinkRecoveries, 6)
	h.expect(2, told)
	h.expect(119, told)
	h.expect(1, "")
	h.set(gpu.NVLinkCRCErrors, 1e6)
	h.expect(2, told)
	h.clear("0")
	h.expect(1, "")
}

// A link that has gone down since the last regular check keeps only a run with several GPUs from its start.
func TestLinksAreCheckedBeforeAStart(t *testing.T) {
	h := newLearningHost(t, 0, 4, 4)
	h.expect(1, "")
	h.setLinks(3)
	driver := gputest.New("X", 0)
	driver.Set(h.inventory)
	h.m.cfg.GPU = driver
	one, two := model.DeviceAllocation{UUID: "0"}, model.DeviceAllocation{UUID: "1"}
	for i, c := range []struct {
		run  model.Assignment
		want string
	}{
		{model.Assignment{Devices: []model.DeviceAllocation{one, two}}, gpu.ReasonLinksDown},
		{model.Assignment{Devices: []model.DeviceAllocation{one}, Gang: &model.AssignedGang{}}, gpu.ReasonLinksDown},
		{model.Assignment{Devices: []model.DeviceAllocation{one}}, ""},
	} {
		if fault, err := h.m.CheckBeforeStart(t.Context(), &c.run); err != nil || fault.Reason != c.want {
			t.Errorf("run %d: %+v, %v", i, fault, err)
		}
	}
}
