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

const sigkillExitCode = 128 + int(syscall.SIGKILL)

// endReport returns the run's final report. It returns nil if the cluster has already recorded the run as finished, or
// if the container will be created again.
func endReport(in input) *model.RunReport {
	decided := decideEnd(in)
	if decided == nil {
		return nil
	}

	end := *decided
	end.LocalRestarts = in.progress.lifecycle.Restarts
	if in.isRestarting() && (end.Reason == model.ReasonGPUNotReady || end.Reason == model.ReasonHostNotReady) {
		// the cluster requeues a refused start only if no process ever ran
		end.Phase = model.PhaseFailed
	}

	if end.LivedMS == 0 {
		end.LivedMS = in.livedMS()
		end.Unused = in.progress.lifecycle.Unused
	}

	if c := in.container; end.ExitCode == nil && c != nil && c.State == runtime.StateExited && c.Exit.Known {
		end.ExitCode = &c.Exit.Code
		end.OOM = c.Exit.OOM
	}
	return &end
}

// decideEnd returns the phase, the reason and the message for endReport.
func decideEnd(in input) *model.RunReport {
	a := in.assignment
	switch {
	case in.progress.end != nil:
		return in.progress.end
	case a == nil || a.Phase.IsTerminal() || in.wasEndedBeforeStart(), in.isRestarting() && !in.getsNoNewContainer():
		return nil
	case in.container != nil && in.container.State == runtime.StateExited:
		return exitReport(&in, in.container.Exit)
	case a.Desired == model.RunDesiredStopped:
		return newEndReport(a, model.PhaseStopped, stopReason(a), cmp.Or(a.StopMessage, "stopped"))
	case in.getsNoNewContainer() && in.wasEndedByGuard():
		return in.expiryReport()
	case in.getsNoNewContainer():
		return newEndReport(a, model.PhaseFailed, model.ReasonExitUnknown,
			"container disappeared; exit status unknown")
	}
	return nil
}

// exitReport derives a run's final report from the exit status of its process.
func exitReport(in *input, exit runtime.Exit) *model.RunReport {
	a, lifetime := in.assignment, milliseconds(in.processAgeMS())
	var end *model.RunReport
	switch {
	case a.Desired == model.RunDesiredStopped:
		end = newEndReport(a, model.PhaseStopped, stopReason(a), cmp.Or(a.StopMessage, "stopped"))
		if exit.Known {
			end.Message += fmt.Sprintf("; exit code %d", exit.Code)
		}
	case in.wasEndedByGuard():
		end = in.expiryReport()
	case exit.OOM && exit.Known && exit.Code != sigkillExitCode && exit.Code != 0:
		end = newEndReport(a, model.PhaseFailed, model.ReasonChildOOM, fmt.Sprintf(
			"out of memory (limit %s): a child process was killed, "+
				"then the run exited with code %d after %s. Request more with --memory",
			words.Size(a.Resources.MemoryMiB), exit.Code, words.Duration(lifetime)))
	case exit.OOM && (exit.Code != 0 || !exit.Known):
		end = newEndReport(a, model.PhaseFailed, model.ReasonOOM, fmt.Sprintf(
			"out of memory (limit %s) after %s. Request more with --memory", words.Size(a.Resources.MemoryMiB), words.Duration(lifetime)))
	case !exit.Known:
		end = newEndReport(a, model.PhaseFailed, model.ReasonExitUnknown,
			"exit status unknown; the node or container runtime may have restarted")
	case exit.PidsExceeded && exit.Code != 0:
		end = newEndReport(a, model.PhaseFailed, model.ReasonPidsLimit, fmt.Sprintf(
			"hit the process and thread limit (%d) and exited with code %d after %s. Raise it with --pids-limit",
			a.Spec.MaxPids(a.Resources.CPUMilli), exit.Code, words.Duration(lifetime)))
	case exit.Disk != runtime.DiskHasSpace && exit.Code != 0:
		end = newEndReport(a, model.PhaseFailed, model.ReasonStorageFull, fmt.Sprintf(
			"exit code %d after %s: %s", exit.Code, words.Duration(lifetime), pressure.DescribeDisk(a, exit.Disk)))
	case exit.Code == 0:
		end = newEndReport(a, model.PhaseSucceeded, model.ReasonExited, fmt.Sprintf("exit code 0 after %s", words.Duration(lifetime)))
		if exit.PidsExceeded {
			end.Message += fmt.Sprintf("; hit the process and thread limit (%d)", a.Spec.MaxPids(a.Resources.CPUMilli))
		}
		if exit.OOM {
			end.Message += fmt.Sprintf("; a child process ran out of memory (limit %s)", words.Size(a.Resources.MemoryMiB))
		}
	default:
		end = newEndReport(a, model.PhaseFailed, model.ReasonExited, exitMessage(a, exit.Code, lifetime))
	}

	end.OOM = exit.OOM
	return end
}

func newEndReport(a *model.Assignment, phase model.Phase, reason, message string) *model.RunReport {
	return &model.RunReport{Run: a.Run, Epoch: a.Epoch, Phase: phase, Reason: reason, Message: message}
}

func stopReason(a *model.Assignment) string { return cmp.Or(a.StopReason, reasonStopped) }

// exitMeanings explains the exit codes that mean the same thing for nearly all programs: those that shells use, and
// those that stand for a signal.
var exitMeanings = map[int]string{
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
	if signal := unix.SignalName(unix.Signal(code - 128)); meaning == "" && signal != "" {
		meaning = "killed by " + signal
	}

	text := fmt.Sprintf("exit code %d after %s", code, words.Duration(lifetime))
	if meaning != "" {
		text += ": " + meaning
	}
	if code == 128+int(unix.SIGBUS) {
		text += fmt.Sprintf(". Try a larger --shm-size (currently %s)", words.Size(a.Spec.ShmSize(a.Resources.MemoryMiB)))
	}
	return text
}
