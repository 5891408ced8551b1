package faults

import (
	"fmt"
	"slices"

	"berth/gpu"
	"berth/model/message"
)

// xidFault is the fault of a GPU after an Xid error.
// An Xid is the driver's number for a kind of error. In all texts of this file, INDEX stands for the index of the GPU.
type xidFault struct {
	severity gpu.Severity
	what     string
	do       advice
}

// xidFaults has the Xid errors of hardware and driver after which a GPU needs an operator. The immediate action in
// NVIDIA's catalogue (docs.nvidia.com/deploy/xid-errors) is a reset, a reboot or a check of the hardware. The catalogue
// has no action for 167 and higher numbers. Drivers that report these numbers recommend an action themselves (the
// recovery action), and berth follows it.
var xidFaults = map[uint64]xidFault{
	46:  {gpu.Broken, "GPU INDEX has stopped processing", adviceReset},
	48:  {gpu.Broken, "a double-bit memory error", adviceReset},
	54:  {gpu.Broken, "the auxiliary power of GPU INDEX isn't connected", adviceCheckPower},
	62:  {gpu.Broken, "the micro-controller of GPU INDEX has halted", adviceReset},
	64:  {gpu.Broken, "a row of memory can't be remapped", adviceReplace},
	74:  {gpu.Worn, "an NVLink error", adviceCheckLinks},
	79:  {gpu.Broken, "GPU INDEX has fallen off the bus", adviceReboot},
	95:  {gpu.Broken, "an uncontained memory error", adviceReset},
	109: {gpu.Broken, "a context switch on GPU INDEX has timed out", adviceReset},
	110: {gpu.Broken, "a security fault", adviceResetOrReboot},
	119: {gpu.Broken, "the system processor (GSP) of GPU INDEX doesn't answer", adviceReset},
	120: {gpu.Broken, "the system processor (GSP) of GPU INDEX reported an error", adviceReset},
	136: {gpu.Broken, "the training of a link failed", adviceReset},
	140: {gpu.Broken, "an unrecovered memory error", adviceReplace},
	142: {gpu.Broken, "a video encoder (NVENC) of GPU INDEX has failed", adviceReplace},
	143: {gpu.Broken, "GPU INDEX couldn't be initialised", adviceReset},
	151: {gpu.HostDown, "the rotation of an encryption key has failed", adviceRebootHost},
	155: {gpu.Broken, "an NVLink error that the driver has defined", adviceCheckLinks},
	156: {gpu.Broken, "a part of GPU INDEX was retired", adviceReset},
	158: {gpu.Broken, "a fatal timeout", adviceReset},
	159: {gpu.Broken, "an error between GPU INDEX and the processor (CHI)", adviceReset},
	167: {gpu.Broken, "a fatal timeout on the PCIe link of GPU INDEX", adviceReset},
	169: {gpu.Broken, "the security processor (SEC2) of GPU INDEX has halted", adviceReset},
	171: {gpu.Broken, "an uncorrectable error in the DRAM", adviceReset},
	172: {gpu.Broken, "an uncorrectable error in the SRAM", adviceReplace},
	173: {gpu.Broken, "the link between GPU INDEX and the processor (C2C) has failed", adviceReboot},
	182: {gpu.Broken, "a reset of GPU INDEX has failed", adviceReboot},
}

// xidNotice is the notice after an Xid error that doesn't prevent runs on the GPU.
type xidNotice struct{ what, do string }

const (
	doDiagnostics = "run NVIDIA's diagnostics while GPU INDEX is free (dcgmi diag -r 3 -i INDEX)"
	doFieldTest   = "ask the vendor of the hardware for the field diagnostics of GPU INDEX"
	doIfItReturns = "if the error returns, contact the vendor of the hardware"
)

// xidNotices has the Xid errors of the hardware that need no immediate action. 171 and 172 follow Xid 48, whose fault
// is stored first, so their notices tell which memory has failed.
var xidNotices = map[uint64]xidNotice{
	63:  {"a part of the memory was marked for replacement", "the next reset or reboot replaces the part"},
	92:  {"many memory errors were corrected", doFieldTest},
	93:  {"the InfoROM has reached its limit of writes", doIfItReturns},
	94:  {"a contained memory error has ended a program", doIfItReturns},
	121: {"errors on the link to the processor (C2C) were corrected", doIfItReturns},
	157: {"a faulty part of GPU INDEX can't be retired", doFieldTest},
	160: {"a memory channel was marked for replacement", "the next reset or reboot replaces the channel"},
	161: {"a faulty memory channel can't be replaced", doFieldTest},
	168: {"GPU INDEX has less memory because of errors", doFieldTest},
	171: {"the uncorrectable error was in the DRAM", "a reset replaces the row of memory"},
	172: {"the uncorrectable error was in the SRAM, which has no spare rows", doIfItReturns},
	176: {"many errors on the PCIe link were corrected", "check the seat of GPU INDEX and its riser"},
}

