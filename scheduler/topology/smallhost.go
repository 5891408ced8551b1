package topology

import (
	"math/bits"
	"slices"
)

// maxSmallNode is the most devices that a smallNode can have. At this size, its tables fit on the stack.
const maxSmallNode = 8

// smallNode chooses GPUs by weighing two scores: the links (NVLink, PCIe) between the chosen GPUs, and the links
// between the GPUs that are left for the next run. Sets of devices are bit masks.
type smallNode struct {
	free        uint
	runs        []uint                 // each run's devices, which free up together
	linkScore   [1 << maxSmallNode]int // total link score, indexed by set
	futureScore [1 << maxSmallNode]int // link score of the best pair plus the best four, indexed by set
}

const (
	// currentRunWeight is the weight of the chosen GPUs' link score relative to the future score.
	currentRunWeight = 3
	// An existing run is assumed to still be active when the next run arrives with odds of stillRunningOdds to 1.
	stillRunningOdds = 4
)

func newSmallNode(h *Node) (s smallNode) {
	all := make([]int, len(h.Devices))
	for i := range all {
		all[i] = i
	}

	s.fillTables(newLinks(h, all).pairScore, len(all))
	for _, i := range h.Free {
		s.free |= 1 << i
	}

	var ids []string
	for i := range h.Devices {
		run, milli := h.Held(i)
		if milli == 0 {
			continue
		}

		at := slices.Index(ids, run)
		if at < 0 {
			at = len(ids)
			ids = append(ids, run)
			s.runs = append(s.runs, 0)
		}
		s.runs[at] |= 1 << i
	}
	return s
}

// fillTables computes the scores of every set from those of the sets with one device fewer. pairScore holds the link
// scores between n devices.
func (s *smallNode) fillTables(pairScore []int, n int) {
	var bestPair, bestFour [1 << maxSmallNode]int
	for set := uint(1); set < 1<<n; set++ {
		first := bits.TrailingZeros(set)
		rest := set & (set - 1) // without the first device
		s.linkScore[set] = s.linkScore[rest]
		bestPair[set] = bestPair[rest]
		for others := rest; others > 0; others &= others - 1 { // for each device of rest, which is the lowest bit of others
			link := pairScore[first*n+bits.TrailingZeros(others)]
			s.linkScore[set] += link
			bestPair[set] = max(bestPair[set], link)
			bestFour[set] = max(bestFour[set], bestFour[set&^(others&-others)]) // the set without this device
		}

		bestFour[set] = max(bestFour[set], bestFour[rest])
		if bits.OnesCount(set) == 4 {
			bestFour[set] = s.linkScore[set]
		}
		s.futureScore[set] = bestPair[set] + bestFour[set]
	}
}

// choose returns the n free devices with the highest weighted sum of link score and future score, in ascending order.
// Ties go to the set that leaves the best links between the remaining free devices.
func (s *smallNode) choose(n int) []int {
	chosen := uint(0)
	highest := 0
	restScore := 0
	weight := currentRunWeight
	for range s.runs {
		weight *= stillRunningOdds + 1
	}

	for set := s.free; set > 0; set = (set - 1) & s.free { // for each subset of the free devices
		if bits.OnesCount(set) != n {
			continue
		}

		rest := s.free &^ set
		value := weight*s.linkScore[set] + s.expectedFuture(rest, s.runs)
		if chosen == 0 || value > highest || value == highest && s.linkScore[rest] >= restScore {
			chosen = set
			highest = value
			restScore = s.linkScore[rest]
		}
	}

	devices := make([]int, 0, n)
	for ; chosen > 0; chosen &= chosen - 1 {
		devices = append(devices, bits.TrailingZeros(chosen))
	}
	return devices
}

// expectedFuture returns the expected future score when the next run arrives, over every combination of runs that may
// have finished by then. To keep it an integer, the result is scaled by (stillRunningOdds+1)^len(runs).
func (s *smallNode) expectedFuture(free uint, runs []uint) int {
	if len(runs) == 0 {
		return s.futureScore[free]
	}
	return stillRunningOdds*s.expectedFuture(free, runs[1:]) + s.expectedFuture(free|runs[0], runs[1:])
}
