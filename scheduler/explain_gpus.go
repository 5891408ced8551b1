package scheduler

import (
	"fmt"
	"slices"
	"strings"

	"berth/gpu"
	"berth/internal/words"
	"berth/state/fit"
)

// describeGPUs says how many GPUs of the requested type the run needs, and how many are free on the node.
func (c candidate) describeGPUs() string {
	d := c.demand
	n := c.node

	// Count the devices that are unavailable, by cause.
	var broken, tested, overused int
	for i := range n.devices {
		if !c.competesForGPUs(i) {
			continue
		}

		info := &n.info.Devices[i]
		switch {
		case info.IsBeingTested():
			tested++
		case info.IsOverused():
			overused++
		case isBrokenGPU(info, &n.devices[i]):
			broken++
		}
	}

	text := fmt.Sprintf("waiting for GPUs: needs %s, but %s has %d of %d free",
		describeGPURequest(d), n.info.Name, len(c.freeDevices), c.matching)

	var remarks []string
	remark := func(count int, what string) {
		if count > 0 {
			remarks = append(remarks, fmt.Sprint(count, " ", what))
		}
	}

	remark(c.countReservedGPUs(), "reserved")
	remark(len(c.drainedGPUs()), "drained")
	remark(broken, "unavailable")
	remark(tested, "in a health check")
	remark(overused, "blocked by a run exceeding its GPU memory limit")
	remark(c.multiGPUFaults, "limited to single-GPU runs")
	if len(remarks) > 0 {
		text += " (" + strings.Join(remarks, ", ") + ")"
	}
	return text
}

// isBrokenGPU reports whether a device that's supposed to be in service has a problem. Being released by a finished run
// doesn't count as one.
func isBrokenGPU(info *gpu.Device, dev *device) bool {
	outOfService := info.Unusable != "" || info.Missing || info.Unaccepted || info.IsDrained()
	problems := dev.status &^ fit.DeviceReleasing
	return !outOfService && problems != 0
}

// describeGPURequest describes the requested GPUs, such as "2 GPUs", "4 H100" or "25% of 1 GPU".
func describeGPURequest(d *demand) string {
	text := fmt.Sprint(d.count, " ", kindText(d, d.count))
	if !d.wantsWholeDevices() {
		return words.Percent(int64(d.milli)) + " of " + text
	}
	return text
}

// competesForGPUs reports whether a run on the given device might be keeping the requested GPUs busy. On a node with
// MIG slices, that's true of every device, because a GPU and its slices can't be used at the same time.
func (c candidate) competesForGPUs(device int) bool {
	return c.node.hasSlices || c.demand.matches(&c.node.info.Devices[device].Info)
}

// describeDrainsInTheWay finds the first node that could fit the run but has drained GPUs, which are GPUs that were
// taken out of service, and describes those GPUs. A node could fit the run if it would when idle and with nothing
// drained. The result is "" if there is no such node.
func describeDrainsInTheWay(nodes []nodeState, d *demand) string {
	isDrained := func(dev device) bool { return dev.status&fit.DeviceDrained != 0 }
	for i := range nodes {
		n := &nodes[i]
		if !d.volumeAllows(n) || !slices.ContainsFunc(n.devices, isDrained) {
			continue
		}

		c := d.candidateOn(n)
		if !canEverFit(c) {
			continue
		}
		if text := c.describeDrains(); text != "" {
			return text
		}
	}
	return ""
}

// drainedGPUs returns the drained GPUs that the run could otherwise use.
func (c candidate) drainedGPUs() (drained []*gpu.Device) {
	for i := range c.node.devices {
		info := &c.node.info.Devices[i]
		isSlice := info.Parent != ""
		drainedGPU := c.node.devices[i].status&fit.DeviceDrained != 0 && !isSlice && !info.Missing
		if drainedGPU && c.competesForGPUs(i) {
			drained = append(drained, info)
		}
	}
	return drained
}

// describeDrains returns a parenthetical remark about the GPUs from drainedGPUs, or "" if there are none.
func (c candidate) describeDrains() string {
	drained := c.drainedGPUs()
	switch len(drained) {
	case 0:
		return ""
	case 1:
		return fmt.Sprintf(" (%s/%d has been %s)", c.node.info.Name, drained[0].Index, drained[0].DescribeDrains())
	}

	others := words.Count(len(drained)-1, "more drained GPU")
	return fmt.Sprintf(" (%s/%d has been %s, plus %s)",
		c.node.info.Name, drained[0].Index, drained[0].DescribeDrains(), others)
}