// harmlessXids has the Xid errors that NVIDIA's catalogue recommends to ignore, or whose number alone doesn't show a
// fault. 16 and 56 concern only the output to a screen.
var harmlessXids = []uint64{14, 16, 37, 38, 44, 56, 66, 67, 106, 107, 108, 137, 141, 144, 145, 146, 147, 148, 149, 150, 152, 153,
	newActionXid, 162, 163, 164, 165}

// programErrors has the Xid errors that end a program on the GPU. The GPU stays healthy.
var programErrors = map[uint64]string{
	13:         "your program caused an exception on the GPU, for example by an address beyond the end of an array",
	31:         "your program read a bad address on the GPU",
	43:         "your program was stopped by the GPU after an error",
	CleanupXid: "your program was killed while it used the GPU, or the node's fabric manager has stopped",
	68:         "your program sent bad data to the video decoder of the GPU",
	69:         "your program sent a bad command to the GPU",
	94:         "your program was ended by a memory error of the GPU, and can be started again",
}

// rareProgramErrors has further Xid errors after which NVIDIA's catalogue recommends to restart the program.
var rareProgramErrors = []uint64{8, 11, 25, 32, 39, 40, 41, 60, 70, 71, 72, 75, 76, 77, 80, 82, 83, 84, 85, 86, 88, 89,
	96, 97, 98, 99, 100, 101, 102, 103, 104, 105, 126, 127, 128, 129, 130, 131, 132, 133, 134, 135, 139}

const (
	// CleanupXid reports that the driver has ended the work of a program. Beside another Xid of the GPU, CleanupXid is
	// only a consequence.
	CleanupXid = 45
	// nvlinkXid is an error of an NVLink before Blackwell.
	nvlinkXid = 74
	// contextSwitchXid is a timeout that games and browsers cause too.
	contextSwitchXid = 109
	// newActionXid reports that the recommended recovery action of a GPU has changed.
	newActionXid = 154
)

// JudgeEvent sets the meaning of an event, based on its kind and Xid. index is the GPU's index in nvidia-smi.
func JudgeEvent(e *gpu.Event, index int) {
	if e.Kind == gpu.EventDoubleBitECC {
		e.Fault = newFault(gpu.ReasonDoubleBitECC, gpu.Broken, index, "a double-bit memory error", adviceReset)
	}
	if e.Kind != gpu.EventError {
		return
	}
	e.HasNewAction, e.IfRepeated = e.Code == newActionXid, repetitionNotice(e.Code, index)
	program := programErrors[e.Code]
	if slices.Contains(rareProgramErrors, e.Code) {
		program = "your program caused an error on the GPU"
	}
	if program != "" {
		e.ProgramError = gpu.Fault{Reason: xidReason(e.Code), Text: message.Plain(withXid(program, e.Code))}
	}
	fault, isFault := xidFaults[e.Code]
	if isFault {
		e.Fault, e.MayBeOfGraphics = fault.of(e.Code, index), e.Code == contextSwitchXid
	}
	if notice, ok := xidNotices[e.Code]; ok {
		e.Notice = notice.of(e.Code, index)
	} else if program == "" && !isFault && !slices.Contains(harmlessXids, e.Code) {
		e.Notice = xidNotice{"an error that berth doesn't know", "look up the number at docs.nvidia.com/deploy/xid-errors"}.of(e.Code, index)
	}
}

// repetitionNotice returns the notice that a GPU gets if programs of several people in a row have this Xid.
func repetitionNotice(code uint64, index int) gpu.Notice {
	switch code {
	case 13, 31:
		return gpu.Notice{Reason: "xid_13_31_repeated", Text: newText(
			"programs of several people in a row had errors that faulty hardware can cause too (Xid 13 or 31)", doDiagnostics, index)}
	case CleanupXid:
		return gpu.Notice{Reason: "xid_45_repeated",
			Text: message.New("the driver has ended programs of several people in a row without another error (Xid 45)").
				Advise("on a node with NVSwitches, check the fabric manager (journalctl -u nvidia-fabricmanager)")}
	}
	return gpu.Notice{}
}

func (x xidFault) of(code uint64, index int) gpu.Fault {
	return newFault(xidReason(code), x.severity, index, withXid(x.what, code), x.do)
}

func (x xidNotice) of(code uint64, index int) gpu.Notice {
	return gpu.Notice{Reason: xidReason(code), Text: newText(withXid(x.what, code), x.do, index)}
}

func xidReason(code uint64) string { return gpu.ReasonPrefixGPUError + fmt.Sprint(code) }

func withXid(text string, code uint64) string { return fmt.Sprintf("%s (Xid %d)", text, code) }
