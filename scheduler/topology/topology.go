// Package topology chooses GPUs within a node based on their interconnect. See docs/internals/scheduling.md for the
// rules and the alternatives we tried.
package topology

import (
	"cmp"
	"math/bits"
	"slices"

	"berth/gpu"
)

// Node describes a node's GPUs. Devices are identified by their index in Devices, both here and in results.
type Node struct {
	Devices []gpu.Device
	Links   []gpu.Link
	Free    []int // devices that the run can have, in ascending order

	// Held returns the first run that holds a device, and how many thousandths of it are held. It returns zero values
	// if the device is idle or broken.
	Held func(device int) (run string, milli int)
}

// maxExhaustiveDevices is the most free devices for which every possible set is compared. That is at most 12,870 sets
// (16 choose 8).
const maxExhaustiveDevices = 16

// ChooseWhole picks count free devices for a run that needs whole GPUs, and returns them in ascending order. count must
// be less than len(n.Free).
func (n *Node) ChooseWhole(count int) []int {
	// On a small node, we can afford to also weigh what each choice leaves for the next run.
	isMIGSlice := func(d gpu.Device) bool { return d.Parent != "" }
	if len(n.Devices) <= maxSmallNode && !slices.ContainsFunc(n.Devices, isMIGSlice) {
		small := newSmallNode(n)
		return small.choose(count)
	}

	l := newLinks(n, n.Free)
	if len(n.Free) > maxExhaustiveDevices {
		return l.chooseGreedily(count)
	}

	s := search{links: l, size: count, set: make([]int, 0, count)}
	s.extend(0, rating{})
	return l.devicesAt(s.best)
}

// ChooseForGPUFraction picks count free devices for a run that needs a fraction of each, and returns them in ascending
// order. It prefers the devices with the least free capacity, and then those with the worst links.
func (n *Node) ChooseForGPUFraction(count int) []int {
	l := newLinks(n, n.Free)
	positions := make([]int, len(n.Free))
	held := make([]int, len(n.Free))
	for p, device := range n.Free {
		positions[p] = p
		_, held[p] = n.Held(device)
	}

	slices.SortStableFunc(positions, func(a, b int) int {
		fullestFirst := cmp.Compare(held[b], held[a])
		worstLinksFirst := cmp.Compare(l.deviceScore[a], l.deviceScore[b])
		return cmp.Or(fullestFirst, worstLinksFirst)
	})
	return l.devicesAt(positions[:count])
}

// links holds the link scores between some of a node's devices. A position is an index into links.devices.
type links struct {
	devices []int

	// pairScore is a square matrix that holds the score for positions a and b at a*len(devices)+b. Its values are
	// scaled by scoreUnit.
	pairScore []int

	// deviceScore holds, for each position, the sum of its pair scores.
	deviceScore []int
}

// scoreUnit scales [gpu.Link.Score] before the much smaller alignmentScore is added. Alignment therefore only breaks
// ties between sets with equal links, as on nodes with an NVSwitch.
const scoreUnit = 10_000

func newLinks(node *Node, devices []int) *links {
	n := len(devices)
	l := &links{devices: devices, pairScore: make([]int, n*n), deviceScore: make([]int, n)}
	position := make(map[string]int, n)
	for p, i := range devices {
		position[node.Devices[i].UUID] = p
	}

	set := func(a, b int, link gpu.Link) {
		score := scoreUnit*link.Score() + alignmentScore(&node.Devices[devices[a]], &node.Devices[devices[b]])
		l.pairScore[a*n+b] = score
		l.pairScore[b*n+a] = score
	}

	// Start with no link between any pair, and then fill in the known links.
	for a := range n {
		for b := range a {
			set(a, b, gpu.Link{})
		}
	}

	for _, link := range node.Links {
		a, okA := position[link.A]
		b, okB := position[link.B]
		if okA && okB && a != b {
			set(a, b, link)
		}
	}

	for a := range n {
		for b := range n {
			l.deviceScore[a] += l.pairScore[a*n+b]
		}
	}
	return l
}

