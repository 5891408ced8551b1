package fit

import (
	"cmp"
	"slices"

	"berth/gpu"
	"berth/model"
)

// GPUPart is the part of a node's CPU, memory and storage that's set aside for its GPUs, divided equally among them. By
// default, a run gets the CPU and memory that come with its GPUs. Runs without GPUs can use only the rest of the node,
// so they never keep a run off a GPU. The zero value sets nothing aside.
//
// A card is a physical GPU. It can be partitioned into as many as seven MIG slices, whose sizes are counted in
// sevenths.
type GPUPart struct {
	GPUs  int64    // number of cards
	Total Capacity // for all cards together

	// UnifiedMiB is the node's memory if the GPUs use that memory instead of having their own, and 0 otherwise.
	UnifiedMiB int64

	// Percent is the share of the node that's set aside, from model.NodeFacts.GPUNodePercent.
	Percent int64

	// MinStorageMiB is the storage that stays set aside even when the disk is nearly full.
	MinStorageMiB int64
}

// GPUPartOf returns the part of a node that's set aside for its GPUs. It leaves enough outside that part for two runs
// with the default resources. The exception is a small disk, where the GPUs still get one run's default storage.
func GPUPartOf(f *model.NodeFacts, devices []*gpu.Device) GPUPart {
	var unifiedMiB int64
	if slices.ContainsFunc(devices, func(d *gpu.Device) bool { return d.UnifiedMemory }) {
		unifiedMiB = f.MemoryMiB
	}

	cards := countOfferedCards(devices)
	if cards == 0 || f.GPUNodePercent == 0 {
		return GPUPart{UnifiedMiB: unifiedMiB}
	}

	p := GPUPart{GPUs: cards, UnifiedMiB: unifiedMiB, Percent: f.GPUNodePercent}
	storageOnSmallDisk := min(p.partOf(f.StorageMiB, 0 /* perRun */), model.DefaultStorageMiB)
	p.Total = Capacity{
		CPUMilli:   p.partOf(f.CPUMilli, model.DefaultCPUMilli),
		MemoryMiB:  p.partOf(f.MemoryMiB, model.DefaultMemoryMiB),
		StorageMiB: max(p.partOf(f.StorageMiB, model.DefaultStorageMiB), storageOnSmallDisk),
	}

	// The minimum is a tenth of the disk or the default storage for each card, whichever is more.
	minStorage := max(f.StorageMiB/10, cards*model.DefaultStorageMiB)
	p.MinStorageMiB = min(minStorage, p.Total.StorageMiB)
	return p
}

// partOf returns the GPUs' percentage of total, capped so as to leave enough for two runs that each need perRun.
func (p GPUPart) partOf(total, perRun int64) int64 {
	return max(0, min(total*p.Percent/100, total-2*perRun))
}

// Kept returns the capacity that runs without GPUs must leave free. active holds the resources of the node's active
// runs, and freeMiB is the node's free storage.
//
// Volumes outlive their runs, so stopping a run frees its CPU and memory, but not its storage. The GPUs' share of
// storage is therefore a percentage not of the whole disk, but of the space that isn't taken by stored data or by runs
// with GPUs.
func (p GPUPart) Kept(active []*model.Resources, freeMiB int64) Capacity {
	kept := p.Total
	availableMiB := freeMiB // storage that is free, or that belongs to active runs without GPUs
	for _, r := range active {
		kept = kept.Minus(p.UsedBy(r))
		if r.GPUCount == 0 {
			availableMiB += r.StorageMiB
		}
	}

	kept.StorageMiB = max(p.MinFreeStorage(active), p.partOf(availableMiB, model.DefaultStorageMiB))
	return kept
}

// MinFreeStorage returns how much storage, in MiB, must stay free for runs with GPUs no matter how full the disk is.
// That's MinStorageMiB, minus the shares of it that the active runs already use.
func (p GPUPart) MinFreeStorage(active []*model.Resources) int64 {
	minimal := p // the part as it would be with only the minimum storage
	minimal.Total.StorageMiB = p.MinStorageMiB

	mib := p.MinStorageMiB
	for _, r := range active {
		mib -= minimal.UsedBy(r).StorageMiB
	}
	return max(0, mib)
}

