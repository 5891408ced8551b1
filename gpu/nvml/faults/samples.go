package faults

import (
	"cmp"
	"fmt"

	"berth/gpu"
)

// values holds the measurements in a sample. A yes-or-no quantity is 1 for yes, and 0 for no.
type values = map[gpu.Quantity]float64

// JudgeSample sets the fault and notices that a GPU's measurements call for. A fault keeps new runs (jobs and other
// workloads) off the GPU, although current runs continue if its severity is gpu.Worn. A notice is only informational.
//
// index is the GPU's index in nvidia-smi, and replaces the word INDEX in all of the messages below. gpu/nvml/DESIGN.md
// gives the source of each rule.
func JudgeSample(sample *gpu.Sample, index int) {
	sample.Fault = SampleFault(sample.Values, index)
	sample.Notices = append(sample.Notices, noticesOf(sample.Values, index)...)
}

// SampleFault returns the most serious fault that a GPU's values show, or the zero Fault if they show none.
func SampleFault(v values, index int) gpu.Fault {
	if v[gpu.RemapFailed] == 1 {
		return newFault(gpu.ReasonRemapFailed, gpu.Broken, index, "memory row remapping failed", adviceReplace)
	}

	action := actionFault(v, index)
	if action.Severity.IsBroken() {
		return action
	}

	// Return the first fault that applies. They're ordered from the most to the least disruptive for runs.
	return cmp.Or(
		setupFault(v, index),
		action,
		memoryFault(v, index),
		eccModeFault(v, index),
		fabricFault(v, index),
		slowdownFault(v, index),
	)
}

// actionFault returns a fault if the driver recommends a recovery action for the GPU.
func actionFault(v values, index int) gpu.Fault {
	number := int(v[gpu.RecoveryAction])
	if number == 0 {
		return gpu.Fault{}
	}

	action, ok := recoveryActions[number]
	if !ok {
		action = recoveryAction{gpu.Broken, advice{"", "Look up this action in NVIDIA's documentation"}}
	}
	cause := fmt.Sprintf("driver recommends recovery action %d", number)
	return newFault(gpu.ReasonRecoveryAction, action.severity, index, cause, action.remedy)
}

var (
	adviceStartFabric = advice{"",
		"Start it with systemctl enable --now nvidia-fabricmanager (run this on the switch trays for NVL72). " +
			"If that doesn't help, make sure it matches the driver version and check journalctl -u nvidia-fabricmanager"}
	adviceCheckFabric = advice{gpu.RepairReset,
		"Check nvidia-smi -q -i INDEX and the Fabric Manager log. " + adviceResetOrReboot.text}
	adviceReturnCard = advice{"", "Run nvidia-bug-report.sh and ask your vendor to replace the GPU"}
)

// setupFault returns a fault if no program can start on the GPU, even though its hardware works.
func setupFault(v values, index int) gpu.Fault {
	if ready, ok := v[gpu.FabricReady]; ok && ready == 0 {
		return newFault(gpu.ReasonFabricDown, "", index,
			"Fabric Manager isn't ready, so CUDA fails with error 802", adviceStartFabric)
	}
	if v[gpu.ComputeMode] == gpu.ComputeProhibited {
		return newFault(gpu.ReasonComputeProhibited, "", index,
			"compute mode is set to Prohibited on GPU INDEX", adviceDefaultMode)
	}
	return gpu.Fault{}
}

var adviceDefaultMode = advice{"", "Run nvidia-smi -c DEFAULT -i INDEX (omit -i to change all GPUs)"}

// Limits for memory wear, taken from DCGM, NVIDIA's own GPU monitoring tool.
const (
	maxRetiredPages     = 63  // DCGM fails a GPU with this many retired pages
	maxUncorrectedPages = 15  // DCGM fails a GPU if uncorrectable errors keep retiring pages beyond this many
	maxUncorrectedRows  = 512 // DCGM warns about a GPU with this many remapped rows
)

// memoryFault returns a fault if the GPU's memory can't be trusted with a new run.
func memoryFault(v values, index int) gpu.Fault {
	switch {
	case v[gpu.SRAMLimitExceeded] == 1:
		return newFault(gpu.ReasonSRAMLimit, gpu.Worn, index,
			"GPU INDEX exceeded NVIDIA's limit for uncorrectable SRAM errors", adviceReturnCard)
	case v[gpu.MemoryUnrepairable] == 1:
		return newFault(gpu.ReasonMemoryUnrepairable, gpu.Worn, index,
			"GPU INDEX has unrepairable memory", adviceReturnCard)
	case v[gpu.RemapPending] == 1:
		return newFault(gpu.ReasonRemapPending, gpu.Worn, index, "memory row remapping is pending", adviceResetLater)
	case v[gpu.RetirementPending] == 1:
		return newFault(gpu.ReasonRetirementPending, gpu.Worn, index,
			"memory page retirement is pending", adviceResetLater)
	case v[gpu.InfoROMCorrupt] == 1:
		remedy := advice{gpu.RepairReset,
			"If a GPU reset doesn't help, ask your vendor to reflash the InfoROM. " + adviceReset.text}
		return newFault(gpu.ReasonInfoROMCorrupt, gpu.Worn, index, "InfoROM is corrupted on GPU INDEX", remedy)
	case v[gpu.RetiredPagesCorrected]+v[gpu.RetiredPagesUncorrected] >= maxRetiredPages:
		cause := fmt.Sprintf("GPU INDEX reached NVIDIA's limit of %d retired memory pages", maxRetiredPages)
		return newFault(gpu.ReasonRetiredPagesLimit, gpu.Worn, index, cause, adviceReturnCard)
	}
	return gpu.Fault{}
}

