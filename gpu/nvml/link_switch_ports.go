package nvml

import (
	"fmt"
	"maps"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
)

// switchPorts maps each NVSwitch port, as named by portName, to the UUID of the GPU connected to it. A switch error in
// the kernel log names only a port, so this map is needed to find the affected GPU.
type switchPorts map[string]string

func portName(switchAddress string, port int) string { return fmt.Sprint(switchAddress, "/", port) }

func (ports switchPorts) hasGPU(uuid string) bool {
	for _, connected := range ports {
		if connected == uuid {
			return true
		}
	}
	return false
}

// with returns the union of ports and newer. If a port is in both, newer wins. The old entries are worth keeping,
// because the driver doesn't report the port of a link that's down.
func (ports switchPorts) with(newer switchPorts) switchPorts {
	merged := switchPorts{}
	maps.Copy(merged, ports)
	maps.Copy(merged, newer)
	return merged
}

// portCache holds the ports that the driver has reported so far.
type portCache struct {
	ports switchPorts
	known map[gpuLink]bool // links whose port is already known
}

// gpuLink identifies one of a GPU's NVLinks.
type gpuLink struct {
	uuid string
	link int
}

// readSwitchPorts returns the switch ports of all GPUs. A GPU's links come up one by one, so each call asks again about
// the links whose port isn't known yet.
func (s *server) readSwitchPorts(devices []*device, p *progress) switchPorts {
	if !s.lib.hasAll("nvmlDeviceGetNvLinkState", "nvmlDeviceGetNvLinkRemoteDeviceType",
		"nvmlDeviceGetNvLinkRemotePciInfo_v2", "nvmlDeviceGetFieldValues") {
		return nil
	}

	if s.portCache.ports == nil {
		s.portCache = portCache{switchPorts{}, map[gpuLink]bool{}}
	}

	for _, d := range devices {
		if !isMIGDevice(&d.info) {
			p.startGPUCall(d.gpu, false /* waking */)
			s.portCache.addPortsOf(d)
		}
	}
	return maps.Clone(s.portCache.ports)
}

// maxPCIDevice is the highest device number on a PCI bus.
const maxPCIDevice = 31

// addPortsOf looks up the ports of d's active links, skipping those that are already known.
func (c *portCache) addPortsOf(d *device) {
	for link := range nvml.NVLINK_MAX_LINKS {
		key := gpuLink{d.info.UUID, link}
		if c.known[key] {
			continue
		}

		state, ret := d.GetNvLinkState(link)
		if ret != nvml.SUCCESS && ret != nvml.ERROR_NOT_SUPPORTED {
			return // no more links
		}
		if ret != nvml.SUCCESS || state != nvml.FEATURE_ENABLED {
			continue
		}

		kind, ret := d.GetNvLinkRemoteDeviceType(link)
		if ret != nvml.SUCCESS || kind != nvml.NVLINK_DEVICE_TYPE_SWITCH {
			return // if one link doesn't lead to a switch, none of this GPU's links do
		}

		remote, ret := d.GetNvLinkRemotePciInfo(link)
		if ret != nvml.SUCCESS || remote.Device > maxPCIDevice {
			return // the switches aren't on this host's PCI bus
		}

		fields := []nvml.FieldValue{{
			FieldId: nvml.FI_DEV_NVLINK_REMOTE_NVLINK_ID,
			ScopeId: uint32(link), // #nosec G115 -- a small number
		}}
		if ret := d.GetFieldValues(fields); ret != nvml.SUCCESS {
			continue
		}

		if port, ok := fieldValue(fields[0]); ok {
			name := portName(pciAddress(remote), int(port))
			c.ports[name] = d.info.UUID
			c.known[key] = true
		}
	}
}
