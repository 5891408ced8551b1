package pid1

import (
	"time"

	"golang.org/x/sys/unix"
)

// stopPlan decides which processes of a stopping container are sent which signal, and when. The goal is to let programs
// save their work. Init calls next repeatedly, until all processes have exited.
//
// The stop signal is SIGTERM, unless the container has a custom one. In this file, a "program" is a process with a
// handler for the stop signal or, failing that, for SIGTERM. process.handled says which, and is 0 for other processes.
// There are three steps:
//
//  1. The topmost programs are sent their signal, once. Their descendants normally aren't, because a launcher such as
//     mpirun forwards the signal, and a program that's saving its work still needs its children. Their ancestors are
//     suspended. All other processes keep running, since they may be the other end of a pipe. See signalTree, and
//     torchrun.go and lightning.go for the launchers that need special care.
//  2. Once only shells are left of those programs, the shells' foreground jobs are sent SIGTERM. That's because a
//     shell can only run its handler (a trap) after its foreground job has exited.
//  3. Once the shells have exited too, the remaining processes are sent SIGTERM.
//
// For example, in sh -c "train; next", only train has a handler. Step 1 signals train, and suspends sh so that it can't
// start next. Step 2 has nothing to do. When train has exited, step 3 terminates sh.
//
// In steps 2 and 3, SIGTERM is delayed by pipeGrace for a process that reads from a pipe. The pipe may still hold a
// program's last output, as in "train | tee log", and such a process usually exits by itself at EOF.
type stopPlan struct {
	signaled       map[int]process // programs that were sent the signal in step 1, keyed by PID
	suspended      startTimes      // processes that were sent SIGSTOP
	foregroundJobs startTimes      // foreground jobs of the shells in signaled
	terminated     startTimes      // processes that were sent SIGTERM in step 2 or 3
	paused         startTimes      // torchrun processes that init must keep paused, because their ranks are saving
	awaitingTerm   startTimes      // ranks in signaled that init must watch, because their SIGTERM has yet to arrive

	// programsEnded is when step 1 finished, or zero until then.
	programsEnded time.Time
}

// pipeGrace is how long processes get to drain their pipes.
const pipeGrace = 2 * time.Second

// rootParent is the key under which childrenByParent puts the roots of the process tree.
const rootParent = 0

// startTimes is a set of processes. It maps each PID to the process's start time, because PIDs can be reused.
type startTimes map[int]uint64

func (s startTimes) has(p *process) bool {
	start, ok := s[p.pid]
	return ok && start == p.Start
}

func (s startTimes) add(p *process) { s[p.pid] = p.Start }

// pendingSignal is a signal to send to a process.
type pendingSignal struct {
	pid    int
	signal unix.Signal
}

func newStopPlan() *stopPlan {
	return &stopPlan{
		signaled:       map[int]process{},
		suspended:      startTimes{},
		foregroundJobs: startTimes{},
		terminated:     startTimes{},
		paused:         startTimes{},
		awaitingTerm:   startTimes{},
	}
}

// isSignaled reports whether p was sent the signal in step 1. A child that a shell has just forked looks like the shell
// until it calls exec. After that, isShell changes, and the child counts as a new program that hasn't been signaled.
func (s *stopPlan) isSignaled(p *process) bool {
	signaled, ok := s.signaled[p.pid]
	return ok && signaled.Start == p.Start && signaled.isShell == p.isShell
}

// next returns the signals that are due. live is all of the container's processes except zombies.
func (s *stopPlan) next(live []process, now time.Time) []pendingSignal {
	r := &stopRound{stopPlan: s, now: now, children: childrenByParent(live)}
	roots := r.children[rootParent]

	// Step 1, which lasts while programs other than shells are still saving their work.
	r.signalTrees(roots)
	r.signalAbandonedRanks(live)
	r.resumeTorchrun(live)
	nonShellsRunning, shellsRunning := s.signaledRunning(live)
	if nonShellsRunning {
		s.programsEnded = time.Time{}
		return r.pending
	}
	if s.programsEnded.IsZero() {
		s.programsEnded = now
	}

	// Step 2.
	terminatedJobs := r.terminateJobs(live)
	if terminatedJobs || shellsRunning {
		return r.pending // give the shells time to run their traps
	}

	// Step 3.
	r.terminate(roots)
	return r.pending
}

// signaledRunning reports which kinds of the processes signaled in step 1 are still running: non-shells and shells.
func (s *stopPlan) signaledRunning(live []process) (nonShells, shells bool) {
	for i := range live {
		p := &live[i]
		if !s.isSignaled(p) {
			continue
		}
		if p.isShell {
			shells = true
		} else {
			nonShells = true
		}
	}
	return nonShells, shells
}

// childrenByParent groups processes by their parent's PID. Those whose parent isn't in live go under rootParent. Their
// real parent is PID 1 or, for `berth exec`, a process on the host.
func childrenByParent(live []process) map[int][]*process {
	pids := map[int]bool{}
	for i := range live {
		pids[live[i].pid] = true
	}

	children := map[int][]*process{}
	for i := range live {
		parent := live[i].Parent
		if !pids[parent] {
			parent = rootParent
		}
		children[parent] = append(children[parent], &live[i])
	}
	return children
}

