package nvml

import (
	"fmt"

	"github.com/NVIDIA/go-nvml/pkg/nvml"

	"berth/gpu"
)

// inventory lists the devices, the links between them, and the driver files that containers need. It runs in the child
// process that loads NVML. p tells the parent what the child is about to call, so that the parent can detect a hang.
func (s *server) inventory(p *progress) (inventoryReply, error) {
	list, err := s.list(p)
	if err != nil {
		return inventoryReply{}, err
	}

	driverVersion := s.driverVersion()
	p.startNonGPUCall()
	reply := inventoryReply{
		Inventory: gpu.Inventory{
			Source:        "nvml",
			DriverVersion: driverVersion,
			CUDAVersion:   s.cudaVersion(),
			Devices:       []gpu.Info{},
		},
		Count:        list.count,
		Failed:       list.failed,
		MIGInstances: map[string]migInstance{},
	}

	for _, d := range list.devices {
		reply.Inventory.Devices = append(reply.Inventory.Devices, d.info)
		if isMIGDevice(&d.info) {
			reply.MIGInstances[d.info.UUID] = d.mig
		}
	}

	reply.Inventory.Links, reply.NVLinks = s.links(&list, p)
	reply.SwitchPorts = s.readSwitchPorts(list.devices, p)
	p.endGPUCalls()

	reply.Files, reply.CUDAProblem = discoverFiles(s.settings.Root, reply.Inventory.DriverVersion)
	return reply, nil
}

func (s *server) driverVersion() string {
	if !s.lib.has("nvmlSystemGetDriverVersion") {
		return ""
	}
	version, _ := s.lib.SystemGetDriverVersion() // on error, the parent uses the kernel module's version
	return version
}

// cudaVersion returns the newest CUDA version that the driver supports, such as "12.4", or "" if it's unknown.
func (s *server) cudaVersion() string {
	version := 0
	ret := nvml.ERROR_FUNCTION_NOT_FOUND
	switch {
	case s.lib.has("nvmlSystemGetCudaDriverVersion_v2"):
		version, ret = s.lib.SystemGetCudaDriverVersion_v2()
	case s.lib.has("nvmlSystemGetCudaDriverVersion"):
		version, ret = s.lib.SystemGetCudaDriverVersion()
	}

	if ret != nvml.SUCCESS {
		return ""
	}

	// NVML encodes the version as 1000*major + 10*minor.
	return fmt.Sprintf("%d.%d", version/1000, version%1000/10)
}
