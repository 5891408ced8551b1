package agent

import (
	"cmp"
	"fmt"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"berth/agent/shortage"
	"berth/internal/words"
	"berth/model"
	"berth/runtime"
)

const sigkillExitCode = 128 + int(syscall.SIGKILL)

// endReport returns how the run ended. endReport returns nil when the cluster has
// already recorded an end, or when the container never ran and is created again.
func endReport(in input) *model.RunReport {
	decided := decideEnd(in)
	if decided == nil {
		return nil
	}
	end := *decided
	if end.LivedMS == 0 {
		end.LivedMS, end.Unused = in.livedMS(), in.progress.lifecycle.Unused
	}
	if c := in.container; end.ExitCode == nil && c != nil && c.State == runtime.StateExited && c.Exit.Known {
		end.ExitCode, end.OOM = &c.Exit.Code, c.Exit.OOM
	}
	return &end
}

// decideEnd returns the phase, the reason and the message for endReport.
func decideEnd(in input) *model.RunReport {
	a := in.assignment
	switch {
	case in.progress.end != nil:
		return in.progress.end
	case a == nil || a.Phase.IsTerminal() || in.wasEndedBeforeStart():
		return nil
	case in.container != nil && in.container.State == runtime.StateExited:
		return exitReport(&in, in.container.Exit)
	case a.Desired == model.RunDesiredStopped:
		return newEndReport(a, model.PhaseStopped, stopReason(a), cmp.Or(a.StopMessage, "stopped"))
	// The guard is the process on each node that ends runs at their deadlines.
	case in.getsNoNewContainer() && in.wasEndedByGuard():
		return in.expiryReport()
	case in.getsNoNewContainer():
		return newEndReport(a, model.PhaseFailed, model.ReasonExitUnknown,
			"its container is gone, and its exit status is unknown")
	}
	return nil
}

// exitReport derives the end of a run from the exit status of its process.
func exitReport(in *input, exit runtime.Exit) *model.RunReport {
	a, lifetime := in.assignment, milliseconds(in.livedMS())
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
			"it exceeded its memory limit of %s: one of its processes was killed, and its main process ended "+
				"with exit code %d after %s; give it more memory", words.Size(a.Resources.MemoryMiB), exit.Code, words.Duration(lifetime)))
	case exit.OOM && (exit.Code != 0 || !exit.Known):
		end = newEndReport(a, model.PhaseFailed, model.ReasonOOM, fmt.Sprintf(
			"it exceeded its memory limit of %s after %s; give it more memory", words.Size(a.Resources.MemoryMiB), words.Duration(lifetime)))
	case !exit.Known:
		end = newEndReport(a, model.PhaseFailed, model.ReasonExitUnknown,
			"its process has ended with an unknown exit status; the node or the container runtime may have been restarted")
	case exit.PidsExceeded && exit.Code != 0:
		end = newEndReport(a, model.PhaseFailed, model.ReasonPidsLimit, fmt.Sprintf(
			"it reached its limit of %d processes and threads, and ended with exit code %d after %s; allow more with --pids-limit, or start fewer",
			a.Spec.MaxPids(a.Resources.CPUMilli), exit.Code, words.Duration(lifetime)))
	case exit.Disk != runtime.DiskHasSpace && exit.Code != 0:
		end = newEndReport(a, model.PhaseFailed, model.ReasonStorageFull, fmt.Sprintf(
			"exit code %d after %s: %s", exit.Code, words.Duration(lifetime), shortage.DescribeDisk(a, exit.Disk)))
	case exit.Code == 0:
		end = newEndReport(a, model.PhaseSucceeded, model.ReasonExited, fmt.Sprintf("exit code 0 after %s", words.Duration(lifetime)))
		if exit.PidsExceeded {
			end.Message += fmt.Sprintf("; it reached its limit of %d processes and threads", a.Spec.MaxPids(a.Resources.CPUMilli))
		}
		if exit.OOM {
			end.Message += fmt.Sprintf("; one of its processes was killed because the run exceeded its memory limit of %s", words.Size(a.Resources.MemoryMiB))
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

// endReportWithContainer returns the final report of a run whose container can't be deleted.
func endReportWithContainer(p *progress) *model.RunReport {
	end := *p.end
	end.Message = fmt.Sprintf("%s; its container can't be deleted, which is tried again, and its devices stay held until then: %s",
		end.Message, p.stop.deleteError)
	return &end
}

func stopReason(a *model.Assignment) string { return cmp.Or(a.StopReason, reasonStopped) }

// exitMeanings explains the exit codes that have the same meaning for nearly all programs: the codes of
// shells, and 128 plus the number of the signal that ended the process.
var exitMeanings = map[int]string{
	1:   "the program reported an error",
	126: "the command can't be executed",
	127: "the command wasn't found in the image",
	134: "the program aborted (SIGABRT)",
	135: "bus error (SIGBUS), which is usual when /dev/shm is full",
	137: "killed (SIGKILL), but not because of the memory limit",
	139: "segmentation fault (SIGSEGV)",
	143: "ended by SIGTERM, which berth hasn't sent",
}

// exitMessage explains the exit code of a process that failed and that berth hadn't stopped.
func exitMessage(a *model.Assignment, code int, lifetime time.Duration) string {
	meaning := exitMeanings[code]
	if signal := unix.SignalName(unix.Signal(code - 128)); meaning == "" && signal != "" {
		meaning = "ended by " + signal
	}
	text := fmt.Sprintf("exit code %d after %s", code, words.Duration(lifetime))
	if meaning != "" {
		text += ": " + meaning
	}
	if code == 128+int(unix.SIGBUS) {
		text += fmt.Sprintf("; /dev/shm had %s: set a larger size with --shm-size", words.Size(a.Spec.ShmSize(a.Resources.MemoryMiB)))
	}
	return text
}