// eccModeFault returns a fault if an operator has changed the GPU's ECC mode, but the change hasn't taken effect yet.
func eccModeFault(v values, index int) gpu.Fault {
	current, hasCurrent := v[gpu.ECCMode]
	next, hasNext := v[gpu.NextECCMode]
	if !hasCurrent || !hasNext || next == current {
		return gpu.Fault{}
	}

	remedy := advice{gpu.RepairReboot,
		fmt.Sprintf("Undo the change (nvidia-smi -e %.0f -i INDEX) or reboot the node: %s", current, rebootCommand)}
	return newFault(gpu.ReasonECCModePending, gpu.Worn, index, "ECC mode change on GPU INDEX requires a reboot", remedy)
}

// fabricProblems lists the fields of gpu.FabricHealth (NVML_GPU_FABRIC_HEALTH_MASK_…) by bit offset. Each field is two
// bits wide, and the value 1 means true.
var fabricProblems = []struct {
	shift int
	text  string
}{
	{4, "has an unhealthy route"},
	{0, "has degraded bandwidth"},
	{2, "is recovering a route"},
	{6, "is recovering from a timeout"},
}

// fabricFault returns a fault if there is a problem with the fabric, the NVLink network that connects the GPUs. Either
// the GPU failed to register with NVIDIA's fabric manager, or the driver reports the fabric as unhealthy.
func fabricFault(v values, index int) gpu.Fault {
	fault := func(problem string) gpu.Fault {
		return newFault(gpu.ReasonFabricUnhealthy, gpu.Worn, index,
			"NVLink fabric for GPU INDEX "+problem, adviceCheckFabric)
	}

	if v[gpu.FabricError] != 0 {
		return fault("reported a registration failure")
	}

	// Bits 8 to 11 rate the configuration. 0 means that the rating isn't supported, and 1 that it's correct.
	mask := uint32(v[gpu.FabricHealth])
	configuration := (mask >> 8) & 0b1111
	if configuration > 1 {
		return fault("is misconfigured")
	}

	for _, p := range fabricProblems {
		if (mask>>p.shift)&0b11 == 1 {
			return fault(p.text)
		}
	}
	return gpu.Fault{}
}

const checkCooling = "Check the fans, air filters and room temperature"

// slowdownFault returns a fault if the GPU's hardware is protecting itself by running at half speed or less.
func slowdownFault(v values, index int) gpu.Fault {
	var cause, remedy string
	mask := uint64(v[gpu.ThrottleReasons])
	switch {
	case mask&gpu.ThrottledByPowerSupply != 0:
		cause = "power brake"
		remedy = "Check the power supplies, power cables and BMC log"
	case mask&gpu.ThrottledByHardwareHeat != 0:
		cause = "hardware thermal slowdown"
		remedy = checkCooling
	case mask&gpu.ThrottledByHardware != 0:
		cause = "hardware slowdown"
		remedy = "Check the power supplies and cooling. For details: nvidia-smi -q -d PERFORMANCE -i INDEX"
	default:
		return gpu.Fault{}
	}

	return newFault(gpu.ReasonHardwareSlowdown, gpu.Worn, index,
		"GPU INDEX is throttled to half speed or less ("+cause+")", advice{"", remedy})
}

// noticesOf returns the problems that a GPU's values show, but that don't keep runs off it.
func noticesOf(v values, index int) (notices []gpu.Notice) {
	add := func(reason, finding, remedy string) {
		notices = append(notices, gpu.Notice{Reason: reason, Text: newText(finding, remedy, index)})
	}

	width := v[gpu.PCIeWidth]
	maxWidth := v[gpu.PCIeMaxWidth]
	if width > 0 && width < maxWidth {
		add(gpu.ReasonPCIeNarrow,
			fmt.Sprintf("PCIe link is running at x%.0f instead of x%.0f, which slows GPU transfers", width, maxWidth),
			"Power off the node and reseat the card and its riser")
	}

	if uint64(v[gpu.ThrottleReasons])&gpu.ThrottledByHeat != 0 {
		add(gpu.ReasonTooHot, "GPU is thermally throttled", checkCooling)
	}

	if v[gpu.ComputeMode] == gpu.ComputeExclusive {
		add(gpu.ReasonExclusiveProcess,
			"compute mode is set to Exclusive Process, so runs can't share the GPU", adviceDefaultMode.text)
	}

	if v[gpu.ECCUncorrected] > 0 {
		add(gpu.ReasonMemoryErrors, "uncorrectable memory errors since the driver was loaded", adviceResetLater.text)
	}

	if v[gpu.RetiredPagesUncorrected] > maxUncorrectedPages || v[gpu.RemappedRowsUncorrected] >= maxUncorrectedRows {
		add(gpu.ReasonMemoryWear,
			"many memory pages or rows were retired after uncorrectable errors",
			"Ask your vendor to run field diagnostics")
	}

	if v[gpu.RepairPending] == 1 {
		// The advice doesn't suggest "berth admin device repair", because that command reboots only for a fault.
		add("spare_pending", "memory channel or compute unit repair is pending",
			"Drain and reboot the node when convenient")
	}
	return notices
}
