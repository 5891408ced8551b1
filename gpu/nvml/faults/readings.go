package faults

import (
	"cmp"
	"fmt"

	"berth/gpu"
)

// values are the values of a reading.
type values = map[gpu.Quantity]float64

// JudgeReading sets the fault and the notices of a reading. A fault keeps new runs off the GPU (with the severity
// gpu.Worn, present runs go on); a notice only informs. index is the GPU's index in nvidia-smi, and replaces the word
// INDEX in all texts below. gpu/nvml/DESIGN.md has the source of each rule.
func JudgeReading(r *gpu.Reading, index int) {
	r.Fault, r.Notices = OfReading(r.Values, index), append(r.Notices, noticesOf(r.Values, index)...)
}

// OfReading returns the fault with the most effect on runs that the values of a GPU show.
func OfReading(v values, index int) gpu.Fault {
	if v[gpu.RemapFailed] == 1 {
		return newFault(gpu.ReasonRemapFailed, gpu.Broken, index, "a row of memory can't be remapped", adviceReplace)
	}
	action := actionFault(v, index)
	if action.Severity.IsBroken() {
		return action
	}
	return cmp.Or(setupFault(v, index), action, memoryFault(v, index), eccModeFault(v, index), fabricFault(v, index), slowdownFault(v, index))
}

// actionFault returns the fault of a GPU for which the driver recommends a recovery action.
func actionFault(v values, index int) gpu.Fault {
	number := int(v[gpu.RecoveryAction])
	if number == 0 {
		return gpu.Fault{}
	}
	action, ok := recoveryActions[number]
	if !ok {
		action = recoveryAction{gpu.Broken, advice{"", "look up the action in NVIDIA's documentation"}}
	}
	return newFault(gpu.ReasonRecoveryAction, action.severity, index, fmt.Sprintf("the driver recommends recovery action %d", number), action.do)
}

var (
	adviceStartFabric = advice{"",
		"run systemctl enable --now nvidia-fabricmanager; if the service fails or runs already, see journalctl -u nvidia-fabricmanager; " +
			"its version must be that of the driver, and in an NVL72 rack the service runs on the switch trays"}
	adviceCheckFabric = advice{gpu.RepairReset, "see nvidia-smi -q -i INDEX and the log of the fabric manager, then " + adviceResetOrReboot.text}
	adviceReturnCard  = advice{"", "have the vendor replace the GPU; nvidia-bug-report.sh collects the proof"}
)

// setupFault returns why no program can start on a GPU whose hardware works.
func setupFault(v values, index int) gpu.Fault {
	switch isReady, hasFabric := v[gpu.FabricReady]; {
	case hasFabric && isReady == 0:
		return newFault(gpu.ReasonFabricDown, "", index, "the fabric manager hasn't set up the NVSwitches, so CUDA programs fail with error 802", adviceStartFabric)
	case v[gpu.ComputeMode] == gpu.ComputeProhibited:
		return newFault(gpu.ReasonComputeProhibited, "", index, "the compute mode of GPU INDEX prohibits all CUDA programs", adviceDefaultMode)
	}
	return gpu.Fault{}
}

var adviceDefaultMode = advice{"", "run nvidia-smi -c DEFAULT -i INDEX, or without -i for all GPUs"}

// The limits of DCGM for the wear of memory.
const (
	maxRetiredPages     = 63  // a GPU with so many pages fails
	maxUncorrectedPages = 15  // a GPU with more pages fails if their number keeps growing
	maxUncorrectedRows  = 512 // a GPU with so many rows gets a warning
)

// memoryFault returns why the memory of a GPU can't be trusted with a new run.
func memoryFault(v values, index int) gpu.Fault {
	switch {
	case v[gpu.SRAMLimitExceeded] == 1:
		return newFault(gpu.ReasonSRAMLimit, gpu.Worn, index, "GPU INDEX has had more uncorrected errors in its SRAM than NVIDIA allows", adviceReturnCard)
	case v[gpu.MemoryUnrepairable] == 1:
		return newFault(gpu.ReasonMemoryUnrepairable, gpu.Worn, index, "GPU INDEX has faulty memory and no spare for it", adviceReturnCard)
	case v[gpu.RemapPending] == 1:
		return newFault(gpu.ReasonRemapPending, gpu.Worn, index, "a row of memory waits to be remapped", adviceResetLater)
	case v[gpu.RetirementPending] == 1:
		return newFault(gpu.ReasonRetirementPending, gpu.Worn, index, "a faulty page of memory waits to be retired", adviceResetLater)
	case v[gpu.InfoROMCorrupt] == 1:
		return newFault(gpu.ReasonInfoROMCorrupt, gpu.Worn, index, "the InfoROM of GPU INDEX, which has the records of faulty memory, is corrupt",
			advice{gpu.RepairReset, adviceReset.text + "; if the fault stays, ask the vendor to flash the InfoROM"})
	case v[gpu.RetiredPagesCorrected]+v[gpu.RetiredPagesUncorrected] >= maxRetiredPages:
		return newFault(gpu.ReasonRetiredPagesLimit, gpu.Worn, index,
			fmt.Sprintf("GPU INDEX has reached NVIDIA's limit of %d retired pages of memory", maxRetiredPages), adviceReturnCard)
	}
	return gpu.Fault{}
}