// KeptRuns returns how many of a node's MaxRuns slots are off limits to a run that needs r. Runs without GPUs must
// leave one slot free for every MIG slice that the cards could have.
func (p GPUPart) KeptRuns(r *model.Resources) int {
	if r.GPUCount > 0 {
		return 0
	}
	return int(p.GPUs * gpu.SeventhsPerCard)
}

// countOfferedCards counts the cards that runs can get, either whole or as MIG slices. A broken card counts too,
// because it will need its part again once it's repaired.
func countOfferedCards(devices []*gpu.Device) (n int64) {
	for _, d := range devices {
		// Skip slices, cards that have been removed from the node, and cards that no admin has accepted yet.
		if d.Parent != "" || d.LeftHost || d.Unaccepted {
			continue
		}

		usableSlice := func(s *gpu.Device) bool { return s.Parent == d.UUID && s.Unusable == "" }
		if d.Unusable == "" || slices.ContainsFunc(devices, usableSlice) {
			n++
		}
	}
	return n
}

// Of returns the capacity that comes with the GPUs that r asks for. A GPU fraction or a MIG slice gets a proportional
// share of its card's part.
func (p GPUPart) Of(r *model.Resources) Capacity {
	if p.GPUs == 0 {
		return Capacity{}
	}

	// Count in thousandths of a seventh of a card, so that both fractions and slices are whole numbers.
	sevenths, _ := gpu.Sevenths(r.GPUType)
	total := p.GPUs * gpu.MilliPerDevice * gpu.SeventhsPerCard
	requested := min(r.GPUMilli()*sevenths, total)
	return Capacity{
		CPUMilli:   p.Total.CPUMilli * requested / total,
		MemoryMiB:  p.Total.MemoryMiB * requested / total,
		StorageMiB: p.Total.StorageMiB * requested / total,
	}
}

// defaults is like Of, but rounds down to half cores and whole GiB of memory, and never returns less CPU or memory than
// a run gets by default.
func (p GPUPart) defaults(r *model.Resources) Capacity {
	const (
		halfCore = 500  // in millicores
		oneGiB   = 1024 // in MiB
	)
	part := p.Of(r)
	return Capacity{
		CPUMilli:   max(part.CPUMilli/halfCore*halfCore, model.DefaultCPUMilli),
		MemoryMiB:  max(part.MemoryMiB/oneGiB*oneGiB, model.DefaultMemoryMiB),
		StorageMiB: part.StorageMiB,
	}
}

// Grant returns the resources that a run gets on the node, which is r with CPU and memory filled in if they're unset.
func (p GPUPart) Grant(r model.Resources) model.Resources {
	if r.CPUMilli != 0 && r.MemoryMiB != 0 {
		return r
	}

	defaults := p.defaults(&r)

	// With unified memory, the memory limit must also cover the GPU memory that the run asked for. On other nodes,
	// UnifiedMiB is 0, so this changes nothing.
	gpuMemoryMiB := r.GPUMemoryMiB * r.GPUMilli() / gpu.MilliPerDevice
	neededIfUnified := min(gpuMemoryMiB+model.DefaultMemoryMiB, p.UnifiedMiB)
	defaults.MemoryMiB = max(defaults.MemoryMiB, neededIfUnified)

	r.CPUMilli = cmp.Or(r.CPUMilli, defaults.CPUMilli)
	r.MemoryMiB = cmp.Or(r.MemoryMiB, defaults.MemoryMiB)
	return r
}

// UsedBy returns how much of a run's granted resources comes out of its GPUs' part. Anything beyond that comes from the
// rest of the node.
func (p GPUPart) UsedBy(granted *model.Resources) Capacity {
	if p.GPUs == 0 || granted.GPUCount == 0 {
		return Capacity{}
	}
	return p.defaults(granted).Min(CapacityOf(granted))
}

// CanPreemptFrom reports whether a run that needs r is allowed to preempt all the victims to get its guaranteed GPUs.
// A run that needs no more than the capacity that comes with its GPUs can preempt any number of runs. A larger run can
// preempt only as many as its GPU count allows. Otherwise a request for one GPU and all cores would empty a node.
func (p GPUPart) CanPreemptFrom(r *model.Resources, victims []*model.Run) bool {
	granted := p.Grant(*r)
	withinPart := p.GPUs > 0 && p.UsedBy(&granted) == CapacityOf(&granted)
	return withinPart || r.CanStopAll(victims)
}