// alignmentScore is higher for two devices on the same NUMA node, and for two devices whose indexes fall in the same
// pair, group of four or group of eight. High-scoring sets leave whole groups intact for later runs.
func alignmentScore(a, b *gpu.Device) int {
	// The highest bit in which the indexes differ gives the smallest group that contains both. When paired with GPU 0,
	// GPU 1 scores 3, GPUs 2 and 3 score 2, and GPUs 4 to 7 score 1.
	score := max(0, 4-bits.Len(uint(a.Index^b.Index)))
	if a.NUMANode == b.NUMANode {
		score += 4
	}
	return score
}

// devicesAt returns the devices at the given positions, in ascending order.
func (l *links) devicesAt(positions []int) []int {
	devices := make([]int, len(positions))
	for i, p := range positions {
		devices[i] = l.devices[p]
	}
	slices.Sort(devices)
	return devices
}

// addedScore returns how much adding position p would raise the link score of set.
func (l *links) addedScore(set []int, p int) int {
	score := 0
	for _, q := range set {
		score += l.pairScore[q*len(l.devices)+p]
	}
	return score
}

// rating measures how good a set of devices is.
type rating struct {
	// linkScore is the sum of the pair scores within the set. Higher is better.
	linkScore int

	// deviceScores is the sum of the set's device scores, so it also counts the links to the other free devices.
	// Between sets with the same linkScore, lower is better: taking that set breaks up fewer good links.
	deviceScores int
}

// isBetterThan compares the real links first, and uses alignment only to break ties.
func (r rating) isBetterThan(o rating) bool {
	return cmp.Or(
		// Dividing by scoreUnit drops the alignment scores, and leaves the real links.
		cmp.Compare(r.linkScore/scoreUnit, o.linkScore/scoreUnit),
		cmp.Compare(o.deviceScores/scoreUnit, r.deviceScores/scoreUnit),

		// The same two comparisons, with alignment.
		cmp.Compare(r.linkScore, o.linkScore),
		cmp.Compare(o.deviceScores, r.deviceScores),
	) > 0
}

// extendedRating returns the rating of set with position p added. r is the rating without it.
func (l *links) extendedRating(r rating, set []int, p int) rating {
	return rating{r.linkScore + l.addedScore(set, p), r.deviceScores + l.deviceScore[p]}
}

// search compares all sets of a given size, in lexicographic order.
type search struct {
	links      *links
	size       int
	set, best  []int
	bestRating rating
}

// extend tries every way to complete s.set using positions no smaller than from. r is the rating of s.set.
func (s *search) extend(from int, r rating) {
	if len(s.set) == s.size {
		if s.best == nil || r.isBetterThan(s.bestRating) {
			s.best = append(s.best[:0], s.set...)
			s.bestRating = r
		}
		return
	}

	// Leave enough positions after p to complete the set.
	needed := s.size - len(s.set)
	for p := from; p <= len(s.links.devices)-needed; p++ {
		extended := s.links.extendedRating(r, s.set, p)
		s.set = append(s.set, p)
		s.extend(p+1, extended)
		s.set = s.set[:len(s.set)-1]
	}
}

// chooseGreedily grows one set from each device, always adding the device that raises the score the most. It returns
// the best of those sets.
func (l *links) chooseGreedily(size int) []int {
	var best []int
	var bestRating rating
	for seed := range l.devices {
		set := []int{seed}
		r := rating{0, l.deviceScore[seed]}
		for len(set) < size {
			next := l.bestAddition(set)
			r = l.extendedRating(r, set, next)
			set = append(set, next)
		}

		if best == nil || r.isBetterThan(bestRating) {
			best = set
			bestRating = r
		}
	}
	return l.devicesAt(best)
}

// bestAddition returns the position outside of set that would raise its score the most.
func (l *links) bestAddition(set []int) int {
	next := -1
	highest := 0
	for p := range l.devices {
		if slices.Contains(set, p) {
			continue
		}
		if added := l.addedScore(set, p); next < 0 || added > highest {
			next = p
			highest = added
		}
	}
	return next
}