// eccModeFault returns the fault of a GPU whose ECC mode isn't yet the mode that an operator has set.
func eccModeFault(v values, index int) gpu.Fault {
	current, hasCurrent := v[gpu.ECCMode]
	if next, hasNext := v[gpu.NextECCMode]; !hasCurrent || !hasNext || next == current {
		return gpu.Fault{}
	}
	return newFault(gpu.ReasonECCModePending, gpu.Worn, index, "a change of the ECC mode of GPU INDEX waits for a reboot",
		advice{gpu.RepairReboot, fmt.Sprintf("%s, or take the change back with nvidia-smi -e %.0f -i INDEX", adviceRebootHost.text, current)})
}

// fabricProblems has the fields of gpu.FabricHealth (NVML_GPU_FABRIC_HEALTH_MASK_…) by their first bit. A field has two
// bits, and the value 1 means true.
var fabricProblems = []struct {
	shift int
	text  string
}{{4, "has an unhealthy route"}, {0, "has less than its full bandwidth"}, {2, "is recovering a route"}, {6, "is recovering from a timeout"}}

// fabricFault returns the fault of a GPU whose registration with the fabric manager has failed, or whose fabric is
// unhealthy.
func fabricFault(v values, index int) gpu.Fault {
	problem, mask := "", uint32(v[gpu.FabricHealth])
	if v[gpu.FabricError] != 0 {
		problem = "has refused the registration of the GPU"
	} else if mask>>8&0xf > 1 { // bits 8 to 11 rate the configuration; 0: not supported, 1: correct
		problem = "is configured wrongly"
	}
	for _, p := range fabricProblems {
		if problem == "" && mask>>p.shift&3 == 1 {
			problem = p.text
		}
	}
	if problem == "" {
		return gpu.Fault{}
	}
	return newFault(gpu.ReasonFabricUnhealthy, gpu.Worn, index, "the NVLink fabric of GPU INDEX "+problem, adviceCheckFabric)
}

const checkCooling = "check the fans, the air filters and the temperature of the room"

// slowdownFault returns the fault of a GPU whose hardware protects itself by clocks of at most half the normal speed.
func slowdownFault(v values, index int) gpu.Fault {
	var cause, do string
	switch mask := uint64(v[gpu.ThrottleReasons]); {
	case mask&gpu.ThrottledByPowerSupply != 0:
		cause, do = "the power brake", "check the power supplies, their cables, and the log of the node's management controller"
	case mask&gpu.ThrottledByHardwareHeat != 0:
		cause, do = "a hardware slowdown because of heat", checkCooling
	case mask&gpu.ThrottledByHardware != 0:
		cause, do = "a hardware slowdown", "check the power supplies and the cooling; nvidia-smi -q -d PERFORMANCE -i INDEX shows more"
	default:
		return gpu.Fault{}
	}
	return newFault(gpu.ReasonHardwareSlowdown, gpu.Worn, index, cause+" holds GPU INDEX at half its speed or less", advice{"", do})
}

// noticesOf returns the findings that keep no run off a GPU.
func noticesOf(v values, index int) (notices []gpu.Notice) {
	add := func(isFound bool, reason, finding, do string) {
		if isFound {
			notices = append(notices, gpu.Notice{Reason: reason, Text: newText(finding, do, index)})
		}
	}
	width, normal := v[gpu.PCIeWidth], v[gpu.PCIeMaxWidth]
	add(width > 0 && width < normal, gpu.ReasonPCIeNarrow,
		fmt.Sprintf("the PCIe link has %.0f of %.0f lanes, so copies to and from the GPU are slow", width, normal),
		"turn the node off, and check the seat of the card and of its riser")
	add(uint64(v[gpu.ThrottleReasons])&gpu.ThrottledByHeat != 0, gpu.ReasonTooHot, "the driver lowers the clocks because of heat", checkCooling)
	add(v[gpu.ComputeMode] == gpu.ComputeExclusive, gpu.ReasonExclusiveProcess,
		"the compute mode allows only one process, so runs can't share the GPU", adviceDefaultMode.text)
	add(v[gpu.ECCUncorrected] > 0, gpu.ReasonMemoryErrors, "the memory has had uncorrected errors since the driver was loaded", adviceResetLater.text)
	add(v[gpu.RetiredPagesUncorrected] > maxUncorrectedPages || v[gpu.RemappedRowsUncorrected] >= maxUncorrectedRows, gpu.ReasonMemoryWear,
		"much memory was taken out of use after uncorrected errors", "ask the vendor for a field diagnostic")
	// The advice doesn't name berth admin device repair: that command reboots only for a fault, and this is a notice.
	add(v[gpu.RepairPending] == 1, "spare_pending", "a faulty memory channel or compute unit waits for its spare",
		"at a convenient time, drain and reboot the node")
	return notices
}
