package agent

import (
	"cmp"
	"fmt"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"berth/agent/pressure"
	"berth/internal/words"
	"berth/model"
	"berth/runtime"
)

// This file builds a run's final report, which tells the cluster how the run ended, why, and how long it ran. The
// report is derived from an input, a snapshot of the run's assignment, its container and the agent's progress.
//
// The guard is a separate process that stops runs at their deadlines. A local restart is when an offline node replaces
// a run's exited container by itself.

// A process that's killed by a signal exits with the code signalExitBase plus the signal's number.
const (
	signalExitBase  = 128
	sigkillExitCode = signalExitBase + int(syscall.SIGKILL)
	sigbusExitCode  = signalExitBase + int(unix.SIGBUS)
)

// endReport returns the run's final report. It returns nil if the cluster has already recorded the run as finished, or
// if the container will be created again.
func endReport(in input) *model.RunReport {
	decided := decideEnd(in)
	if decided == nil {
		return nil
	}

	end := *decided
	end.LocalRestarts = in.progress.lifecycle.Restarts

	// These reasons mean that the node refused to start the run, and normally make the cluster requeue it. But the
	// cluster only does that if no process ever ran, so a refused local restart is a failure.
	refused := end.Reason == model.ReasonGPUNotReady || end.Reason == model.ReasonNodeNotReady ||
		end.Reason == model.ReasonImageIncompatible
	if refused && in.isRestarting() {
		end.Phase = model.PhaseFailed
	}

	// Fill in what decideEnd left out. A report that was saved earlier already has these values.
	if end.LivedMS == 0 {
		end.LivedMS = in.livedMS()
		end.Unused = in.progress.lifecycle.Unused
	}

	if end.At.BootID == "" && in.progress.exitedMS > 0 {
		end.At = model.BootTimestamp{BootID: in.bootID, BoottimeMS: in.progress.exitedMS}
	}

	if end.ExitCode == nil && in.hasExitStatus() {
		end.ExitCode = &in.container.Exit.Code
		end.OOM = in.container.Exit.OOM
	}
	return &end
}

// hasExitStatus reports whether the container has exited and the runtime knows its exit status.
func (in *input) hasExitStatus() bool {
	c := in.container
	return c != nil && c.State == runtime.StateExited && c.Exit.Known
}

// decideEnd chooses the phase, reason and message of the final report. It returns nil if there's nothing to report.
func decideEnd(in input) *model.RunReport {
	if in.progress.end != nil {
		return in.progress.end // the agent has already decided
	}

	a := in.assignment
	if a == nil || a.Phase.IsTerminal() {
		return nil // the cluster already considers the run finished
	}

	// The run goes on in a new container if the guard killed the old one before its process started, or if a local
	// restart is under way and can still complete.
	if in.wasEndedBeforeStart() || (in.isRestarting() && !in.isTooLateToCreate()) {
		return nil
	}

	if in.container != nil && in.container.State == runtime.StateExited {
		return exitReport(&in, in.container.Exit)
	}

	// From here on, there's no exit status to go by.
	if a.Desired == model.RunDesiredStopped {
		return newEndReport(a, model.PhaseStopped, stopReason(a), cmp.Or(a.StopMessage, "stopped"))
	}
	if in.isTooLateToCreate() {
		// The run had already started, but its container is missing.
		if in.wasEndedByGuard() {
			return in.expiryReport()
		}
		return newEndReport(a, model.PhaseFailed, model.ReasonExitUnknown,
			"container disappeared; exit status unknown")
	}
	return nil // the container can still be created
}

// exitReport derives a run's final report from the exit status of its process.
func exitReport(in *input, exit runtime.Exit) *model.RunReport {
	a := in.assignment
	lifetime := milliseconds(in.processAgeMS())

	// If berth ended the run, that's the reason to report, whatever the exit status.
	var end *model.RunReport
	switch {
	case a.Desired == model.RunDesiredStopped:
		end = newEndReport(a, model.PhaseStopped, stopReason(a), cmp.Or(a.StopMessage, "stopped"))
		if exit.Known {
			end.Message += fmt.Sprintf("; exit code %d", exit.Code)
		}
	case in.wasEndedByGuard():
		end = in.expiryReport()
	case exit.Known && exit.Code == 0 && !a.Spec.IsService():
		// A service's work is never done, so its exit is always a failure. vLLM exits with 0 when its engine dies.
		end = successfulExitReport(a, exit, lifetime)
	default:
		end = failedExitReport(a, exit, lifetime)
	}

	end.OOM = exit.OOM
	return end
}

