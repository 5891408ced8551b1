package plausible

import (
	"cmp"
	"maps"
	"slices"

	"berth/gpu"
)

// A faulty driver can report impossible values. This file removes them from the links between GPUs, after the GPUs
// themselves have been filtered. f.listed holds the filter's previous result.
//
// Both functions learn what happened to each GPU from a map named replaced, which is keyed by UUID:
//   - no entry: the filter dropped the GPU.
//   - false: the GPU is "believed", which means that it's still in the list.
//   - true: the GPU is believed, but also "replaced": the driver's description of it was impossible, so the filter
//     substituted another.

// filterLinks returns one link for each pair of believed GPUs, sorted by UUID. A replaced GPU keeps its earlier links.
func (f *Filter) filterLinks(links []gpu.Link, replaced map[string]bool) []gpu.Link {
	type pair struct{ a, b string }
	byPair := map[pair]gpu.Link{}

	// The previous links come first, so that new ones overwrite them, unless a GPU was replaced.
	for _, l := range slices.Concat(f.listed.Links, links) {
		replacedA, believedA := replaced[l.A]
		replacedB, believedB := replaced[l.B]
		if !believedA || !believedB || l.A == l.B {
			continue
		}
		if l.NVLink < 0 || l.NVLink > maxNVLinks {
			continue
		}

		key := pair{l.A, l.B}
		_, hasEarlier := byPair[key]
		if hasEarlier && (replacedA || replacedB) {
			continue
		}
		byPair[key] = l
	}

	return slices.SortedFunc(maps.Values(byPair), func(x, y gpu.Link) int {
		return cmp.Or(cmp.Compare(x.A, y.A), cmp.Compare(x.B, y.B))
	})
}

// filterNVLinks returns the NVLink states of the believed GPUs, keyed by UUID. A GPU keeps its earlier state if it was
// replaced, if the new state is impossible, or if its UUID is in disputed. A UUID is disputed if the driver may have
// reported it for two GPUs, in which case the new state may belong to the other one.
func (f *Filter) filterNVLinks(
	states map[string]gpu.NVLinks, replaced, disputed map[string]bool,
) map[string]gpu.NVLinks {
	var result map[string]gpu.NVLinks // stays nil if there are no states
	for uuid, wasReplaced := range replaced {
		state, ok := states[uuid]
		impossible := state.Up < 0 || state.Up > maxNVLinks
		if wasReplaced || disputed[uuid] || impossible {
			state, ok = f.listed.NVLinks[uuid]
		}
		if !ok {
			continue
		}

		if result == nil {
			result = map[string]gpu.NVLinks{}
		}
		result[uuid] = state
	}
	return result
}
