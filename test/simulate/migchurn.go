package simulate

import (
	"context"
	"math/rand/v2"
	"slices"

	"berth/gpu"
	"berth/model"
	"berth/scheduler/mig"
	"berth/scheduler/score"
)

// SlicedCluster is a set of GPUs on which MIG slices are created and removed, with mixes of
// requests.
type SlicedCluster struct {
	gpus  []gpu.MIGLayout
	Mixes []SliceMix
}

// SliceMix says how often each profile is requested.
type SliceMix struct {
	Name    string
	weights []sliceWeight
}

type sliceWeight struct {
	profile string
	compute int     // number of compute slices
	weight  float64 // in any unit
}

// AcceptedSlices is the share of the demand that was placed at once, from 0 to 1.
type AcceptedSlices struct {
	Slices   float64 // of the requested compute slices
	Requests float64
}

// SlicePolicy chooses the GPU and the placement of a new slice. ok is false if the slice fits
// on no GPU.
type SlicePolicy func(gpus []gpu.MIGLayout, profile string) (on int, slice gpu.MIGSlice, ok bool)

// Churn sends random requests of a mix to a cluster on which runs start and end, as the
// function [Churn] does for whole GPUs. load counts compute slices.
func (c *SlicedCluster) Churn(ctx context.Context, mix *SliceMix, place SlicePolicy, load float64, seed uint64, arrivals int) (AcceptedSlices, error) {
	gpus := slices.Clone(c.gpus)
	capacity := 0
	for i := range gpus {
		capacity += gpus[i].Compute
	}
	type held struct {
		on    int
		slice gpu.MIGSlice
	}
	runs := map[int]held{}
	var compute, all tally
	requests := arrivalProcess{arrivals, mix.compute() / float64(capacity) / load, seed}
	err := requests.run(ctx, func(i int, random *rand.Rand) (bool, error) {
		asked := mix.draw(random)
		on, slice, ok := place(gpus, asked.profile)
		if ok {
			gpus[on].Slices = append(gpus[on].Slices, slice)
			runs[i] = held{on, slice}
		}
		if requests.isMeasured(i) {
			compute.add(asked.compute, ok)
			all.add(1, ok)
		}
		return ok, nil
	}, func(i int) {
		g := &gpus[runs[i].on]
		at := slices.Index(g.Slices, runs[i].slice)
		g.Slices = slices.Delete(g.Slices, at, at+1)
		delete(runs, i)
	})
	return AcceptedSlices{compute.ratio(), all.ratio()}, err
}

// compute returns the mean number of compute slices of a request.
func (m *SliceMix) compute() float64 {
	asked, all := 0.0, 0.0
	for _, s := range m.weights {
		asked += s.weight * float64(s.compute)
		all += s.weight
	}
	return asked / all
}

func (m *SliceMix) draw(random *rand.Rand) *sliceWeight {
	all := 0.0
	for _, s := range m.weights {
		all += s.weight
	}
	at := random.Float64() * all
	i := 0
	for at >= m.weights[i].weight && i < len(m.weights)-1 {
		at -= m.weights[i].weight
		i++
	}
	return &m.weights[i]
}

// BerthSlices returns the policy of PlaceSlice. It learns from the requests, so each simulation
// needs its own.
func BerthSlices() SlicePolicy {
	var seen score.Mix
	return func(gpus []gpu.MIGLayout, profile string) (int, gpu.MIGSlice, bool) {
		seen.Add(model.Resources{GPUCount: 1, GPUType: profile})
		return mig.PlaceSlice(gpus, profile, &seen)
	}
}

// FirstFitSlices chooses the first possible placement on the first GPU that has one.
func FirstFitSlices(gpus []gpu.MIGLayout, profile string) (int, gpu.MIGSlice, bool) {
	for i := range gpus {
		for s := range mig.PossiblePlacements(&gpus[i], profile) {
			return i, s, true
		}
	}
	return 0, gpu.MIGSlice{}, false
}

// BestFitSlices chooses the first possible placement on the GPU with the fewest free compute
// slices.
func BestFitSlices(gpus []gpu.MIGLayout, profile string) (on int, slice gpu.MIGSlice, ok bool) {
	least := 0
	for i := range gpus {
		left := gpus[i].Compute
		for _, s := range gpus[i].Slices {
			left -= s.Profile.Compute
		}
		if ok && left >= least {
			continue
		}
		for s := range mig.PossiblePlacements(&gpus[i], profile) {
			on, slice, ok, least = i, s, true, left
			break
		}
	}
	return on, slice, ok
}
