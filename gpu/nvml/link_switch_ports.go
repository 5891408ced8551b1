package nvml

import (
	"fmt"
	"maps"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
)

// switchPorts has the UUID of the GPU at each port of the NVSwitches, by the result of portName.
// An error of a switch in the kernel's log names only a port, so this map is needed to find the affected GPU.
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

// with returns the ports of both maps. The driver doesn't name the port of a link that is down, so the ports of earlier
// lists stay.
func (ports switchPorts) with(newer switchPorts) switchPorts {
	all := switchPorts{}
	maps.Copy(all, ports)
	maps.Copy(all, newer)
	return all
}

// portCache has the ports that the driver has named so far.
type portCache struct {
	ports   switchPorts
	isNamed map[gpuLink]bool
}

type gpuLink struct {
	uuid string
	link int
}

// readSwitchPorts returns the ports of all GPUs. The links of a GPU come up one after the other, so each link is asked
// for until the driver has named its port.
func (s *server) readSwitchPorts(devices []*device, p *progress) switchPorts {
	if !s.lib.hasAll("nvmlDeviceGetNvLinkState", "nvmlDeviceGetNvLinkRemoteDeviceType", "nvmlDeviceGetNvLinkRemotePciInfo_v2", "nvmlDeviceGetFieldValues") {
		return nil
	}

	if s.portCache.ports == nil {
		s.portCache = portCache{switchPorts{}, map[gpuLink]bool{}}
	}

	for _, d := range devices {
		if d.info.Parent == "" {
			p.beginGPUCall(d.gpu, false /* waking */)
			s.portCache.addPortsOf(d)
		}
	}
	return maps.Clone(s.portCache.ports)
}

// maxPCIDevice is the highest number of a device on a PCI bus.
const maxPCIDevice = 31

func (c *portCache) addPortsOf(d *device) {
	for link := range nvml.NVLINK_MAX_LINKS {
		key := gpuLink{d.info.UUID, link}
		if c.isNamed[key] {
			continue
		}

		state, ret := d.GetNvLinkState(link)
		if ret != nvml.SUCCESS && ret != nvml.ERROR_NOT_SUPPORTED {
			return // no more links
		}
		if ret != nvml.SUCCESS || state != nvml.FEATURE_ENABLED {
			continue
		}
		if kind, ret := d.GetNvLinkRemoteDeviceType(link); ret != nvml.SUCCESS || kind != nvml.NVLINK_DEVICE_TYPE_SWITCH {
			return // the links of a GPU lead either to switches or to GPUs
		}

		remote, ret := d.GetNvLinkRemotePciInfo(link)
		if ret != nvml.SUCCESS || remote.Device > maxPCIDevice {
			return // the switches aren't on the PCI bus of this host
		}

		fields := []nvml.FieldValue{{FieldId: nvml.FI_DEV_NVLINK_REMOTE_NVLINK_ID, ScopeId: uint32(link)}} // #nosec G115 -- a small number
		if d.GetFieldValues(fields) != nvml.SUCCESS {
			continue
		}

		if port, ok := fieldValue(fields[0]); ok {
			c.ports[portName(pciAddress(remote), int(port))] = d.info.UUID
			c.isNamed[key] = true
		}
	}
}
