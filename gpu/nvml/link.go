package nvml

import (
	"slices"

	"github.com/NVIDIA/go-nvml/pkg/nvml"

	"berth/gpu"
)

// links returns how each pair of GPUs is connected, over PCIe and NVLink, NVIDIA's faster GPU interconnect. It also
// returns the state of each GPU's NVLinks, keyed by UUID.
func (s *server) links(list *deviceList, p *progress) (links []gpu.Link, states map[string]gpu.NVLinks) {
	var gpus []*device
	for _, d := range list.devices {
		if !isMIGDevice(&d.info) {
			gpus = append(gpus, d)
		}
	}
	if len(gpus) < 2 {
		return nil, nil
	}

	counts := make([]nvlinkCounts, len(gpus))
	for i, d := range gpus {
		p.startGPUCall(d.gpu, false /* waking */)
		counts[i] = s.nvlinksOf(d)
	}

	// A virtual machine may have been given GPUs without the switches or peers at the other end of their links. So if
	// no link is up there, the links are unconnected rather than broken, and aren't reported as down. The node's agent
	// still notices links that used to be up.
	//
	// Many hypervisors hide from the driver, so also assume a virtual machine if there are fewer GPUs than on the
	// smallest GPU board.
	anyUp := slices.ContainsFunc(counts, func(c nvlinkCounts) bool { return c.up > 0 })
	if !anyUp && (list.count < smallestBoard || s.isInVirtualMachine(gpus[len(gpus)-1])) {
		for i := range counts {
			counts[i].down = 0
		}
	}

	for i, a := range gpus {
		p.startGPUCall(a.gpu, false /* waking */)
		for j := i + 1; j < len(gpus); j++ {
			b := gpus[j]
			links = append(links, gpu.Link{
				A:      min(a.info.UUID, b.info.UUID),
				B:      max(a.info.UUID, b.info.UUID),
				NVLink: counts[i].linksTo(counts[j], b.info.PCIBusID),
				PCIe:   s.pcieLink(a, b),
			})
		}
	}
	return links, linkStates(gpus, counts, list.count)
}

// nvlinkCounts counts a device's NVLinks.
type nvlinkCounts struct {
	direct    map[string]int // links straight to another device, keyed by its PCI address
	viaSwitch int            // links to NVSwitches, which connect all devices
	up, down  int            // all links by state, wherever they lead
	hasError  bool           // whether some link's state couldn't be read
}

// linksTo returns the number of NVLinks to another device, given that device's counts and PCI address. For links that
// go through switches, the device with fewer of them sets the limit.
func (counts nvlinkCounts) linksTo(other nvlinkCounts, address string) int {
	return counts.direct[address] + min(counts.viaSwitch, other.viaSwitch)
}

// nvlinksOf counts a GPU's NVLinks by their state, and by what's at the other end.
func (s *server) nvlinksOf(d *device) nvlinkCounts {
	counts := nvlinkCounts{direct: map[string]int{}}
	if !s.lib.has("nvmlDeviceGetNvLinkState") ||
		!s.lib.hasAny("nvmlDeviceGetNvLinkRemotePciInfo_v2", "nvmlDeviceGetNvLinkRemotePciInfo") {
		return counts
	}

	for link := range nvml.NVLINK_MAX_LINKS {
		state, ret := d.GetNvLinkState(link)
		switch {
		case ret == nvml.ERROR_NOT_SUPPORTED:
			continue // later links may still exist
		case ret == nvml.ERROR_INVALID_ARGUMENT:
			return counts // there are no more links
		case ret != nvml.SUCCESS:
			counts.hasError = true
			return counts
		case state != nvml.FEATURE_ENABLED && !s.isAsleep(d, link):
			counts.down++
			continue
		}

		counts.up++
		if s.lib.has("nvmlDeviceGetNvLinkRemoteDeviceType") {
			kind, ret := d.GetNvLinkRemoteDeviceType(link)
			if ret == nvml.SUCCESS && kind == nvml.NVLINK_DEVICE_TYPE_SWITCH {
				counts.viaSwitch++
				continue
			}
		}

		if remote, ret := d.GetNvLinkRemotePciInfo(link); ret == nvml.SUCCESS {
			counts.direct[pciAddress(remote)]++
		}
	}
	return counts
}

// pcieLink returns how two GPUs are connected over PCIe. If that's unknown, it assumes the most distant kind of link.
func (s *server) pcieLink(a, b *device) gpu.PCIeLink {
	if !s.lib.has("nvmlDeviceGetTopologyCommonAncestor") {
		return gpu.LinkSystem
	}

	level, ret := a.GetTopologyCommonAncestor(b.Device)
	if ret != nvml.SUCCESS {
		return gpu.LinkSystem
	}
	if link, ok := pcieLinks[level]; ok {
		return link
	}
	return gpu.LinkSystem
}

var pcieLinks = map[nvml.GpuTopologyLevel]gpu.PCIeLink{
	nvml.TOPOLOGY_INTERNAL:   gpu.LinkBoard,
	nvml.TOPOLOGY_SINGLE:     gpu.LinkSwitch,
	nvml.TOPOLOGY_MULTIPLE:   gpu.LinkMultiSwitch,
	nvml.TOPOLOGY_HOSTBRIDGE: gpu.LinkHostBridge,
	nvml.TOPOLOGY_NODE:       gpu.LinkCPU,
}