// successfulExitReport returns the report for a process that exited with code 0. It mentions any limits that the run
// hit along the way.
func successfulExitReport(a *model.Assignment, exit runtime.Exit, lifetime time.Duration) *model.RunReport {
	message := fmt.Sprintf("exit code 0 after %s", words.Duration(lifetime))
	if exit.PidsExceeded {
		message += fmt.Sprintf("; hit the process and thread limit (%d)", a.Spec.MaxPids(a.Resources.CPUMilli))
	}
	if exit.OOM {
		message += fmt.Sprintf("; a child process ran out of memory (limit %s)", words.Size(a.Resources.MemoryMiB))
	}
	return newEndReport(a, model.PhaseSucceeded, model.ReasonExited, message)
}

// failedExitReport returns the report for a process whose exit is a failure. If there are several possible causes, it
// blames the first one below.
func failedExitReport(a *model.Assignment, exit runtime.Exit, lifetime time.Duration) *model.RunReport {
	if exit.OOM {
		// The kernel killed some process for lack of memory. If the main process exited with a code of its own, the
		// victim was one of its children.
		mainSurvived := exit.Known && exit.Code != sigkillExitCode
		if mainSurvived {
			return newEndReport(a, model.PhaseFailed, model.ReasonChildOOM, fmt.Sprintf(
				"out of memory (limit %s): a child process was killed, "+
					"then the run exited with code %d after %s. Request more with --memory",
				words.Size(a.Resources.MemoryMiB), exit.Code, words.Duration(lifetime)))
		}
		return newEndReport(a, model.PhaseFailed, model.ReasonOOM, fmt.Sprintf(
			"out of memory (limit %s) after %s. Request more with --memory",
			words.Size(a.Resources.MemoryMiB), words.Duration(lifetime)))
	}
	if !exit.Known {
		return newEndReport(a, model.PhaseFailed, model.ReasonExitUnknown,
			"exit status unknown; the node or container runtime may have restarted")
	}
	if exit.PidsExceeded {
		return newEndReport(a, model.PhaseFailed, model.ReasonPidsLimit, fmt.Sprintf(
			"hit the process and thread limit (%d) and exited with code %d after %s. Raise it with --pids-limit",
			a.Spec.MaxPids(a.Resources.CPUMilli), exit.Code, words.Duration(lifetime)))
	}
	if exit.Disk != runtime.DiskHasSpace {
		return newEndReport(a, model.PhaseFailed, model.ReasonStorageFull, fmt.Sprintf(
			"exit code %d after %s: %s", exit.Code, words.Duration(lifetime), pressure.DescribeDisk(a, exit.Disk)))
	}
	return newEndReport(a, model.PhaseFailed, model.ReasonExited, exitMessage(a, exit.Code, lifetime))
}

func newEndReport(a *model.Assignment, phase model.Phase, reason, message string) *model.RunReport {
	return &model.RunReport{Run: a.Run, Epoch: a.Epoch, Phase: phase, Reason: reason, Message: message}
}

func stopReason(a *model.Assignment) string { return cmp.Or(a.StopReason, reasonStopped) }

// exitMeanings explains the exit codes that mean the same thing for nearly all programs: those that shells use, and
// those that stand for a signal.
var exitMeanings = map[int]string{
	0:   "a service must keep running", // for any other run, this is a success
	1:   "application error",
	126: "command isn't executable",
	127: "command not found in the image",
	134: "aborted (SIGABRT)",
	135: "bus error (SIGBUS), often caused by a full /dev/shm",
	137: "killed (SIGKILL), but not for exceeding the memory limit",
	139: "segmentation fault (SIGSEGV)",
	143: "terminated (SIGTERM), but not by berth",
}

// exitMessage explains the exit code of a process that failed on its own, without being stopped by berth.
func exitMessage(a *model.Assignment, code int, lifetime time.Duration) string {
	meaning := exitMeanings[code]
	signal := unix.SignalName(unix.Signal(code - signalExitBase))
	if meaning == "" && signal != "" {
		meaning = "killed by " + signal
	}

	text := fmt.Sprintf("exit code %d after %s", code, words.Duration(lifetime))
	if meaning != "" {
		text += ": " + meaning
	}
	if code == sigbusExitCode {
		shmMiB := a.Spec.ShmSize(a.Resources.MemoryMiB)
		text += fmt.Sprintf(". Try a larger --shm-size (currently %s)", words.Size(shmMiB))
	}
	return text
}
