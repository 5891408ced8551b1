package scheduler

import (
	"fmt"
	"slices"

	"berth/gpu"
	"berth/internal/words"
	"berth/state/fit"
)

// describeGPUs says how many GPUs of the requested kind are free.
func (c candidate) describeGPUs() string {
	d, h := c.demand, c.host
	broken, tested, overused, drained := 0, 0, 0, c.describeDrains()
	for i := range h.devices {
		info := &h.node.Devices[i]
		switch {
		case !c.competesForGPUs(i):
		case info.IsBeingTested():
			tested++
		case info.IsOverused():
			overused++
		case info.Unusable != "", info.Missing, info.Unaccepted, info.IsDrained(): // out of use, but not counted as broken
		case h.devices[i].status&^fit.DeviceReleasing != 0:
			broken++
		}
	}
	kind, free, reserved := kindText(d, c.matching), len(c.freeDevices), c.countReservedGPUs()
	if free == 0 && c.offersNewSlice {
		if !c.canMakeSlices() {
			return fmt.Sprintf("%s makes a %s for the run, but its GPUs can't be used now: berth admin device ls", h.node.Name, kind) + drained
		}
		return fmt.Sprintf("%s has no free %s, and no GPU there has room for another", h.node.Name, kind) + drained
	}
	hasRemarks := broken+tested+overused+reserved+c.multiGPUFaults > 0 || drained != ""
	if free == 0 && !hasRemarks && d.wantsWholeDevices() {
		switch c.matching {
		case 1:
			return fmt.Sprintf("the only %s of %s is taken", kind, h.node.Name)
		case 2:
			return fmt.Sprintf("both %s of %s are taken", kind, h.node.Name)
		}
		return fmt.Sprintf("all %d %s of %s are taken", c.matching, kind, h.node.Name)
	}
	gpuFraction := ""
	if !d.wantsWholeDevices() {
		gpuFraction = " with " + words.Percent(int64(d.milli))
	}
	text := fmt.Sprintf("%s has %d of %d %s%s free, and the run needs %d", h.node.Name, free, c.matching, kind, gpuFraction, d.count)
	if reserved > 0 {
		text += fmt.Sprintf(" (%d more would be free without reservations: berth admin reservation ls)", reserved)
	}
	if tested > 0 {
		text += fmt.Sprintf(" (%d more after a test of the GPUs)", tested)
	}
	if overused > 0 {
		text += fmt.Sprintf(" (on %d, a run uses more GPU memory than its fraction)", overused)
	}
	if broken > 0 {
		text += fmt.Sprintf(" (%d can't be used now: berth admin device ls)", broken)
	}
	if c.multiGPUFaults > 0 {
		text += fmt.Sprintf(" (%d with a fault that allows only runs with one GPU: berth admin device ls)", c.multiGPUFaults)
	}
	return text + drained
}

// competesForGPUs reports whether a run on a device of the host may keep the requested GPUs busy. On a host
// with MIG slices that is true for all devices, because a GPU and its slices can't be used at the same time.
func (c candidate) competesForGPUs(device int) bool {
	return c.host.hasSlices || c.demand.matches(&c.host.node.Devices[device].Info)
}

// describeDrainsInTheWay returns describeDrains of the first host on which the run would fit if the host were empty and
// none of its GPUs were drained.
func describeDrainsInTheWay(hosts []host, d *demand) string {
	for i := range hosts {
		h := &hosts[i]
		if !d.acceptsNode(h) || !slices.ContainsFunc(h.devices, func(o device) bool { return o.status&fit.DeviceDrained != 0 }) {
			continue
		}
		if c := d.candidateOn(h); canEverFit(c) && c.describeDrains() != "" {
			return c.describeDrains()
		}
	}
	return ""
}

// describeDrains returns a remark about the drained GPUs that the run could use otherwise; empty: there are none.
func (c candidate) describeDrains() string {
	var drained []*gpu.Device
	for i := range c.host.devices {
		info := &c.host.node.Devices[i]
		isDrainedGPU := c.host.devices[i].status&fit.DeviceDrained != 0 && info.Parent == "" && !info.Missing
		if isDrainedGPU && (c.competesForGPUs(i) || c.offersNewSlice && len(info.MIGProfiles) > 0) {
			drained = append(drained, info)
		}
	}
	switch len(drained) {
	case 0:
		return ""
	case 1:
		return fmt.Sprintf(" (%s/%d is %s)", c.host.node.Name, drained[0].Index, drained[0].DescribeDrains())
	}
	return fmt.Sprintf(" (%s/%d is %s, and berth admin device ls shows %d more with a drain)",
		c.host.node.Name, drained[0].Index, drained[0].DescribeDrains(), len(drained)-1)
}
