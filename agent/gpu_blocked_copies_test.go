package agent

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/gpu"
	"berth/model"
)

// wiring describes the pairs of a testedHost's GPUs. Each field is a list such as "01 23".
type wiring struct{ failing, staged, bridged, switched string }

const (
	nearPairs = "01 23"
	farPairs  = "02 03 12 13"
	allPairs  = nearPairs + " " + farPairs

	blockedFinding = "0:" + gpu.ReasonDirectCopiesBlocked
	pairFault      = "0:" + gpu.ReasonPeerCopiesFail + " 1:" + gpu.ReasonPeerCopiesFail
)

func hasPair(list, a, b string) bool {
	return strings.Contains(list, fmt.Sprintf("%d%d", gpuIndex(min(a, b)), gpuIndex(max(a, b))))
}

// addCopies adds the copies to other GPUs to the result of a GPU.
func (h *testedHost) addCopies(r *gpu.HealthCheck, device string, others []string) {
	for _, peer := range others {
		if hasPair(h.wiring.staged, device, peer) {
			r.StagedPeers = append(r.StagedPeers, peer)
		}
		if hasPair(h.wiring.failing, device, peer) {
			r.Failure, r.FailedPeers = "wrong data", append(r.FailedPeers, peer)
		} else if h.faults[gpuIndex(device)] != "peers" && h.faults[gpuIndex(peer)] != "peers" {
			r.WorkingPeers = append(r.WorkingPeers, peer)
		}
	}
}

// rewire boots the host with its first GPUs and another wiring.
func (h *testedHost) rewire(gpus int, w wiring) {
	inventory, _ := h.gpus.Inventory(h.t.Context())
	inventory.Devices, inventory.Links = inventory.Devices[:gpus], nil
	for b := range gpus {
		for a := range b {
			link := gpu.Link{A: uuid(a), B: uuid(b), PCIe: gpu.LinkSystem}
			if hasPair(w.bridged, link.A, link.B) {
				link.NVLink = 4
			}
			if hasPair(w.switched, link.A, link.B) {
				link.PCIe = gpu.LinkSwitch
			}
			inventory.Links = append(inventory.Links, link)
		}
	}
	h.gpus.Set(inventory)
	h.mu.Lock()
	h.wiring, h.tests = w, nil
	h.mu.Unlock()
	h.restart(h.bootID + "+")
}

// expectRun checks that a run starts on some GPUs, and whether the run and its user are told to avoid direct copies.
func (h *testedHost) expectRun(avoidsDirectCopies bool, gpus ...int) {
	h.t.Helper()
	run := h.start(1000, gpus...)
	r, specs := h.cluster.runState(run), h.createdSpecs()
	if r.Phase != model.PhaseRunning {
		h.t.Fatalf("the run on %v is %s: %s", gpus, r.Phase, r.message)
	}
	const setting = "NCCL_P2P_DISABLE=1"
	if env := specs[len(specs)-1].Env; slices.Contains(env, setting) != avoidsDirectCopies || strings.Contains(r.message, setting) != avoidsDirectCopies {
		h.t.Errorf("the run on %v has the message %q and the variables %v", gpus, r.message, env)
	}
	h.Exit(run, 0)
	advance(time.Second)
}

func TestWhoIsBlamedForFailedCopies(t *testing.T) {
	for name, test := range map[string]struct {
		gpus int
		wiring
		findings string
	}{
		"all pairs":                    {4, wiring{failing: allPairs}, blockedFinding},
		"two cards":                    {2, wiring{failing: "01"}, blockedFinding},
		"all pairs with peer access":   {4, wiring{failing: nearPairs, staged: farPairs}, blockedFinding},
		"within switches":              {4, wiring{failing: nearPairs, switched: nearPairs}, blockedFinding},
		"between switches":             {4, wiring{failing: farPairs, switched: nearPairs}, blockedFinding},
		"all pairs without a bridge":   {4, wiring{failing: farPairs, bridged: nearPairs}, blockedFinding},
		"no peer access":               {4, wiring{staged: allPairs}, ""},
		"one of two switches":          {4, wiring{failing: "01", switched: nearPairs}, pairFault},
		"the only bridge":              {2, wiring{failing: "01", bridged: "01"}, pairFault},
		"one pair without peer access": {4, wiring{failing: "01", staged: allPairs}, pairFault},
	} {
		t.Run(name, func(t *testing.T) {
			onTestedHost(t, nil, func(t *testing.T, h *testedHost) {
				h.rewire(test.gpus, test.wiring)
				h.expectTests("after the boot", "0123"[:test.gpus], test.findings)
				retested := "01"
				if test.findings != pairFault {
					retested = "1"
					h.expectRun(test.failing != "", []int{0, 1, 2, 3}[:test.gpus]...)
				}
				h.cluster.clearDevice(uuid(1))
				advance(2 * testTime)
				h.expectTests("after berth admin device clear", retested, "")
				h.rewire(test.gpus, test.wiring)
				h.expectTests("after another boot", "0123"[:test.gpus], "")
				h.expectRun(strings.Contains(test.failing, "01"), 0, 1)
			})
		})
	}
}

func TestLifeOfAHostThatBlocksCopies(t *testing.T) {
	onTestedHost(t, nil, func(t *testing.T, h *testedHost) {
		h.rewire(4, wiring{failing: farPairs, bridged: nearPairs})
		h.restart(h.bootID)
		advance(2 * time.Minute)
		h.fail(1, 2)
		h.expectTests("after a restart and a failed run", "0123 12", blockedFinding)
		h.expectRun(false, 0)
		h.rewire(4, wiring{failing: farPairs + " 01", bridged: nearPairs})
		h.expectTests("with a broken bridge", "0123", strings.Replace(pairFault, " ", " "+blockedFinding+" ", 1))
		h.rewire(4, wiring{bridged: nearPairs})
		h.expectTests("after the repair", "0123", "")
		h.expectRun(false, 0, 1, 2, 3)
	})
}

func TestCardThatCannotCopyIsNeverAccepted(t *testing.T) {
	const fault = "1:" + gpu.ReasonPeerCopiesFail
	onTestedHost(t, map[int]string{1: "peers"}, func(t *testing.T, h *testedHost) {
		h.rewire(4, wiring{switched: "01"})
		advance(time.Minute)
		h.expectTests("after a test of the only pair of its kind", "0123 10 102", fault)
		h.cluster.clearDevice(uuid(1))
		advance(2 * testTime)
		h.expectTests("after berth admin device clear", "012", fault)
	})
}
