package state

import (
	"fmt"
	"slices"
	"strings"

	"berth/gpu"
	"berth/gpu/gputest"
)

// addSlices adds the MIG slices of a node to an inventory:
//
//	sliceable=GPU,GPU slice=UUID:GPU:PROFILE@START done=GPU refused=GPU:ERROR
//
// done and refused are the results of the present order for a GPU.
func (w *world) addSlices(l *line, inventory *gpu.Inventory) {
	for i := range inventory.Devices {
		if l.args["slice"] != nil || l.args["sliceable"] != nil { // the types of slices follow from the model
			inventory.Devices[i].Model = inventory.Devices[i].Type
		}
	}
	for _, v := range l.all("slice") {
		p := strings.FieldsFunc(v, func(c rune) bool { return c == ':' || c == '@' })
		parent := inventory.Devices[slices.IndexFunc(inventory.Devices, func(d gpu.Info) bool { return d.UUID == p[1] })]
		layout := gpu.NewMIGLayout(gputest.A100Profiles())
		slice := parent.NewSlice(layout.Profile(p[2]))
		slice.UUID, slice.MIGStart = p[0], int(number(l.t, p[3]))
		inventory.Devices = append(inventory.Devices, slice)
	}
	for uuid := range strings.SplitSeq(l.get("sliceable", ""), ",") {
		if uuid == "" {
			continue
		}
		g := gpu.SliceableGPU{UUID: uuid, Profiles: gputest.A100Profiles()}
		refused, why, _ := strings.Cut(l.get("refused", ""), ":")
		if l.get("done", "") == uuid || refused == uuid {
			g.Order, g.Error = w.store.View().Device(uuid).SliceOrder.Epoch, why
		}
		inventory.Sliceable = append(inventory.Sliceable, g)
	}
}

// parseNewSlice parses NODE/GPU:PROFILE@START.
func parseNewSlice(l *line, text string) *Suggestion {
	p := strings.FieldsFunc(text, func(c rune) bool { return strings.ContainsRune("/:@", c) })
	return &Suggestion{Kind: SuggestMakeSlice, Node: p[0], Slice: &NewSlice{GPU: p[1], Profile: p[2], Start: int(number(l.t, p[3]))},
		Reason: reasonSlice, Message: "a slice is made for the run", PlaceReserved: true}
}

func showSliceOrder(o *gpu.SliceOrder) string {
	switch {
	case o == nil:
		return ""
	case !o.IsPending():
		return fmt.Sprintf(", got no %s: %s", o.Profile, o.Message)
	}
	return fmt.Sprintf(", gets a %s at %d without %v", o.Profile, o.Start, o.Remove)
}
