// Package faults interprets NVIDIA driver errors and GPU measurements, and recommends what to do about them. A problem
// that takes a GPU out of service is a fault, and has a severity and advice for the operator. The package never calls
// the driver.
package faults

import (
	"strconv"
	"strings"

	"berth/gpu"
	"berth/internal/message"
)

// Lost returns the fault for a GPU that the driver has lost. index is the GPU's index in nvidia-smi, or -1 if unknown.
func Lost(index int, cause string) gpu.Fault {
	return newFault(gpu.ReasonLost, gpu.Broken, index,
		"driver lost contact with GPU INDEX ("+cause+")", adviceResetOrReboot)
}

// Unresponsive returns the fault for a GPU whose driver calls hang, crash or return errors.
func Unresponsive(index int, cause string) gpu.Fault {
	return newFault(gpu.ReasonUnresponsive, gpu.Broken, index,
		"GPU INDEX isn't responding ("+cause+")", adviceResetOrReboot)
}

// Impossible returns the fault for a GPU that the driver describes with a value that no GPU can have, such as an
// invalid UUID. Programs may still work on the GPU, so the fault has no severity. That means that running workloads
// continue and no new ones start, regardless of the fault policy.
func Impossible(index int, cause string) gpu.Fault {
	return newFault("impossible_value", "", index, "driver reports "+cause+" for GPU INDEX", adviceResetOrReboot)
}

// LinkAdvice says what to do about a GPU's bad NVLink.
func LinkAdvice(index int) string { return withIndex(adviceCheckLinks.text, index) }

// newFault builds a fault, substituting index for INDEX in the cause and the advice.
func newFault(reason string, severity gpu.Severity, index int, cause string, remedy advice) gpu.Fault {
	text := newText(cause, remedy.text, index)
	return gpu.Fault{Reason: reason, Severity: severity, Text: text, Repair: remedy.repair}
}

func newText(cause, advice string, index int) message.Text {
	return message.Plain(withIndex(cause, index)).AdviseFromTable(withIndex(advice, index))
}

// withIndex replaces INDEX in text with the GPU's index in nvidia-smi. If the index is unknown, the text says "the GPU"
// instead, and the operator has to fill in INDEX in any commands.
func withIndex(text string, index int) string {
	if index < 0 {
		return strings.ReplaceAll(text, "GPU INDEX", "the GPU")
	}
	return strings.ReplaceAll(text, "INDEX", strconv.Itoa(index))
}

// The commands that repair a GPU.
const (
	repairCommand = "`berth admin device repair " + gpu.NodePlaceholder + "/INDEX`"
	rebootCommand = "`berth admin device repair " + gpu.NodePlaceholder + "/INDEX --reboot`"
)

// Advice for operators.
var (
	adviceReset         = advice{gpu.RepairReset, "To reset the GPU: " + repairCommand}
	adviceResetOrReboot = advice{gpu.RepairReset, "To reset the GPU, rebooting the node if needed: " + rebootCommand}
	adviceRebootHost    = advice{gpu.RepairReboot, "To reboot the node: " + rebootCommand}
	adviceReboot        = advice{gpu.RepairReboot, doIfRepeated + ". " + adviceRebootHost.text}
	adviceResetLater    = advice{gpu.RepairReset, "Reset the GPU when convenient: " + repairCommand}
	adviceReplace       = advice{gpu.RepairReset,
		"Replace the GPU if this happens again. To reset it: " + repairCommand}
	adviceCheckLinks = advice{gpu.RepairReset,
		"Check the NVLinks on GPU INDEX (nvidia-smi nvlink -s -e -i INDEX) and its peers, then reset it: " +
			repairCommand}
	adviceCheckPower = advice{"", "Check the GPU's power cables"}
)

// advice says what to do about a fault, in machine-readable (repair) and human-readable (text) form.
type advice struct {
	repair gpu.Repair
	text   string
}

// recoveryAction is how berth treats a recovery action, which is the driver's own recommendation for repairing a GPU.
type recoveryAction struct {
	severity gpu.Severity
	remedy   advice
}

// recoveryActions is keyed by NVML's NVML_GPU_RECOVERY_ACTION_… numbers.
var recoveryActions = map[int]recoveryAction{
	1: {gpu.Broken, adviceReset},
	2: {gpu.Broken, adviceRebootHost},
	3: {gpu.Worn, advice{"", "Stop all runs on GPUs connected to GPU INDEX over NVLink"}},
	4: {gpu.Broken, advice{gpu.RepairReset,
		"Stop all runs on GPUs connected to GPU INDEX over NVLink, then reset it: " + repairCommand}},
	5: {gpu.Broken, advice{"", "Recover the GPU's IMEX domain"}},
	6: {gpu.Broken, advice{gpu.RepairReboot, "Reset the GPU's PCIe bus, or reboot the node: " + rebootCommand}},
	7: {gpu.Broken, advice{gpu.RepairReboot, "Do a full system reset, or reboot the node: " + rebootCommand}},
}
