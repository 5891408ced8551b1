package devices

import (
	"fmt"
	"slices"
	"time"

	"berth/agent/checkpoint"
	"berth/gpu"
	"berth/internal/message"
)

// linkStartTime is how long after a boot or driver reload it's normal for all NVLinks to be down, because a service
// still has to train (initialize) them.
const linkStartTime = 5 * time.Minute

// linksProperty is the number of NVLinks that are up. A single low reading is enough to cause a fault, so that the next
// run isn't given the GPU.
var linksProperty = property{name: "nvlinks", confirmations: 1}

// linkState tracks whether the node's NVLinks are still starting, in which case a link that's down isn't an error yet.
// It's guarded by expectedState.mu.
//
// The links can only be starting within linkStartTime of the driver being loaded. They count as starting from the first
// check that finds them all down until the first that finds them all up. After that, any link that's down is an error.
type linkState struct {
	// driverLoadID changes when the host reboots or the driver is reloaded.
	driverLoadID string
	// loadedAt is when the driver was loaded, on the boot clock. It's zero if that was before the agent started. It
	// keeps moving forward while no link is up and no GPU can run anything.
	loadedAt time.Duration
	// starting is set while the links count as starting.
	starting bool
	// haveBeenUp is set once all links have been up under the current driver load.
	haveBeenUp bool
	errors     map[string]*linkErrors // keyed by GPU UUID
}

// checkLinks learns how many NVLinks each GPU normally has, and stores a fault for each GPU that has fewer up.
func (m *Manager) checkLinks(inventory *gpu.Inventory) {
	m.expected.mu.Lock()
	defer m.expected.mu.Unlock()

	now := m.host.Boottime()
	starting := m.areLinksStarting(inventory, now)
	for i := range inventory.Devices {
		d := &inventory.Devices[i]
		m.updateHealth(d.UUID, func(h *checkpoint.DeviceHealth) { m.checkLinksOf(d, h, inventory, starting, now) })
	}
}

// checkLinksOf updates the link fault and the expected number of links in h, which is the health of GPU d. starting is
// the result of areLinksStarting. The caller must hold m.expected.mu.
func (m *Manager) checkLinksOf(
	d *gpu.Info, h *checkpoint.DeviceHealth, inventory *gpu.Inventory, starting bool, now time.Duration,
) {
	// NVLinks has no entry for a GPU whose links don't matter, because it's the node's only GPU or is in MIG mode.
	links, linksMatter := inventory.NVLinks[d.UUID]
	expected := expectedLinks(h, d, inventory)
	if h.Links.Reason == gpu.ReasonLinksStarting { // set again below if it still applies
		h.Links = gpu.Fault{}
	}

	hasDriverFault := h.Driver != gpu.Fault{}
	if links.IsUnknown || hasDriverFault {
		return // there's no reliable reading, so keep the last result
	}
	if !linksMatter {
		h.Links = gpu.Fault{}
		return
	}
	if starting && float64(links.Up) < expected.Normal {
		h.Links = gpu.Fault{
			Reason:   gpu.ReasonLinksStarting,
			Severity: gpu.SingleGPUOnly,
			Text:     message.New("NVLinks are still coming up, which can take a few minutes after the driver loads"),
		}
		return
	}

	recent := m.expected.trendOf(d.UUID, &linksProperty)
	recent.add(float64(links.Up), now)
	expected = recent.judge(expected, &linksProperty, now) // sets IsLow if too few links are up

	// Don't store a first expectation of zero links, so that the next check infers it again.
	if _, known := h.Expected[linksProperty.name]; known || expected.Normal > 0 {
		h.SetExpectation(linksProperty.name, expected)
	}
	h.Links = linkFault(d.UUID, expected, links.Advice)
}

// expectedLinks returns how many NVLinks a GPU should have up. For a GPU that the agent hasn't seen before, it infers
// the number from what the model requires and from the other GPUs of that model.
func expectedLinks(h *checkpoint.DeviceHealth, d *gpu.Info, inventory *gpu.Inventory) checkpoint.Expectation {
	if e, known := h.Expected[linksProperty.name]; known {
		return e
	}

	// If no link is up and the model requires none, the card may simply have no NVLink bridge.
	links := inventory.NVLinks[d.UUID]
	if links.Up == 0 && links.Required == 0 {
		return checkpoint.Expectation{}
	}

	// A virtual machine may have only some of a board's GPUs. Their link counts then differ, so don't compare them.
	if links.IsPartOfMesh {
		return checkpoint.Expectation{Normal: float64(max(links.Up, links.Required)), IsInferred: true}
	}

	counts := valuesOfModel(inventory, d.Model, func(uuid string) (float64, bool) {
		return float64(inventory.NVLinks[uuid].Up), true
	})
	return checkpoint.Expectation{Normal: max(slices.Max(counts), float64(links.Required)), IsInferred: true}
}

// linkFault returns the fault for a GPU with too few NVLinks up, or the zero Fault if it has enough.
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

// areLinksStarting updates the linkState, and reports whether links that are down may just be waiting to be trained.
func (m *Manager) areLinksStarting(inventory *gpu.Inventory, now time.Duration) bool {
	s := &m.expected.links
	if load := m.driverLoadID(); load != s.driverLoadID {
		if s.driverLoadID != "" { // the driver was reloaded while the agent was running
			s.loadedAt = now
		}
		s.driverLoadID = load
		s.haveBeenUp = false
	}

	anyUp := false
	anyMissing := false
	allBlocked := true // every GPU has a fault that stops all programs
	for i := range inventory.Devices {
		d := &inventory.Devices[i]
		links, linksMatter := inventory.NVLinks[d.UUID]
		if !linksMatter {
			continue
		}

		h := m.host.Checkpoint.Health(d.UUID)
		anyUp = anyUp || links.Up > 0
		anyMissing = anyMissing || float64(links.Up) < expectedLinks(&h, d, inventory).Normal
		allBlocked = allBlocked && h.Sample.StopsAllPrograms()
	}

	// If no GPU can run anything and no link is up, the service that trains the links may not be running yet. Restart
	// the clock.
	if len(inventory.NVLinks) > 0 && allBlocked && !anyUp {
		s.loadedAt = now
		s.haveBeenUp = false
	}

	if anyUp && !anyMissing {
		s.haveBeenUp = true
	}

	mayBeStarting := !s.haveBeenUp && now < s.loadedAt+linkStartTime
	if !mayBeStarting {
		s.starting = false
	} else if !anyUp {
		s.starting = true
	}
	return s.starting // unchanged if only some links are up
}
