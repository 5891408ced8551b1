package gpuhistory

import (
	"cmp"
	"slices"

	"berth/gpu"
	"berth/model"
	"berth/state"
)

// A lane is the row of one GPU in the timeline, named by its node and an index. A replacement continues the lane of the
// old GPU, and a MIG slice is on the lane of its parent GPU.

// lanes has the GPUs of a node, without MIG slices, by the index of their lane.
type lanes map[int]*gpu.Device

// lanesOf gives each GPU the lane with its index. If a GPU is missing after a boot, the driver may give its index to
// another GPU. The missing GPU then gets the first free lane. A worker may report any index, so a GPU with an index out
// of range gets a free lane too.
func lanesOf(view state.View, node string) lanes {
	all := lanes{}
	rest := []*gpu.Device{}
	devices := slices.Collect(view.NodeDevices(node))
	for _, missing := range []bool{false, true} {
		for _, d := range devices {
			switch {
			case d.Parent != "" || d.Missing != missing || d.ReplacedBy != "":
			case all[d.Index] == nil && d.Index >= 0 && d.Index < model.MaxNodeDevices:
				all[d.Index] = d
			default:
				rest = append(rest, d)
			}
		}
	}

	for index := 0; len(rest) > 0; index++ {
		if all[index] == nil {
			all[index] = rest[0]
			rest = rest[1:]
		}
	}
	return all
}

// indexOf returns the lane of a GPU or a MIG slice. d may be nil.
func (l lanes) indexOf(d *gpu.Device) (index int, ok bool) {
	if d == nil {
		return 0, false
	}
	for index, candidate := range l {
		if candidate.UUID == cmp.Or(d.Parent, d.ReplacedBy, d.UUID) {
			return index, true
		}
	}
	return 0, false
}

// portionOf returns the thousandths of its GPU that a MIG slice has, by memory.
func (l lanes) portionOf(slice *gpu.Device, index int) int {
	return int(min(gpu.MilliPerDevice, gpu.MilliPerDevice*slice.MemoryMiB/max(1, l[index].MemoryMiB)))
}

type laneCache struct {
	view   state.View
	byNode map[string]lanes
}

func (c laneCache) of(node string) lanes {
	if c.byNode[node] == nil {
		c.byNode[node] = lanesOf(c.view, node)
	}
	return c.byNode[node]
}
