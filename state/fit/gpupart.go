package fit

import (
	"cmp"
	"slices"

	"berth/gpu"
	"berth/model"
)

// GPUPart is the part of a host that belongs to its GPUs, in equal amounts. A run with GPUs gets their cores and memory
// unless the run asks for other amounts. Runs without GPUs can use only the rest of the host, so they never keep a run
// off a GPU. In the zero value, nothing belongs to the GPUs.
type GPUPart struct {
	GPUs  int64    // number of cards
	Total Capacity // of all cards
	// UnifiedMiB is the memory of the node if its GPUs share that memory, and 0 otherwise.
	UnifiedMiB int64

	Percent       int64 // model.NodeFacts.GPUHostPercent
	MinStorageMiB int64 // what the GPUs keep of a disk that is nearly full
}

// GPUPartOf returns the part of a node that belongs to its GPUs. The rest of the node is enough for two runs with the
// default resources. But even on a small disk, the GPUs have the default storage of one run.
func GPUPartOf(f *model.NodeFacts, devices []*gpu.Device) GPUPart {
	var unifiedMiB int64
	if slices.ContainsFunc(devices, func(d *gpu.Device) bool { return d.UnifiedMemory }) {
		unifiedMiB = f.MemoryMiB
	}

	cards := countOfferedCards(devices)
	if cards == 0 || f.GPUHostPercent == 0 {
		return GPUPart{UnifiedMiB: unifiedMiB}
	}

	p := GPUPart{GPUs: cards, UnifiedMiB: unifiedMiB, Percent: f.GPUHostPercent}
	storage := max(p.partOf(f.StorageMiB, model.DefaultStorageMiB), min(p.partOf(f.StorageMiB, 0), model.DefaultStorageMiB))
	p.Total = Capacity{p.partOf(f.CPUMilli, model.DefaultCPUMilli), p.partOf(f.MemoryMiB, model.DefaultMemoryMiB), storage}
	p.MinStorageMiB = min(storage, max(f.StorageMiB/10, cards*model.DefaultStorageMiB))
	return p
}

func (p GPUPart) partOf(total, ofOneRun int64) int64 {
	return max(0, min(total*p.Percent/100, total-2*ofOneRun))
}

// Kept returns the capacity that runs without GPUs must leave free. active has the granted resources of the node's active
// runs, and freeMiB is its free storage.
//
// Volumes outlive their runs, so stopping a run gives a GPU its cores and memory back, but not its storage. The GPUs
// therefore keep their part of whatever stored data and runs with GPUs have left.
func (p GPUPart) Kept(active []*model.Resources, freeMiB int64) Capacity {
	kept := p.Total
	leftMiB := freeMiB
	for _, r := range active {
		kept = kept.Minus(p.UsedBy(r))
		if r.GPUCount == 0 {
			leftMiB += r.StorageMiB
		}
	}
	kept.StorageMiB = max(p.MinFreeStorage(active), p.partOf(leftMiB, model.DefaultStorageMiB))
	return kept
}

// MinFreeStorage returns the MiB that only runs with GPUs may take, however full the disk is.
func (p GPUPart) MinFreeStorage(active []*model.Resources) int64 {
	p.Total.StorageMiB = p.MinStorageMiB
	mib := p.MinStorageMiB
	for _, r := range active {
		mib -= p.UsedBy(r).StorageMiB
	}
	return max(0, mib)
}

// KeptRuns returns how many of a node's MaxRuns a run may not take. Each card keeps enough for all its MIG slices.
func (p GPUPart) KeptRuns(r *model.Resources) int {
	if r.GPUCount > 0 {
		return 0
	}
	return int(p.GPUs * gpu.SeventhsPerCard)
}

// countOfferedCards counts the cards that runs can get, whole or in MIG slices. A broken card counts, because it needs its
// part again after the repair.
func countOfferedCards(devices []*gpu.Device) (n int64) {
	for _, d := range devices {
		isOfferedSlice := func(s *gpu.Device) bool { return s.Parent == d.UUID && s.Unusable == "" }
		if d.Parent == "" && !d.LeftHost && !d.Unaccepted && (d.Unusable == "" || slices.ContainsFunc(devices, isOfferedSlice)) {
			n++
		}
	}
	return n
}

// Of returns the part of the GPUs that a run asks for. A GPU fraction and a MIG slice have a fraction of their card's part.
func (p GPUPart) Of(r *model.Resources) Capacity {
	if p.GPUs == 0 {
		return Capacity{}
	}
	sevenths, _ := gpu.Sevenths(r.GPUType)
	requested := r.GPUMilli() * sevenths
	all := p.GPUs * gpu.MilliPerDevice * gpu.SeventhsPerCard
	requested = min(requested, all)
	return Capacity{p.Total.CPUMilli * requested / all, p.Total.MemoryMiB * requested / all, p.Total.StorageMiB * requested / all}
}

// defaults returns the part of a run's GPUs in half cores and whole GiB of memory, but at least the default resources.
func (p GPUPart) defaults(r *model.Resources) Capacity {
	part := p.Of(r)
	return Capacity{max(part.CPUMilli/500*500, model.DefaultCPUMilli), max(part.MemoryMiB/1024*1024, model.DefaultMemoryMiB), part.StorageMiB}
}

// Grant returns the resources that a run gets on the host: r with amounts for the cores and the memory that r leaves open.
func (p GPUPart) Grant(r model.Resources) model.Resources {
	if r.CPUMilli == 0 || r.MemoryMiB == 0 {
		defaults := p.defaults(&r)
		// With unified memory, the limit must also cover the GPU memory that the run has asked for.
		withGPU := r.GPUMemoryMiB*r.GPUMilli()/gpu.MilliPerDevice + model.DefaultMemoryMiB
		defaults.MemoryMiB = max(defaults.MemoryMiB, min(withGPU, p.UnifiedMiB))
		r.CPUMilli = cmp.Or(r.CPUMilli, defaults.CPUMilli)
		r.MemoryMiB = cmp.Or(r.MemoryMiB, defaults.MemoryMiB)
	}
	return r
}

// UsedBy returns how much of a run's granted resources comes from the part of its GPUs. What the run has beyond that
// comes from the rest of the host.
func (p GPUPart) UsedBy(granted *model.Resources) Capacity {
	if p.GPUs == 0 || granted.GPUCount == 0 {
		return Capacity{}
	}
	return p.defaults(granted).Min(CapacityOf(granted))
}

// CanPreemptFrom reports whether a run may stop all victims to get its guaranteed GPUs. A run that needs only the part of
// its GPUs may stop all runs that have taken this part. For a larger run, the GPUs limit the number of victims: otherwise a
// request for one GPU and all cores would empty a host.
func (p GPUPart) CanPreemptFrom(r *model.Resources, victims []*model.Run) bool {
	granted := p.Grant(*r)
	return p.GPUs > 0 && p.UsedBy(&granted) == CapacityOf(&granted) || r.MayStopAll(victims)
}
