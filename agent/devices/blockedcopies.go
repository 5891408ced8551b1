package devices

import (
	"slices"

	"berth/agent/checkpoint"
	"berth/gpu"
	"berth/internal/message"
)

// On many hosts, PCIe ACS or an IOMMU breaks the direct GPU-to-GPU copies that the driver offers, even though the cards
// are fine. Such a pair of GPUs is called blocked. A blocked pair isn't faulty: runs that use it are told to copy
// through host memory instead, a path that each GPU's own test has already checked.
//
// Each pair's history (see historyOf) puts it in one of three states:
//
//   - Works: it passed its latest test.
//   - IsBlocked: it failed, and either the failures point to the host (isHostAtFault) or an operator has accepted them
//     (acceptFailedCopies). It stays blocked until it passes a test.
//   - Neither: it hasn't been tested, or it failed and a card or a link may be broken.

// gpuPair holds the UUIDs of two GPUs.
type gpuPair struct{ a, b string }

func pairsOf(devices []string) (pairs []gpuPair) {
	for i, a := range devices {
		for _, b := range devices[i+1:] {
			pairs = append(pairs, gpuPair{a, b})
		}
	}
	return pairs
}

// wholeGPUs returns the UUIDs of all devices in the inventory except MIG devices.
func (m *Manager) wholeGPUs() (gpus []string) {
	inventory := m.inventory.Load()
	if inventory == nil {
		return nil
	}

	for _, d := range inventory.Devices {
		if d.Parent == "" {
			gpus = append(gpus, d.UUID)
		}
	}
	return gpus
}

// historyOf returns the stored result of the pair's latest test.
func (m *Manager) historyOf(p gpuPair) checkpoint.Peer {
	return m.host.Checkpoint.Health(p.a).Test.Peers[p.b]
}

// hasFailedWith reports whether an earlier test left a record that copies from device to peer fail.
func (m *Manager) hasFailedWith(device, peer string) bool {
	return slices.Contains(m.host.Checkpoint.Health(device).Test.FailedPeers, peer)
}

func (m *Manager) hasBlockedPair() bool {
	return slices.ContainsFunc(pairsOf(m.wholeGPUs()), func(p gpuPair) bool { return m.historyOf(p).IsBlocked })
}

// MustAvoidDirectCopies reports whether the host may block direct copies between a run's devices. Once any pair on the
// node is blocked, every pair that hasn't passed a test is suspect.
func (m *Manager) MustAvoidDirectCopies(devices []string) bool {
	hasUnprovenPair := slices.ContainsFunc(pairsOf(devices), func(p gpuPair) bool { return !m.historyOf(p).Works })
	return hasUnprovenPair && m.hasBlockedPair()
}

// excuseBlockedCopies finds the pairs that the host blocks, and removes their failures from a test's results.
func (m *Manager) excuseBlockedCopies(results map[string]gpu.HealthCheck) {
	m.storePairs(results)

	failed := m.findFailedPairs(results)
	if m.isHostAtFault(failed) {
		for _, p := range failed {
			m.blockPair(p)
		}
		m.setBlockedNotice(failed[0].a)
	} else if !m.hasBlockedPair() {
		m.removeBlockedNotice()
	}

	// A GPU whose only failures were with blocked peers has passed.
	for uuid, result := range results {
		remaining := slices.DeleteFunc(slices.Clone(result.FailedPeers), func(peer string) bool {
			return m.historyOf(gpuPair{uuid, peer}).IsBlocked
		})
		if len(remaining) == 0 && len(result.FailedPeers) > 0 {
			result.Failure = ""
			result.Note = joinNotes(result.Note,
				"GPU peer-to-peer copies fail on this node, so runs default to "+gpu.NoDirectCopiesVariable+"=1")
		}
		result.FailedPeers = remaining
		results[uuid] = result
	}
}

func (p gpuPair) hasFailedIn(results map[string]gpu.HealthCheck) bool {
	return slices.Contains(results[p.a].FailedPeers, p.b) || slices.Contains(results[p.b].FailedPeers, p.a)
}

// storePairs records each tested pair's result on both of its GPUs. A blocked pair that fails again stays blocked.
func (m *Manager) storePairs(results map[string]gpu.HealthCheck) {
	for uuid, r := range results {
		m.updateHealth(uuid, func(h *checkpoint.DeviceHealth) {
			for peer := range results {
				works := slices.Contains(r.WorkingPeers, peer)
				failed := gpuPair{uuid, peer}.hasFailedIn(results)
				staysBlocked := failed && h.Test.Peers[peer].IsBlocked
				if works || (failed && !staysBlocked) {
					h.Test.SetPeer(peer, checkpoint.Peer{Works: works, IsStaged: slices.Contains(r.StagedPeers, peer)})
				}
			}
		})
	}
}

