// Package mig chooses the GPU and position for a new MIG slice, leaving as much room as possible for future slices.
package mig

import (
	"iter"
	"math"
	"slices"
	"strings"

	"berth/gpu"
	"berth/scheduler/score"
)

// PlaceSlice chooses the GPU and the placement at which a new slice takes the least room from future slices. ok is
// false if the slice fits on no GPU. mix has the statistics of earlier requests, with the MIG profile as their GPU
// type. While mix is empty, all profiles have the same weight.
func PlaceSlice(gpus []gpu.MIGLayout, profile string, mix *score.Mix) (on int, slice gpu.MIGSlice, ok bool) {
	wanted := requestedProfiles(gpus, mix)
	places := map[string]float64{}
	for i := range gpus {
		for j := range gpus[i].Profiles {
			p := &gpus[i].Profiles[j]
			places[p.Name] += expectedPlaces(&gpus[i], p)
		}
	}
	least := 0.0
	for i := range gpus {
		for s := range PossiblePlacements(&gpus[i], profile) {
			if cost := costOf(&gpus[i], s, wanted, places); !ok || cost < least {
				on, slice, ok, least = i, s, true, cost
			}
		}
	}
	return on, slice, ok
}

// PossiblePlacements returns the placements that are free for a new slice.
func PossiblePlacements(g *gpu.MIGLayout, profile string) iter.Seq[gpu.MIGSlice] {
	return func(yield func(gpu.MIGSlice) bool) {
		p := g.Profile(profile)
		if p == nil {
			return
		}
		for _, start := range p.Starts {
			if s := (gpu.MIGSlice{Profile: p, Start: start}); len(g.Conflicts(s)) == 0 && !yield(s) {
				return
			}
		}
	}
}

// expectedPlaces returns the weighted number of placements for a profile. A free placement counts as 1, and a placement
// that overlaps n existing slices counts as 1/4ⁿ, because it becomes free when all n slices are gone.
func expectedPlaces(g *gpu.MIGLayout, p *gpu.MIGProfile) (places float64) {
	for _, start := range p.Starts {
		places += math.Ldexp(1, -2*len(g.Conflicts(gpu.MIGSlice{Profile: p, Start: start})))
	}
	return places
}

// costOf rates the placements that the new slice s takes from future slices. A lost placement costs more for profiles
// that are large, often requested, or have few placements left.
func costOf(g *gpu.MIGLayout, s gpu.MIGSlice, wanted, places map[string]float64) (cost float64) {
	after := *g
	after.Slices = append(slices.Clip(g.Slices), s)
	for i := range g.Profiles {
		p := &g.Profiles[i]
		if wanted[p.Name] > 0 {
			had := places[p.Name]
			left := had - expectedPlaces(g, p) + expectedPlaces(&after, p)
			cost += wanted[p.Name] * float64(p.Compute) * math.Log((1+had)/(1+left))
		}
	}
	return cost
}

// requestedProfiles returns how frequent the requests for each profile are. If no request names a profile,
// all profiles are equally frequent.
func requestedProfiles(gpus []gpu.MIGLayout, mix *score.Mix) map[string]float64 {
	wanted := map[string]float64{}
	for request, frequency := range mix.GPUTypeFrequencies() {
		for name := range gpu.Alternatives(request) {
			for word := range strings.SplitSeq(name, "-") { // a name is in upper case, such as A100-1G.5GB
				wanted[word] += frequency
			}
		}
	}
	named, all := map[string]float64{}, map[string]float64{}
	for i := range gpus {
		for j := range gpus[i].Profiles {
			name := gpus[i].Profiles[j].Name
			all[name] = 1
			if frequency := wanted[strings.ToUpper(name)]; frequency > 0 {
				named[name] = frequency
			}
		}
	}
	if len(named) == 0 {
		return all
	}
	return named
}
