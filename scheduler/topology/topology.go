// Package topology chooses GPUs within a node based on their interconnect. See docs/internals/scheduling.md for the
// rules and the alternatives we tried.
package topology

import (
	"cmp"
	"math/bits"
	"slices"

	"berth/gpu"
)

// Node describes the GPUs of a node. All slices and results have indexes of Devices.
type Node struct {
	Devices []gpu.Device
	Links   []gpu.Link
	Free    []int // devices that the run can have, in ascending order
	// Held returns the first run that holds a device, and the held thousandths. They are
	// 0 where no run holds the device, or where the device is broken.
	Held func(device int) (run string, milli int)
}

// maxExhaustiveDevices is the largest number of free devices for which all sets are
// compared: at most 12 870 (8 of 16).
const maxExhaustiveDevices = 16

// ChooseWhole returns the n free devices that a run for whole GPUs gets, in ascending
// order. n must be less than len(h.Free).
func (h *Node) ChooseWhole(n int) []int {
	// A device with a Parent is a MIG slice.
	if len(h.Devices) <= maxSmallNode && !slices.ContainsFunc(h.Devices, func(d gpu.Device) bool { return d.Parent != "" }) {
		small := newSmallNode(h)
		return small.choose(n)
	}

	l := newLinks(h, h.Free)
	if len(h.Free) > maxExhaustiveDevices {
		return l.chooseGreedily(n)
	}

	s := search{links: l, size: n, set: make([]int, 0, n)}
	s.extend(0, rating{})
	return l.devicesAt(s.best)
}

// ChooseForGPUFraction returns the n free devices that a run for a fraction of a GPU gets, in
// ascending order: the devices with the least free capacity, then the devices with the worst
// links.
func (h *Node) ChooseForGPUFraction(n int) []int {
	l := newLinks(h, h.Free)
	positions := make([]int, len(h.Free))
	held := make([]int, len(h.Free))
	for p, device := range h.Free {
		positions[p] = p
		_, held[p] = h.Held(device)
	}
	slices.SortStableFunc(positions, func(a, b int) int {
		return cmp.Or(cmp.Compare(held[b], held[a]), cmp.Compare(l.deviceScore[a], l.deviceScore[b]))
	})
	return l.devicesAt(positions[:n])
}

// links has the link scores between some devices of a node. A position is an index into links.devices.
type links struct {
	devices     []int
	pairScore   []int // of positions a and b at a*len(devices)+b, in 1/scoreUnit
	deviceScore []int // the sum over all pairs with a device
}

// scoreUnit is the factor for [gpu.Link.Score]. The much smaller alignmentScore is added to the product, so it only
// breaks ties between sets with equal links, as on nodes with an NVSwitch.
const scoreUnit = 10_000

func newLinks(h *Node, devices []int) *links {
	n := len(devices)
	l := &links{devices: devices, pairScore: make([]int, n*n), deviceScore: make([]int, n)}
	position := make(map[string]int, n)
	for p, i := range devices {
		position[h.Devices[i].UUID] = p
	}

	set := func(a, b int, link gpu.Link) {
		score := scoreUnit*link.Score() + alignmentScore(&h.Devices[devices[a]], &h.Devices[devices[b]])
		l.pairScore[a*n+b], l.pairScore[b*n+a] = score, score
	}

	for a := range n {
		for b := range a {
			set(a, b, gpu.Link{})
		}
	}

	for _, link := range h.Links {
		a, okA := position[link.A]
		b, okB := position[link.B]
		if okA && okB && a != b {
			set(a, b, link)
		}
	}

	for i, score := range l.pairScore {
		l.deviceScore[i/n] += score
	}
	return l
}

// alignmentScore is higher for two devices of one NUMA node, and for two devices whose
// indexes are in the same pair, group of four or group of eight. Sets with high scores
// leave whole groups to later runs.
func alignmentScore(a, b *gpu.Device) int {
	// With GPU 0, GPU 1 scores 3, GPUs 2 and 3 score 2, and GPUs 4 to 7 score 1.
	score := max(0, 4-bits.Len(uint(a.Index^b.Index)))
	if a.NUMANode == b.NUMANode {
		score += 4
	}
	return score
}

// devicesAt returns the devices at some positions, in ascending order.
func (l *links) devicesAt(positions []int) []int {
	devices := make([]int, len(positions))
	for i, p := range positions {
		devices[i] = l.devices[p]
	}
	slices.Sort(devices)
	return devices
}

// addedScore returns by how much the link score of a set rises with position p.
func (l *links) addedScore(set []int, p int) int {
	score := 0
	for _, q := range set {
		score += l.pairScore[q*len(l.devices)+p]
	}
	return score
}

// rating is the value of a set of devices. Of two sets with equal link scores, the set with
// the smaller sum of device scores leaves the better links behind: with T for the score of
// all free devices, the rest has T − deviceScores + linkScore.
type rating struct{ linkScore, deviceScores int }

// isBetterThan compares link scores first, and alignment scores where those are equal.
func (r rating) isBetterThan(o rating) bool {
	return cmp.Or(
		cmp.Compare(r.linkScore/scoreUnit, o.linkScore/scoreUnit),
		cmp.Compare(o.deviceScores/scoreUnit, r.deviceScores/scoreUnit),
		cmp.Compare(r.linkScore, o.linkScore),
		cmp.Compare(o.deviceScores, r.deviceScores),
	) > 0
}

// extendedRating returns the rating of a set with position p added. r is the set's rating.
func (l *links) extendedRating(r rating, set []int, p int) rating {
	return rating{r.linkScore + l.addedScore(set, p), r.deviceScores + l.deviceScore[p]}
}

// search compares all sets of a size, in lexicographic order.
type search struct {
	links      *links
	size       int
	set, best  []int
	bestRating rating
}

// extend tries all sets that begin with s.set and go on with positions from the given one.
func (s *search) extend(from int, r rating) {
	if len(s.set) == s.size {
		if s.best == nil || r.isBetterThan(s.bestRating) {
			s.best = append(s.best[:0], s.set...)
			s.bestRating = r
		}
		return
	}

	for p := from; p <= len(s.links.devices)-(s.size-len(s.set)); p++ {
		extended := s.links.extendedRating(r, s.set, p)
		s.set = append(s.set, p)
		s.extend(p+1, extended)
		s.set = s.set[:len(s.set)-1]
	}
}

// chooseGreedily builds one set from each device, always with the device that adds the
// highest score, and returns the best of these sets.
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

// bestAddition returns the position outside a set that adds the highest score.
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
