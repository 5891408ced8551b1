package pid1

import (
	"slices"

	"golang.org/x/sys/unix"
)

// torchrun is PyTorch's launcher, which `accelerate launch` also runs. Its children are called ranks. When torchrun
// gets SIGTERM, or when one rank exits with an error, it ruins the other ranks' checkpoints in two ways:
//
//   - It sends SIGTERM to each rank's whole process group. That kills the data loader's workers, and PyTorch then
//     raises an exception in the middle of the save.
//   - It sends SIGKILL 30 seconds later, however long the container's grace period is.
//
// So init signals the ranks itself, and pauses torchrun until they have exited. This was seen with PyTorch 2.13.

// isTorchrun reports whether p has started ranks. It goes by their environment, because many programs embed torchrun.
func (r *stopRound) isTorchrun(p *process) bool {
	isRank := func(child *process) bool { return child.underTorchrun }
	return !p.underTorchrun && slices.ContainsFunc(r.children[p.pid], isRank)
}

// signalRanks signals the ranks of torchrun that have a handler, and reports whether any of them is still running.
func (r *stopRound) signalRanks(torchrun *process) (running bool) {
	for _, rank := range r.children[torchrun.pid] {
		running = r.signalRank(rank) || running
	}
	if running {
		r.paused.add(torchrun)
	}
	return running
}

// signalRank signals the rank p or, if p is a shell script, the program that the script runs. It reports whether a
// signaled process is still running.
func (r *stopRound) signalRank(p *process) (running bool) {
	hasHandler := p.handled != 0
	if r.isSignaled(p) || hasHandler {
		return r.signalTree(p)
	}

	// A rank without a handler must keep training, because the others can't finish their step without it. So don't
	// send SIGTERM to its children either. Its data loader's workers do have handlers, but those just make them exit.
	if !p.isShell {
		return r.signalPastLauncher(p)
	}

	// p is a shell script. Suspend it while its program saves, so that it doesn't go on to its next command.
	for _, child := range r.children[p.pid] {
		running = r.signalRank(child) || running
	}
	switch {
	case running:
		r.suspend(p)
	case r.suspended.has(p) && !r.terminated.has(p):
		// The script's program has exited. torchrun's own SIGTERM would have no effect on a suspended shell.
		r.terminated.add(p)
		r.send(p, unix.SIGTERM, unix.SIGCONT)
	}
	return running
}

// resumeTorchrun removes each torchrun process from r.paused once its signaled ranks have all exited.
func (r *stopRound) resumeTorchrun(live []process) {
	stillPaused := startTimes{}
	for i := range live {
		p := &live[i]
		if r.paused.has(p) && r.hasSignaledDescendant(p) {
			stillPaused.add(p)
		}
	}
	r.paused = stillPaused
}

func (r *stopRound) hasSignaledDescendant(p *process) bool {
	return slices.ContainsFunc(r.children[p.pid], func(child *process) bool {
		return r.isSignaled(child) || r.hasSignaledDescendant(child)
	})
}
