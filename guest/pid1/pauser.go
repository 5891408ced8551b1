package pid1

import "golang.org/x/sys/unix"

// pauser stops the main thread of a process, and leaves its other threads running. Init uses it to pause torchrun
// while the training processes save their work (see torchrun.go). SIGSTOP won't do, because it stops all threads, and
// one of torchrun's threads serves a key-value store that those processes still need.
//
// Only ptrace can stop a single thread, and it requires that all calls come from the same thread of init. The zero
// value is ready to use.
type pauser struct {
	// attached has an entry for each PID that pause has tried. The value is true if ptrace could attach to it.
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

// resumeAllBut resumes the paused processes that aren't in keep. That fails for a thread that hasn't come to a stop
// yet, in which case a later call tries again.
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
