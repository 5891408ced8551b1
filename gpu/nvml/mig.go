package nvml

import (
	"fmt"
	"regexp"

	"github.com/NVIDIA/go-nvml/pkg/nvml"

	"berth/gpu/plausible"
)

// Multi-Instance GPU (MIG) mode partitions a GPU into smaller devices, called MIG devices or slices. Each has its own
// UUID and a profile that gives its size, such as "3g.40gb" for three compute slices and 40 GB of memory.

// migDevicesOf lists a GPU's MIG devices. It also marks the GPU as unusable if MIG is enabled, or if a change of MIG
// mode is pending.
func (s *server) migDevicesOf(d *device) (found []*device) {
	if !s.lib.has("nvmlDeviceGetMigMode") {
		return nil
	}

	current, pending, ret := d.GetMigMode()
	if ret != nvml.SUCCESS {
		return nil
	}

	if current != pending {
		d.info.Unusable = "MIG mode change is pending"
		d.info.UnusableAdvice = "Reset the GPU or reboot the node to apply it"
	}

	if current != nvml.DEVICE_MIG_ENABLE {
		return nil
	}

	d.migEnabled = true
	if s.lib.hasAll("nvmlDeviceGetMaxMigDeviceCount", "nvmlDeviceGetMigDeviceHandleByIndex") {
		count, _ := d.GetMaxMigDeviceCount() // on error, there are no indexes to try
		for i := range min(count, plausible.MaxMIGDevices) {
			handle, ret := d.GetMigDeviceHandleByIndex(i)
			if ret != nvml.SUCCESS {
				continue // no MIG device at this index
			}
			if migDevice := s.readMIGDevice(d, handle, i); migDevice != nil {
				found = append(found, migDevice)
			}
		}
	}

	switch {
	case d.info.Unusable != "":
		// A mode change is pending, so keep that reason.
	case len(found) > 0:
		// CUDA can use only the GPU's MIG devices.
		d.info.Unusable = "MIG is enabled"
		d.info.UnusableAdvice = "Use its MIG devices instead"
	default:
		d.info.Unusable = "MIG is enabled, but no slices exist"
		d.info.UnusableAdvice = fmt.Sprintf(
			"Create some (nvidia-smi mig -i %d -cgi … -C) or disable MIG (nvidia-smi -i %d -mig 0)",
			d.info.Index, d.info.Index)
	}
	return found
}

// readMIGDevice reads a MIG device's description, or returns nil if the description is incomplete.
func (s *server) readMIGDevice(parent *device, handle nvml.Device, index int) *device {
	uuid, ret := handle.GetUUID()
	if ret != nvml.SUCCESS {
		return nil
	}

	memory, ret := handle.GetMemoryInfo()
	if ret != nvml.SUCCESS {
		return nil
	}

	memoryMiB := int64(memory.Total / mib) // #nosec G115 -- bytes of a memory
	info := parent.info.NewSlice(s.migProfile(handle), memoryMiB)
	if info.Profile == "" {
		return nil
	}

	info.UUID = uuid
	info.Index = index
	d := &device{Device: handle, gpu: parent.gpu, info: info, memory: parent.memory}
	if s.lib.hasAll("nvmlDeviceGetGpuInstanceId", "nvmlDeviceGetComputeInstanceId") {
		d.mig.GPUInstance, _ = handle.GetGpuInstanceId()
		d.mig.ComputeInstance, _ = handle.GetComputeInstanceId()
	}
	return d
}

// migNamePattern captures the profile at the end of a MIG device's name, such as "NVIDIA A100-SXM4-80GB MIG 3g.40gb".
var migNamePattern = regexp.MustCompile(`(?i)\bMIG ([0-9a-z.+]+)$`)

// migProfile returns a MIG device's profile, such as "3g.40gb", or "" if it's unknown. It takes the profile from the
// device's name if possible, and otherwise builds it from the device's attributes.
func (s *server) migProfile(handle nvml.Device) string {
	if name, ret := handle.GetName(); ret == nvml.SUCCESS {
		if found := migNamePattern.FindStringSubmatch(name); found != nil {
			return found[1]
		}
	}

	if !s.lib.hasAny("nvmlDeviceGetAttributes_v2", "nvmlDeviceGetAttributes") {
		return ""
	}

	attrs, ret := handle.GetAttributes()
	if ret != nvml.SUCCESS {
		return ""
	}

	memoryGB := (attrs.MemorySizeMB + 1023) / 1024 // rounded up
	profile := fmt.Sprintf("%dg.%dgb", attrs.GpuInstanceSliceCount, memoryGB)
	if attrs.ComputeInstanceSliceCount != attrs.GpuInstanceSliceCount {
		profile = fmt.Sprintf("%dc.%s", attrs.ComputeInstanceSliceCount, profile)
	}
	return profile
}
