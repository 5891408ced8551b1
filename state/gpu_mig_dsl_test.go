package state

import (
	"slices"
	"strings"

	"berth/gpu"
	"berth/gpu/gputest"
)

// addSlices adds the MIG slices of a node to an inventory. Each is an argument slice=UUID:GPU:PROFILE.
func addSlices(l *line, inventory *gpu.Inventory) {
	for _, v := range l.all("slice") {
		p := strings.Split(v, ":")
		at := slices.IndexFunc(inventory.Devices, func(d gpu.Info) bool { return d.UUID == p[1] })
		parent := inventory.Devices[at]
		parent.Model = parent.Type // The type of a slice follows from the model.
		inventory.Devices = append(inventory.Devices, gputest.NewSlice(parent, p[0], p[2]))
	}
}
