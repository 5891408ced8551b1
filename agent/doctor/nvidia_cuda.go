package doctor

import (
	"fmt"
	"slices"
	"strings"

	"berth/gpu"
	"berth/internal/cudaversion"
	"berth/model"
)

// driverGuide explains how to install NVIDIA's own packages, for Debian, Ubuntu and Rocky Linux among others.
const driverGuide = "https://docs.nvidia.com/datacenter/tesla/driver-installation-guide/"

// CheckCUDA says which CUDA versions a node's GPUs can run. GPUs with the same result share one check.
//
// Only `berthd check-gpus` calls it. The results stay out of `berth status`, because a node with an older driver still
// works.
func CheckCUDA(inventory *gpu.Inventory) (checks []model.Check) {
	indexes := map[model.Check][]string{} // the GPUs that each check applies to
	total := 0                            // the number of GPUs checked
	driverLimit := newestCommonDriver(inventory)
	for i := range inventory.Devices {
		device := &inventory.Devices[i]
		g := device.CUDA(inventory.DriverVersion, inventory.CUDAVersion)
		isMIG := device.Parent != ""
		versionUnknown := g.NewestMajor() == 0
		if isMIG || versionUnknown {
			continue
		}

		check := checkCUDAOn(g, driverLimit)
		if !slices.Contains(checks, check) {
			checks = append(checks, check)
		}
		indexes[check] = append(indexes[check], fmt.Sprint(device.Index))
		total++
	}

	// If a check applies to only some of the GPUs, say which.
	for i, check := range checks {
		if len(indexes[check]) < total {
			checks[i].Message = fmt.Sprintf("GPU %s: %s", strings.Join(indexes[check], ", "), check.Message)
		}
	}

	return checks
}

// newestCommonDriver returns the last driver branch that supports all of a node's GPUs, or 0 if there is no limit.
func newestCommonDriver(inventory *gpu.Inventory) (limit int) {
	for _, device := range inventory.Devices {
		// last is the last driver branch that supports this GPU, or 0 if NVIDIA hasn't dropped the GPU.
		_, last := cudaversion.GPU{Capability: device.Capability}.LastSupport()
		if last != 0 && (limit == 0 || last < limit) {
			limit = last
		}
	}
	return limit
}

// checkCUDAOn says which CUDA versions one GPU can run. The result is a warning only if a newer driver would help.
// driverLimit is the result of newestCommonDriver.
func checkCUDAOn(g cudaversion.GPU, driverLimit int) model.Check {
	newest := g.NewestMajor()
	check := model.Check{
		Name:    "nvidia-cuda",
		Status:  model.CheckOK,
		Message: fmt.Sprintf("runs programs for CUDA %d and older (the driver has CUDA %s)", newest, g.CUDA),
	}
	if newest >= cudaversion.PyPIMajor {
		return check
	}

	check.Message += fmt.Sprintf(", but not PyPI's default PyTorch, which needs CUDA %d", cudaversion.PyPIMajor)

	// Aim for the CUDA version that PyTorch needs or, if NVIDIA has dropped the GPU, the last one that supports it.
	goal := cudaversion.PyPIMajor
	lastMajor, _ := g.LastSupport()
	if lastMajor != 0 {
		goal = lastMajor
		check.Message += fmt.Sprintf(". NVIDIA dropped these GPUs after CUDA %d", lastMajor)
	}

	needed := cudaversion.FirstDriver(goal)
	upgradeHelps := newest < goal && (driverLimit == 0 || needed <= driverLimit)
	if upgradeHelps {
		check.Status = model.CheckWarn
		check.Fix = fmt.Sprintf("install %s and reboot. If your distribution doesn't have it, see %s",
			describeDriver(needed, driverLimit), driverGuide)
	}

	if driverLimit != 0 {
		check.Message += fmt.Sprintf(", and drivers after %d don't support all of this node's GPUs", driverLimit)
	}
	if command := g.TorchCommand(); command != "" {
		check.Message += ". For a build that fits: " + command
	}
	return check
}

// describeDriver says which driver to install, given the oldest and newest branches that would work. last is 0 if
// there is no upper limit.
func describeDriver(first, last int) string {
	if last == 0 {
		return fmt.Sprintf("driver %d or newer", first)
	}
	// The open kernel module doesn't support the GPUs that NVIDIA has dropped.
	return fmt.Sprintf("driver %d, with the proprietary kernel module,", last)
}
