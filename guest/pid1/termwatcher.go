package pid1

import "golang.org/x/sys/unix"

// termWatcher finds out when processes receive SIGTERM, without changing what they receive. lightning.go explains why.
// It traces only their main threads, which is where the kernel prefers to deliver a signal for the whole process.
//
// As with pauser, all calls must come from the same thread of init. The zero value is ready to use.
type termWatcher struct {
	// tried holds the PIDs that watch has been given.
	tried map[int]bool
}

// watch starts watching the processes that are new to it. One that can't be traced, for example because a debugger is
// attached to it, never seems to receive SIGTERM.
func (w *termWatcher) watch(processes startTimes) {
	if w.tried == nil {
		w.tried = map[int]bool{}
	}

	for pid := range processes {
		if !w.tried[pid] {
			w.tried[pid] = true
			_ = unix.PtraceSeize(pid)
		}
	}
}

// resume must be called for every stop that wait4 reports, because a watched process stops at each signal. It lets the
// process go on, and reports whether the signal was SIGTERM, which ends the watch. It ignores other processes.
func (w *termWatcher) resume(pid int, status unix.WaitStatus) (gotTerm bool) {
	if !w.tried[pid] {
		return false
	}

	signal := status.StopSignal()
	event := status >> 16 // see "Group-stop" in ptrace(2)
	isJobControl := event == unix.PTRACE_EVENT_STOP
	switch {
	case isJobControl && signal == unix.SIGTRAP: // SIGCONT has arrived
		restartTracee(unix.PTRACE_CONT, pid, 0)
	case isJobControl: // the process must stay stopped until SIGCONT arrives
		restartTracee(unix.PTRACE_LISTEN, pid, 0)
	case signal == unix.SIGTERM:
		restartTracee(unix.PTRACE_DETACH, pid, signal)
		return true
	default:
		restartTracee(unix.PTRACE_CONT, pid, signal)
	}
	return false
}

// restartTracee ends a traced thread's stop with the given ptrace request, and delivers signal unless it's 0.
func restartTracee(request uintptr, pid int, signal unix.Signal) {
	_, _, _ = unix.Syscall6(unix.SYS_PTRACE, request, uintptr(pid), 0, uintptr(signal), 0, 0) // fails if it was killed
}
