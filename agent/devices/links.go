package devices

import (
	"fmt"
	"slices"
	"time"

	"berth/agent/checkpoint"
	"berth/gpu"
	"berth/internal/message"
)

// linkStartTime is how long after a boot or a load of the driver all links of a host may be down, because a service
// still has to train (initialize) them.
const linkStartTime = 5 * time.Minute

// linksProperty needs one sample only: a link that is down causes a fault at once, because the next run must not get the
// GPU.
var linksProperty = property{name: "nvlinks", confirmations: 1}

// linkState has what the agent has seen of the NVLinks since its start. expectedState.mu guards all fields.
type linkState struct {
	driverLoadID string        // id that changes when the host reboots or the driver is loaded again
	loadedAt     time.Duration // on the boot clock; 0: the driver was loaded before the agent started
	starting     bool          // all links were down within linkStartTime, and haven't all come up since
	haveBeenUp   bool          // all links have been up with this load of the driver
	errors       map[string]*linkErrors
}

// checkLinks learns the number of NVLinks of each GPU, and stores a fault for each GPU that has fewer links up.
func (m *Manager) checkLinks(inventory *gpu.Inventory) {
	m.expected.mu.Lock()
	defer m.expected.mu.Unlock()

	now := m.host.Boottime()
	starting := m.areLinksStarting(inventory, now)
	for i := range inventory.Devices {
		d := &inventory.Devices[i]

		// NVLinks has no entry if the links don't matter: for the only GPU of a host, or a GPU in MIG mode.
		links, judged := inventory.NVLinks[d.UUID]
		m.updateHealth(d.UUID, func(h *checkpoint.DeviceHealth) {
			e := expectedLinks(h, d, inventory)
			if h.Links.Reason == gpu.ReasonLinksStarting {
				h.Links = gpu.Fault{}
			}

			switch {
			case links.IsUnknown || h.Driver != gpu.Fault{}: // the last finding stays
			case !judged:
				h.Links = gpu.Fault{}
			case starting && float64(links.Up) < e.Normal:
				h.Links = gpu.Fault{
					Reason:   gpu.ReasonLinksStarting,
					Severity: gpu.SingleGPUOnly,
					Text:     message.New("NVLinks are still coming up, which can take a few minutes after the driver loads"),
				}
			default:
				t := m.expected.trendOf(d.UUID, &linksProperty)
				t.add(float64(links.Up), now)
				e = t.judge(e, &linksProperty, now)
				if _, known := h.Expected[linksProperty.name]; known || e.Normal > 0 {
					h.SetExpectation(linksProperty.name, e)
				}
				h.Links = linkFault(d.UUID, e, links.Advice)
			}
		})
	}
}

// expectedLinks returns what the agent has learnt about the links of a GPU. For a new GPU, the result comes from the
// model and from the other GPUs of the model. If no link is up and the model requires none, no links are expected: the
// card may just have no NVLink bridge.
func expectedLinks(h *checkpoint.DeviceHealth, d *gpu.Info, inventory *gpu.Inventory) checkpoint.Expectation {
	e, known := h.Expected[linksProperty.name]
	links := inventory.NVLinks[d.UUID]
	if known || links.Up == 0 && links.Required == 0 {
		return e
	}

	// The host has only some GPUs of a board, as a virtual machine may. Their numbers of links differ, so they aren't
	// compared.
	if links.IsPartOfMesh {
		return checkpoint.Expectation{Normal: float64(max(links.Up, links.Required)), IsInferred: true}
	}

	counts := valuesOfModel(inventory, d.Model, func(uuid string) (float64, bool) { return float64(inventory.NVLinks[uuid].Up), true })
	return checkpoint.Expectation{Normal: max(slices.Max(counts), float64(links.Required)), IsInferred: true}
}

func linkFault(device string, e checkpoint.Expectation, advice string) gpu.Fault {
	if !e.IsLow {
		return gpu.Fault{}
	}

	cause := fmt.Sprintf("only %.0f of %.0f NVLinks are up", e.Low, e.Normal)
	if e.Low == 0 {
		cause = "all NVLinks are down"
	}

	return gpu.Fault{
		Reason:   gpu.ReasonLinksDown,
		Severity: gpu.SingleGPUOnly,
		Repair:   gpu.RepairReset,
		CanClear: true,
		Text:     message.Plain(cause).AdviseFromTable(advice).Advise(acceptAdvice, device),
	}
}

// areLinksStarting reports whether the links that are down may still wait for their training.
func (m *Manager) areLinksStarting(inventory *gpu.Inventory, now time.Duration) bool {
	s := &m.expected.links
	if load := m.driverLoadID(); load != s.driverLoadID {
		if s.driverLoadID != "" {
			s.loadedAt = now
		}
		s.driverLoadID = load
		s.haveBeenUp = false
	}

	isAnyUp := false
	anyMissing := false
	hostBlocked := true
	for i := range inventory.Devices {
		d := &inventory.Devices[i]
		if links, judged := inventory.NVLinks[d.UUID]; judged {
			h := m.host.Checkpoint.Health(d.UUID)
			isAnyUp = isAnyUp || links.Up > 0
			anyMissing = anyMissing || float64(links.Up) < expectedLinks(&h, d, inventory).Normal
			hostBlocked = hostBlocked && h.Sample.StopsAllPrograms()
		}
	}

	if len(inventory.NVLinks) > 0 && hostBlocked && !isAnyUp { // the service that trains the links may not run yet
		s.loadedAt = now
		s.haveBeenUp = false
	}

	s.haveBeenUp = s.haveBeenUp || isAnyUp && !anyMissing
	s.starting = (s.starting || !isAnyUp) && !s.haveBeenUp && now < s.loadedAt+linkStartTime
	return s.starting
}
