// Package faults interprets NVIDIA driver errors and samples, and recommends what to do about them. It doesn't need a
// driver.
package faults

import (
	"strconv"
	"strings"

	"berth/gpu"
	"berth/internal/message"
)

// Lost returns the fault of a GPU that the driver has lost. index is the GPU's index
// in nvidia-smi; -1: unknown.
func Lost(index int, cause string) gpu.Fault {
	return newFault(gpu.ReasonLost, gpu.Broken, index, "driver lost contact with GPU INDEX ("+cause+")", adviceResetOrReboot)
}

// Unresponsive returns the fault of a GPU for which the driver hangs, crashes or
// returns errors.
func Unresponsive(index int, cause string) gpu.Fault {
	return newFault(gpu.ReasonUnresponsive, gpu.Broken, index, "GPU INDEX isn't responding ("+cause+")", adviceResetOrReboot)
}

// Impossible returns the fault of a GPU that the driver describes with a value that no GPU can have. Programs may work
// there, so the fault has no severity: the runs go on, and no new run starts, whatever the fault policy says.
func Impossible(index int, cause string) gpu.Fault {
	return newFault("impossible_value", "", index, "driver reports "+cause+" for GPU INDEX", adviceResetOrReboot)
}

// LinkAdvice says what to do about a bad NVLink of a GPU.
func LinkAdvice(index int) string { return withIndex(adviceCheckLinks.text, index) }

func newFault(reason string, severity gpu.Severity, index int, cause string, do advice) gpu.Fault {
	return gpu.Fault{Reason: reason, Severity: severity, Text: newText(cause, do.text, index), Repair: do.repair}
}

func newText(cause, advice string, index int) message.Text {
	return message.Plain(withIndex(cause, index)).AdviseFromTable(withIndex(advice, index))
}

// withIndex replaces INDEX in a text by the GPU's index in nvidia-smi. Without a known index, the
// text says "the GPU", and the operator must fill in INDEX in the commands.
func withIndex(text string, index int) string {
	if index < 0 {
		return strings.ReplaceAll(text, "GPU INDEX", "the GPU")
	}
	return strings.ReplaceAll(text, "INDEX", strconv.Itoa(index))
}

// The commands that repair and test a GPU.
const (
	repairCommand = "`berth admin device repair " + gpu.NodePlaceholder + "/INDEX`"
	rebootCommand = "`berth admin device repair " + gpu.NodePlaceholder + "/INDEX --reboot`"
)

// Advice for operators.
var (
	adviceReset         = advice{gpu.RepairReset, "To reset the GPU: " + repairCommand}
	adviceResetOrReboot = advice{gpu.RepairReset, "To reset the GPU, rebooting the node if needed: " + rebootCommand}
	adviceRebootHost    = advice{gpu.RepairReboot, "To reboot the node: " + rebootCommand}
	adviceReboot        = advice{gpu.RepairReboot, doIfItReturns + ". " + adviceRebootHost.text}
	adviceResetLater    = advice{gpu.RepairReset, "Reset the GPU when convenient: " + repairCommand}
	adviceReplace       = advice{gpu.RepairReset, "Replace the GPU if this happens again. To reset it: " + repairCommand}
	adviceCheckLinks    = advice{gpu.RepairReset,
		"Check the NVLinks on GPU INDEX (nvidia-smi nvlink -s -e -i INDEX) and its peers, then reset it: " + repairCommand}
	adviceCheckPower = advice{"", "Check the GPU's power cables"}
)

// advice says what to do about a fault: repair is for programs, and text is for people.
type advice struct {
	repair gpu.Repair
	text   string
}

// recoveryAction is the meaning of one of NVML's recovery actions.
type recoveryAction struct {
	severity gpu.Severity
	do       advice
}

// recoveryActions has the actions by number (NVML_GPU_RECOVERY_ACTION_…).
var recoveryActions = map[int]recoveryAction{
	1: {gpu.Broken, adviceReset},
	2: {gpu.Broken, adviceRebootHost},
	3: {gpu.Worn, advice{"", "Stop all runs on GPUs connected to GPU INDEX over NVLink"}},
	4: {gpu.Broken, advice{gpu.RepairReset, "Stop all runs on GPUs connected to GPU INDEX over NVLink, then reset it: " + repairCommand}},
	5: {gpu.Broken, advice{"", "Recover the GPU's IMEX domain"}},
	6: {gpu.Broken, advice{gpu.RepairReboot, "Reset the GPU's PCIe bus, or reboot the node: " + rebootCommand}},
	7: {gpu.Broken, advice{gpu.RepairReboot, "Do a full system reset, or reboot the node: " + rebootCommand}},
}
