package pid1

import "golang.org/x/sys/unix"

// pauser stops the main thread of a process, and leaves its other threads running. SIGSTOP would stop them all, but
// one of torchrun's threads serves the key-value store that ranks use to set up connections, even while they save.
//
// Only ptrace can stop a single thread, and it requires that all calls come from the same thread of init. The zero
// value is ready to use.
type pauser struct {
	// attached says for each process that should be paused whether that worked. It's keyed by PID.
	attached map[int]bool
}

// pause pauses the processes that aren't paused yet. One that can't be traced, for example because a debugger is
// attached to it, keeps running.
func (p *pauser) pause(processes startTimes) {
	if p.attached == nil {
		p.attached = map[int]bool{}
	}

	for pid := range processes {
		if _, tried := p.attached[pid]; tried {
			continue
		}

		err := unix.PtraceSeize(pid)
		p.attached[pid] = err == nil
		if err == nil {
			_ = unix.PtraceInterrupt(pid) // fails if the process just exited
		}
	}
}

// resumeAllBut resumes the paused processes that aren't in keep. A thread can't be resumed until it has come to a stop,
// in which case a later call tries again.
func (p *pauser) resumeAllBut(keep startTimes) {
	for pid, attached := range p.attached {
		if _, kept := keep[pid]; kept {
			continue
		}
		if !attached || unix.PtraceDetach(pid) == nil {
			delete(p.attached, pid)
		}
	}
}
