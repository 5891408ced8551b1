package topology

import (
	"math/bits"
	"slices"
)

// maxSmallNode is the most devices that a smallNode can have. At this size, its tables fit on the stack.
const maxSmallNode = 8

// smallNode chooses GPUs by weighing two scores. The link score rates the links (NVLink, PCIe) between the chosen GPUs.
// The future score rates the links between the GPUs that are left for the next run. Sets of devices are bit masks, in
// which bit i stands for device i.
type smallNode struct {
	free        uint
	runs        []uint                 // each run's devices, which free up together
	linkScore   [1 << maxSmallNode]int // for each set, the sum of the scores of all its pairs
	futureScore [1 << maxSmallNode]int // for each set, the linkScore of its best pair plus that of its best four
}

const (
	// currentRunWeight is the weight of the chosen GPUs' link score relative to the future score.
	currentRunWeight = 3
	// An existing run is assumed to still be active when the next run arrives with odds of stillRunningOdds to 1.
	stillRunningOdds = 4
)

func newSmallNode(node *Node) (s smallNode) {
	all := make([]int, len(node.Devices))
	for i := range all {
		all[i] = i
	}
	s.fillTables(newLinks(node, all).pairScore, len(all))

	for _, i := range node.Free {
		s.free |= 1 << i
	}

	var ids []string // ids[i] is the run that holds s.runs[i]
	for i := range node.Devices {
		run, milli := node.Held(i)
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

// fillTables computes the scores of every set of the n devices. pairScore[a*n+b] is the score of the link between
// devices a and b. Sets are visited in numeric order, so a set's subsets are always done before it.
func (s *smallNode) fillTables(pairScore []int, n int) {
	// For each set, the highest link score among its subsets of two and of four devices, or 0 if it's too small.
	var bestPair, bestFour [1 << maxSmallNode]int

	for set := uint(1); set < 1<<n; set++ {
		first := bits.TrailingZeros(set)
		rest := set &^ (1 << first)

		// Start with the scores of the set without its first device.
		s.linkScore[set] = s.linkScore[rest]
		bestPair[set] = bestPair[rest]
		bestFour[set] = bestFour[rest]

		// Visit each device in rest by repeatedly clearing the lowest bit.
		for others := rest; others > 0; others &= others - 1 {
			other := bits.TrailingZeros(others)
			link := pairScore[first*n+other]
			s.linkScore[set] += link
			bestPair[set] = max(bestPair[set], link)

			// In a set of five or more, the best four leave out some device. It may be this one.
			withoutOther := set &^ (1 << other)
			bestFour[set] = max(bestFour[set], bestFour[withoutOther])
		}

		if bits.OnesCount(set) == 4 {
			bestFour[set] = s.linkScore[set]
		}
		s.futureScore[set] = bestPair[set] + bestFour[set]
	}
}

// choose returns the n free devices with the highest weighted sum of link score and future score, in ascending order.
// Ties go to the set that leaves the best links between the remaining free devices.
func (s *smallNode) choose(n int) []int {
	// Scale the weight by the same factor as the result of expectedFuture.
	weight := currentRunWeight
	for range s.runs {
		weight *= stillRunningOdds + 1
	}

	var chosen uint
	var chosenValue, chosenRestScore int
	for set := s.free; set > 0; set = (set - 1) & s.free { // visits every subset of the free devices
		if bits.OnesCount(set) != n {
			continue
		}

		rest := s.free &^ set
		value := weight*s.linkScore[set] + s.expectedFuture(rest, s.runs)
		winsTie := value == chosenValue && s.linkScore[rest] >= chosenRestScore
		if chosen == 0 || value > chosenValue || winsTie {
			chosen = set
			chosenValue = value
			chosenRestScore = s.linkScore[rest]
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

	ifStillRunning := s.expectedFuture(free, runs[1:])
	ifFinished := s.expectedFuture(free|runs[0], runs[1:])
	return stillRunningOdds*ifStillRunning + ifFinished
}
