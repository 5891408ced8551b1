package pid1

import (
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// stopPlan decides which processes of a stopping container get which signal, and when:
//
//  1. Each program with a handler for the signal gets the signal once. The processes below the program
//     don't: a launcher such as torchrun passes the signal on, and a program that saves its work still
//     needs its children. All other processes continue, because they may be the other end of a pipe.
//     Only the processes above the programs are suspended, such as the shell of "train; next".
//     If the stop signal isn't SIGTERM, a launcher that only handles SIGTERM can't pass it on, so the programs below it go first.
//  2. A shell can run its trap only after its foreground job has ended. If the job has no handler, the
//     job gets SIGTERM.
//  3. When all these programs and shells have ended, all remaining processes get SIGTERM.
//
// A process that reads a pipe gets SIGTERM pipeGrace later than in steps 2 and 3, because the pipe may still
// contain the last output of a program, as in "train | tee log". Such a process usually ends by itself at the
// end of the pipe.
type stopPlan struct {
	signaled       map[int]process // programs that handle the signal and have got it, by PID
	suspended      startTimes      // processes that have got SIGSTOP
	foregroundJobs startTimes      // of the shells in signaled
	terminated     startTimes      // processes that have got SIGTERM in step 2 or 3
	programsEnded  time.Time       // end of step 1; zero: programs are still running
}

// pipeGrace is the time that processes have to read their pipes to the end.
const pipeGrace = 2 * time.Second

// startTimes is a set of processes: the start times by PID.
type startTimes map[int]uint64

func (s startTimes) has(p *process) bool { start, ok := s[p.pid]; return ok && start == p.Start }
func (s startTimes) add(p *process)      { s[p.pid] = p.Start }

// signalOrder is a signal that a process must get.
type signalOrder struct {
	pid    int
	signal unix.Signal
}

func newStopPlan() *stopPlan {
	return &stopPlan{
		signaled:       map[int]process{},
		suspended:      startTimes{},
		foregroundJobs: startTimes{},
		terminated:     startTimes{},
	}
}

// isSignaled reports whether a program has got the signal of step 1. A child that a shell has just
// created looks like the shell until the child starts its program, which hasn't got the signal.
func (s *stopPlan) isSignaled(p *process) bool {
	signaled, ok := s.signaled[p.pid]
	return ok && signaled.Start == p.Start && signaled.isShell == p.isShell
}

// next returns the signals that are due. live has all processes of the container except zombies.
func (s *stopPlan) next(live []process, now time.Time) []signalOrder {
	r := &stopRound{stopPlan: s, now: now, children: childrenByParent(live)}
	r.signalPrograms(r.children[0])
	isRunning := func(isShell bool) bool {
		return slices.ContainsFunc(live, func(p process) bool { return p.isShell == isShell && s.isSignaled(&p) })
	}

	if isRunning(false) { // programs other than shells are still saving their work
		s.programsEnded = time.Time{}
		return r.orders
	}

	if s.programsEnded.IsZero() {
		s.programsEnded = now
	}

	hasTerminatedJobs := r.terminateJobs(live)
	if !hasTerminatedJobs && !isRunning(true) { // no shell runs its trap any more
		r.terminate(r.children[0])
	}
	return r.orders
}

// childrenByParent returns the processes by the PID of their parent. Processes whose parent isn't in
// the list have the key 0: their parent is PID 1, or a process of the host for `berth exec`.
func childrenByParent(live []process) map[int][]*process {
	pids := map[int]bool{}
	for i := range live {
		pids[live[i].pid] = true
	}

	children := map[int][]*process{}
	for i := range live {
		parent := live[i].Parent
		if !pids[parent] {
			parent = 0
		}
		children[parent] = append(children[parent], &live[i])
	}
	return children
}

// stopRound has the state of one call of stopPlan.next.
type stopRound struct {
	*stopPlan
	now      time.Time
	children map[int][]*process // see childrenByParent
	orders   []signalOrder
}

func (r *stopRound) send(p *process, signals ...unix.Signal) {
	for _, signal := range signals {
		r.orders = append(r.orders, signalOrder{p.pid, signal})
	}
}

// signalPrograms calls signalFirst for each process, and reports whether a program with a handler is still running.
func (r *stopRound) signalPrograms(list []*process) (running bool) {
	for _, p := range list {
		running = r.signalFirst(p) || running
	}
	return running
}

// signalFirst sends the signal to p if p handles the signal, and otherwise to the first programs with
// a handler on each branch below p. The result is true while such a program is running.
func (r *stopRound) signalFirst(p *process) (running bool) {
	switch {
	case r.isSignaled(p):
		return true
	case p.handled != 0 && !p.hostsSessions():
		if !r.signalPastLauncher(p) && !r.signalTerminals(p) {
			r.signal(p)
		}
		return true
	}

	running = r.signalPrograms(r.children[p.pid])
	if running && p.handled == 0 && !p.ignoresTerm && !r.suspended.has(p) {
		r.suspended.add(p)
		r.send(p, unix.SIGSTOP)
	}
	return running
}

// signalPastLauncher sends a custom stop signal to the programs below p that handle it, unless p does. The result is true
// while such a program is running.
func (r *stopRound) signalPastLauncher(p *process) (running bool) {
	if p.handlesCustomSignal() {
		return false
	}
	for _, child := range r.children[p.pid] {
		if child.handlesCustomSignal() {
			running = r.signalFirst(child) || running
		} else {
			running = r.signalPastLauncher(child) || running
		}
	}
	return running
}

func (p *process) handlesCustomSignal() bool { return p.handled != 0 && p.handled != unix.SIGTERM }

// hostsSessions reports whether the end of the process would end programs that users have started there: the process is
// an interactive shell, an SSH server or part of a terminal that berth keeps open after its client disconnects.
func (p *process) hostsSessions() bool { return p.isShell && p.HasTerminal || p.isSessionServer }

// signalTerminals sends the signal to the programs in the terminals below p, such as the terminals of
// tmux or Jupyter, because these programs would end with p. The result is true while such a program is
// running.
func (r *stopRound) signalTerminals(p *process) (running bool) {
	for _, child := range r.children[p.pid] {
		if child.leadsTerminal() {
			running = r.signalFirst(child) || running
		} else {
			running = r.signalTerminals(child) || running
		}
	}
	return running
}

// signal sends the signal to a program with a handler. The foreground job of a shell gets the signal
// too, as with Ctrl-C.
func (r *stopRound) signal(p *process) {
	r.signaled[p.pid] = *p
	r.send(p, p.handled)
	if !p.isShell {
		return
	}
	for _, child := range r.children[p.pid] {
		if !child.isBackground {
			r.foregroundJobs.add(child)
			r.signalFirst(child)
		}
	}
}

// terminateJobs terminates the foreground jobs of shells that are still running. The result is false if
// there was nothing to terminate.
func (r *stopRound) terminateJobs(live []process) bool {
	before := len(r.orders)
	for i := range live {
		if p := &live[i]; r.foregroundJobs.has(p) {
			r.terminate([]*process{p})
		}
	}
	return len(r.orders) > before
}

// terminate sends SIGTERM to processes and to all processes below them. Interactive shells ignore
// SIGTERM, but not SIGHUP. A suspended process handles signals only after SIGCONT.
func (r *stopRound) terminate(list []*process) {
	for _, p := range list {
		mayFinish := p.readsPipe && r.now.Before(r.programsEnded.Add(pipeGrace))
		if !mayFinish && !r.terminated.has(p) && !r.isSignaled(p) {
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
