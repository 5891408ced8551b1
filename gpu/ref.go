package gpu

import (
	"iter"
	"strconv"
)

// Ref returns the name to use for the device in a suggested command. That's NODE/INDEX, or the UUID if the index could
// refer to another device. Unlike ShortName, Ref always uses the UUID for a MIG slice or a missing GPU.
// onNode yields all of the node's devices.
func (d *Device) Ref(nodeName string, onNode iter.Seq[*Device]) string {
	isSlice := d.Parent != ""
	if isSlice || d.Missing || d.Index < 0 {
		return d.UUID
	}

	for other := range onNode {
		isOtherGPU := other.Parent == "" && other.UUID != d.UUID
		if isOtherGPU && other.Index == d.Index {
			return d.UUID
		}
	}
	return nodeName + "/" + strconv.Itoa(d.Index)
}
