package score

import (
	"cmp"
	"maps"
	"slices"

	"berth/model"
)

// Mix counts resource requests. The best node for a run depends on the runs that come later, and a Mix predicts those
// from earlier requests. Old requests gradually lose weight. The same sequence of requests always gives the same mix.
// The zero value is an empty mix.
type Mix struct {
	counts       map[model.Resources]int
	total        int
	entriesTotal int        // the value of total when entries was last built
	entries      []mixEntry // most frequent first
}

// mixEntry is one kind of request and how often it occurs.
type mixEntry struct {
	resources model.Resources
	frequency float64 // fraction of all requests, from 0 to 1
}

const (
	// MinRequests is the number of requests that a Mix needs for a prediction.
	MinRequests = 16
	// maxRequests is the total at which all counts are halved.
	maxRequests = 20_000
	// updateInterval is the largest number of requests between rebuilds of the entries.
	updateInterval = 1000
)

// Add counts one request.
func (m *Mix) Add(r model.Resources) {
	if m.counts == nil {
		m.counts = map[model.Resources]int{}
	}

	r.StorageMiB = 0    // a lack of storage rarely leaves GPUs unused
	r.NodeSelector = "" // scoring ignores node labels
	m.counts[r]++
	m.total++
	if m.total == maxRequests {
		m.halve()
	}

	// Rebuild the entries whenever the total has grown by half, or by updateInterval if that's less.
	added := m.total - m.entriesTotal
	if m.total >= MinRequests && added >= min(updateInterval, m.entriesTotal/2) {
		m.updateEntries()
	}
}

// Total returns the number of requests in the mix, after old ones have lost weight.
func (m *Mix) Total() int { return m.total }

func (m *Mix) halve() {
	m.total = 0
	m.entriesTotal = 0
	for r, n := range m.counts {
		n /= 2
		if n == 0 {
			delete(m.counts, r)
		} else {
			m.counts[r] = n
			m.total += n
		}
	}
}

// updateEntries rebuilds the entries. It must allocate a new slice, because a Scorer keeps the old one and detects
// changes by comparing their addresses.
func (m *Mix) updateEntries() {
	byCount := slices.SortedFunc(maps.Keys(m.counts), func(a, b model.Resources) int {
		return cmp.Or(cmp.Compare(m.counts[b], m.counts[a]), compareResources(&a, &b))
	})

	m.entriesTotal = m.total
	m.entries = make([]mixEntry, 0, len(m.counts))
	for _, r := range byCount {
		m.entries = append(m.entries, mixEntry{r, float64(m.counts[r]) / float64(m.total)})
	}
}

func compareResources(a, b *model.Resources) int {
	return cmp.Or(
		cmp.Compare(a.CPUMilli, b.CPUMilli),
		cmp.Compare(a.MemoryMiB, b.MemoryMiB),
		cmp.Compare(a.GPUCount, b.GPUCount),
		cmp.Compare(a.GPUFraction, b.GPUFraction),
		cmp.Compare(a.GPUType, b.GPUType),
		cmp.Compare(a.GPUVendor, b.GPUVendor),
		cmp.Compare(a.GPUMemoryMiB, b.GPUMemoryMiB),
	)
}