// stopRound is the state of one call to stopPlan.next.
type stopRound struct {
	*stopPlan
	now      time.Time
	children map[int][]*process // the result of childrenByParent
	pending  []pendingSignal    // the signals for next to return
}

// send queues signals for p. The caller of next delivers them.
func (r *stopRound) send(p *process, signals ...unix.Signal) {
	for _, signal := range signals {
		r.pending = append(r.pending, pendingSignal{p.pid, signal})
	}
}

// signalTrees calls signalTree for each process, and reports whether any of the trees still has a running program.
func (r *stopRound) signalTrees(list []*process) (running bool) {
	for _, p := range list {
		running = r.signalTree(p) || running
	}
	return running
}

// signalTree carries out step 1 for the process tree at p. It signals p if p is a program, and otherwise the topmost
// programs below p. It reports whether any of them is still running.
func (r *stopRound) signalTree(p *process) (running bool) {
	if r.isSignaled(p) {
		return true
	}

	// Skip an SSH server or an interactive shell even if it has a handler. Its exit would kill the programs below it.
	isProgram := p.handled != 0
	if isProgram && !p.hostsSessions() {
		r.signalAfterDescendants(p)
		return true
	}

	running = r.signalTrees(r.children[p.pid])
	if running {
		r.suspend(p)
	}
	return running
}

// suspend keeps p from going on to its next command while its descendants save their work. That only applies to a
// process that SIGTERM would have killed.
func (r *stopRound) suspend(p *process) {
	killedBySIGTERM := p.handled == 0 && !p.ignoresTerm
	if killedBySIGTERM && !r.suspended.has(p) {
		r.suspended.add(p)
		r.send(p, unix.SIGSTOP)
	}
}

// signalAfterDescendants signals the program p, unless it has descendants that must exit first. In that case it signals
// those instead, and p gets its turn in a later round.
func (r *stopRound) signalAfterDescendants(p *process) {
	if running := r.signalPastLauncher(p); running {
		return
	}
	if running := r.signalTerminals(p); running {
		return
	}
	r.signal(p)
}

// signalPastLauncher signals those descendants of p directly that p can't be trusted to signal, and reports whether
// any of them is still running. There are two kinds:
//   - the training processes (ranks) that torchrun has started
//   - programs that handle a custom stop signal, if p has no handler for that signal and so can't forward it
func (r *stopRound) signalPastLauncher(p *process) (running bool) {
	if r.isTorchrun(p) {
		return r.signalRanks(p)
	}
	if p.handlesCustomSignal() {
		return false
	}

	for _, child := range r.children[p.pid] {
		// Python removes its handlers before it exits, so a signaled program may no longer have one.
		if r.isSignaled(child) || child.handlesCustomSignal() {
			running = r.signalTree(child) || running
		} else {
			running = r.signalPastLauncher(child) || running
		}
	}
	return running
}

// handlesCustomSignal reports whether the container's stop signal isn't SIGTERM, and p has a handler for it.
func (p *process) handlesCustomSignal() bool { return p.handled != 0 && p.handled != unix.SIGTERM }

// hostsSessions reports whether programs that users started would die with p. That's true of an interactive shell, an
// SSH server, and the processes behind a terminal that berth keeps open after its client disconnects.
func (p *process) hostsSessions() bool { return (p.isShell && p.HasTerminal) || p.isSessionServer }

// signalTerminals handles a process p that provides terminals, as tmux and Jupyter do. It signals the programs in those
// terminals, because they would die with p, and reports whether any of them is still running.
func (r *stopRound) signalTerminals(p *process) (running bool) {
	for _, child := range r.children[p.pid] {
		if child.leadsTerminal() {
			running = r.signalTree(child) || running
		} else {
			running = r.signalTerminals(child) || running
		}
	}
	return running
}

// signal sends p the signal that it has a handler for. If p is a shell, its foreground job is signaled too, as it would
// be by Ctrl-C.
func (r *stopRound) signal(p *process) {
	r.signaled[p.pid] = *p
	r.send(p, p.handled)
	if !p.isShell {
		r.expectForwarding(p)
		return
	}
	for _, child := range r.children[p.pid] {
		if !child.isBackground {
			r.foregroundJobs.add(child)
			r.signalTree(child)
		}
	}
}

// terminateJobs terminates the shells' foreground jobs that are still running, and reports whether it sent any signal.
func (r *stopRound) terminateJobs(live []process) bool {
	before := len(r.pending)
	for i := range live {
		p := &live[i]
		if r.foregroundJobs.has(p) {
			r.terminate([]*process{p})
		}
	}
	return len(r.pending) > before
}

// terminate sends SIGTERM to the processes in list and all of their descendants. It adds SIGHUP for a process with a
// terminal, because interactive shells ignore SIGTERM, and SIGCONT, so that a suspended process can act on the signals.
func (r *stopRound) terminate(list []*process) {
	for _, p := range list {
		draining := p.readsPipe && r.now.Before(r.programsEnded.Add(pipeGrace))
		if !draining && !r.terminated.has(p) && !r.isSignaled(p) {
			r.terminated.add(p)
			r.send(p, unix.SIGTERM)
			if p.HasTerminal {
				r.send(p, unix.SIGHUP)
			}
			r.send(p, unix.SIGCONT)
		}
		r.terminate(r.children[p.pid])
	}
}