// findFailedPairs returns the pairs that failed in results and aren't already blocked. If there are any, it appends the
// pairs that are still failing from earlier tests. Without those, a broken card could be mistaken for a problem with
// the host.
func (m *Manager) findFailedPairs(results map[string]gpu.HealthCheck) []gpuPair {
	var failed, earlier []gpuPair
	for _, p := range pairsOf(m.wholeGPUs()) {
		history := m.historyOf(p)
		if history.Works || history.IsBlocked {
			continue
		}

		switch {
		case p.hasFailedIn(results):
			failed = append(failed, p)
		case m.hasFailedWith(p.a, p.b) || m.hasFailedWith(p.b, p.a):
			earlier = append(earlier, p)
		}
	}

	if len(failed) == 0 {
		return nil
	}
	return append(failed, earlier...)
}

// pathKind describes the route that a copy takes between two GPUs.
type pathKind struct {
	staged   bool // through host memory
	isNVLink bool
	pcie     gpu.PCIeLink // set for a direct copy over PCIe
}

func (m *Manager) pathOf(p gpuPair) pathKind {
	if m.historyOf(p).IsStaged {
		return pathKind{staged: true}
	}

	for _, link := range m.inventory.Load().Links {
		if link.A != min(p.a, p.b) || link.B != max(p.a, p.b) { // a link's UUIDs are sorted
			continue
		}
		if link.NVLink > 0 {
			return pathKind{isNVLink: true}
		}
		return pathKind{pcie: link.PCIe}
	}
	return pathKind{}
}

// isHostAtFault reports whether failures follow the host's topology: at least one of them isn't on NVLink, and no other
// pair works over the same kind of path. Otherwise a card or a link is broken.
func (m *Manager) isHostAtFault(failed []gpuPair) bool {
	works := map[pathKind]bool{}
	for _, p := range pairsOf(m.wholeGPUs()) {
		if m.historyOf(p).Works {
			works[m.pathOf(p)] = true
		}
	}

	failsOverPCIe := slices.ContainsFunc(failed, func(p gpuPair) bool { return !m.pathOf(p).isNVLink })
	samePathWorks := slices.ContainsFunc(failed, func(p gpuPair) bool { return works[m.pathOf(p)] })
	return failsOverPCIe && !samePathWorks
}

func (m *Manager) blockPair(p gpuPair) {
	m.updateHealth(p.a, func(h *checkpoint.DeviceHealth) { h.BlockPeer(p.b) })
	m.updateHealth(p.b, func(h *checkpoint.DeviceHealth) { h.BlockPeer(p.a) })
}

// setBlockedNotice puts the node-wide notice about blocked copies on one GPU, and removes it from the others. If device
// is empty, no GPU gets it.
func (m *Manager) setBlockedNotice(device string) {
	for _, uuid := range m.wholeGPUs() {
		var notices []gpu.Notice
		if uuid == device {
			notices = append(notices, gpu.Notice{
				Reason: gpu.ReasonDirectCopiesBlocked,
				Text: message.New("GPU peer-to-peer copies fail on this node").
					Advise("As a workaround, runs get %s=1 by default, but code that doesn't use NCCL may still hang or corrupt data", gpu.NoDirectCopiesVariable).
					Advise("Disable PCIe ACS or the IOMMU in the BIOS. To dismiss this permanently: `berth admin device clear %s`", uuid),
			})
		}
		m.updateHealth(uuid, func(h *checkpoint.DeviceHealth) { h.SetNotices(checkpoint.PeerNotices, notices...) })
	}
}

// removeBlockedNotice removes the notice about blocked copies from every GPU.
func (m *Manager) removeBlockedNotice() { m.setBlockedNotice("") }

// acceptFailedCopies does the part of `berth admin device clear` that involves other GPUs. Clearing a fault about
// failed copies accepts them as the host's doing, so their pairs become blocked. before is the device's health before
// the command.
func (m *Manager) acceptFailedCopies(device string, before checkpoint.DeviceHealth) {
	switch before.WorstFault().Reason {
	case "", gpu.ReasonChecking:
		// There was no fault to clear, so the operator is dismissing the notice.
		m.removeBlockedNotice()

	case gpu.ReasonPeerCopiesFail:
		// Block only pairs that fail on both sides. A failure on one side means that the test blamed that card.
		involved := append([]string{device}, before.Test.FailedPeers...)
		for _, p := range pairsOf(involved) {
			failsOnA := p.a == device || m.hasFailedWith(p.a, p.b) // device's own failures were just cleared
			if failsOnA && m.hasFailedWith(p.b, p.a) {
				m.blockPair(p)
			}
		}

		// Only a test that includes the peers can show whether the operator has fixed something.
		for _, peer := range before.Test.FailedPeers {
			m.updateHealth(peer, (*checkpoint.DeviceHealth).RequestTest)
		}
	}
}
