package gpuhistory

import (
	"cmp"
	"slices"

	"berth/gpu"
	"berth/model"
	"berth/state"
)

// A lane is one GPU's row in the timeline, identified by its node and an index. A replacement GPU continues the old
// GPU's lane, and a MIG slice (a hardware partition of a GPU) shares its parent GPU's lane.

// lanes maps lane indexes to a node's GPUs. It doesn't include MIG slices.
type lanes map[int]*gpu.Device

// lanesOf assigns each of a node's GPUs to a lane, normally the one that matches the GPU's index.
//
// Two kinds of GPU get the first free lane instead: one that went missing on a reboot and whose index the driver gave
// to another GPU, and one whose index is out of range, since a worker can report anything.
func lanesOf(view state.View, node string) lanes {
	assigned := lanes{}
	var displaced []*gpu.Device // GPUs that can't have the lane that matches their index
	devices := slices.Collect(view.NodeDevices(node))

	// Make two passes, so that GPUs that are present claim their index before missing ones do.
	for _, missing := range []bool{false, true} {
		for _, d := range devices {
			sharesLane := d.Parent != "" || d.ReplacedBy != "" // a MIG slice, or a GPU that was replaced
			if sharesLane || d.Missing != missing {
				continue
			}

			inRange := d.Index >= 0 && d.Index < model.MaxNodeDevices
			if inRange && assigned[d.Index] == nil {
				assigned[d.Index] = d
			} else {
				displaced = append(displaced, d)
			}
		}
	}

	for index := 0; len(displaced) > 0; index++ {
		if assigned[index] == nil {
			assigned[index] = displaced[0]
			displaced = displaced[1:]
		}
	}
	return assigned
}

// indexOf returns the lane of a GPU or a MIG slice. d may be nil.
func (l lanes) indexOf(d *gpu.Device) (index int, ok bool) {
	if d == nil {
		return 0, false
	}

	// A MIG slice is in its parent's lane, and a replaced GPU is in its replacement's.
	uuid := cmp.Or(d.Parent, d.ReplacedBy, d.UUID)
	for index, candidate := range l {
		if candidate.UUID == uuid {
			return index, true
		}
	}
	return 0, false
}

// portionOf returns the size of a MIG slice, in thousandths of its parent GPU's memory. index is the parent's lane.
func (l lanes) portionOf(slice *gpu.Device, index int) int {
	totalMiB := max(1, l[index].MemoryMiB) // avoid dividing by zero
	milli := gpu.MilliPerDevice * slice.MemoryMiB / totalMiB
	return int(min(milli, gpu.MilliPerDevice))
}

// laneCache computes each node's lanes at most once for a view.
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
