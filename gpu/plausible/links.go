package plausible

import (
	"maps"
	"slices"

	"berth/gpu"
)

// A faulty driver can report impossible values. These functions remove such values from the links between GPUs. A GPU is
// believed if it is in the filtered inventory, and replaced if it is there with a substitute for the driver's impossible
// description. f.listed is the previous result.

// filterLinks returns one link for each pair of believed GPUs. The keys of isReplaced are the UUIDs of all believed GPUs.
// A replaced GPU keeps its earlier links.
func (f *Filter) filterLinks(links []gpu.Link, isReplaced map[string]bool) (believed []gpu.Link) {
	type pair struct{ a, b string }
	byPair := map[pair]gpu.Link{}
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

// filterNVLinks returns the states of the links of the believed GPUs. A GPU keeps its earlier state if the new state is
// impossible, or may belong to another GPU with the same UUID (isDisputed).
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
