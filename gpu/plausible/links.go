package plausible

import (
	"maps"
	"slices"

	"berth/gpu"
)

// A faulty driver can report impossible values, and this file removes them from the links between GPUs. A GPU is
// believed if it's in the filtered inventory. It's replaced if it's there with a substitute for the driver's impossible
// description. In both functions, the replaced map has an entry for every believed GPU, and f.listed is the previous
// result.

// filterLinks returns one link for each pair of believed GPUs, sorted by UUID. A replaced GPU keeps its earlier links.
func (f *Filter) filterLinks(links []gpu.Link, isReplaced map[string]bool) (believed []gpu.Link) {
	type pair struct{ a, b string }
	byPair := map[pair]gpu.Link{}

	// The previous links come first, so that new ones overwrite them.
	for _, l := range slices.Concat(f.listed.Links, links) {
		_, hasA := isReplaced[l.A]
		_, hasB := isReplaced[l.B]
		_, hasPair := byPair[pair{l.A, l.B}]
		valid := hasA && hasB && l.A != l.B && 0 <= l.NVLink && l.NVLink <= maxNVLinks
		keepsEarlier := hasPair && (isReplaced[l.A] || isReplaced[l.B])
		if valid && !keepsEarlier {
			byPair[pair{l.A, l.B}] = l
		}
	}

	for _, key := range slices.SortedFunc(maps.Keys(byPair), func(x, y pair) int { return slices.Compare([]string{x.a, x.b}, []string{y.a, y.b}) }) {
		believed = append(believed, byPair[key])
	}
	return believed
}

// filterNVLinks returns the NVLink states of the believed GPUs. A GPU keeps its earlier state if it was replaced, if
// the new state is impossible, or if the new state may belong to another GPU with the same UUID (disputed).
func (f *Filter) filterNVLinks(states map[string]gpu.NVLinks, isReplaced, isDisputed map[string]bool) (believed map[string]gpu.NVLinks) {
	for uuid := range isReplaced {
		state, ok := states[uuid]
		if isReplaced[uuid] || isDisputed[uuid] || state.Up < 0 || state.Up > maxNVLinks {
			state, ok = f.listed.NVLinks[uuid]
		}
		if !ok {
			continue
		}

		if believed == nil {
			believed = map[string]gpu.NVLinks{}
		}
		believed[uuid] = state
	}
	return believed
}
