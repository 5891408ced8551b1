// Package pid1 implements a container's init process. It starts the command, reaps orphans, and stops processes in an
// order that lets them save their work.
package pid1

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	goruntime "runtime"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"berth/guest/account"
	"berth/guest/activate"
	"berth/runtime/diagnose"
)

// leftoverGrace is how long the remaining processes get to exit after the command exits on its own.
const leftoverGrace = 5 * time.Second

// stopInterval is how often init checks the processes of a stopping container. For most changes, SIGCHLD triggers an
// earlier check.
const stopInterval = 50 * time.Millisecond

// maxSignal is the highest signal number on Linux.
const maxSignal = 64

// Args are the arguments of `berth-helper init`.
type Args struct {
	stop unix.Signal // the signal that asks the container's programs to stop

	// entrypoint is the image's entrypoint. It's only set if command comes from the user.
	entrypoint, command []string
}

// ParseArgs parses the arguments of `berth-helper init`:
//
//	[--stop-signal NUMBER] [--entrypoint WORDS] -- COMMAND...
//
// WORDS is the number of leading words in COMMAND that make up the image's entrypoint.
func ParseArgs(args []string) (parsed Args, ok bool) {
	stop := unix.SIGTERM
	entrypointLen := 0
	for ; len(args) > 2 && args[0] != "--"; args = args[2:] {
		number, _ := strconv.Atoi(args[1]) // yields 0 for a non-number, which no flag accepts
		switch {
		case args[0] == "--stop-signal" && number >= 1 && number <= maxSignal:
			stop = unix.Signal(number)
		case args[0] == "--entrypoint" && number >= 1:
			entrypointLen = number
		default:
			return Args{}, false
		}
	}

	// What's left must be "--", the entrypoint and a command of at least one word.
	if len(args) == 0 || args[0] != "--" {
		return Args{}, false
	}
	args = args[1:]
	if len(args) <= entrypointLen {
		return Args{}, false
	}
	return Args{stop: stop, entrypoint: args[:entrypointLen], command: args[entrypointLen:]}, true
}

// Run starts a command, reaps orphaned processes, and returns the command's exit code, or 128 plus the number of the
// signal that killed it. Run forwards signals to the command, because the kernel drops any signal that's sent to a
// PID 1 without a handler.
//
// SIGTERM stops the container: all programs are sent the stop signal, and Run returns once every process has exited.
// See stopPlan for the order.
func Run(args Args) int {
	signals := make(chan os.Signal, 64)
	signal.Notify(signals)

	if err := activate.Install(); err != nil {
		fmt.Fprintln(os.Stderr, "berth: shells and notebooks may not use your Python environment:", err)
	}

	watchSrun() // detects scripts that call Slurm's srun, which blameSrun reports below
	child, code := spawn(activate.AfterEntrypoint(args.entrypoint, args.command))
	if code == 0 {
		c := &containerInit{command: child, stop: args.stop, seesAll: seesOwnProcesses()}
		code = c.run(signals)
	}

	explanation := diagnose.Explain(slices.Concat(args.entrypoint, args.command), code)
	if explanation != "" {
		fmt.Fprintln(os.Stderr, "berth:", explanation)
	}

	return blameSrun(code)
}

// containerInit is PID 1 of a container. The container runs until one of two things makes it stop:
//
//   - Init receives SIGTERM. It creates plan, and waits for all processes to exit, however long that takes.
//   - The command exits, which sets status. If it leaves processes behind, init creates plan and sets killAt.
//
// If seesAll is false, there's never a plan. Init forwards the stop signal to the command, and exits when it does.
type containerInit struct {
	command int         // the command's PID
	stop    unix.Signal // the container's stop signal, which is sent in place of SIGTERM

	// seesAll is true if /proc shows the container's processes. If it's false, init can only signal the command.
	seesAll bool

	// status is the command's exit status, or nil while it's running.
	status *unix.WaitStatus

	// handlerStatus is the exit status of the last program that exited after handling the stop signal.
	handlerStatus *unix.WaitStatus

	// plan decides which process gets which signal next. It's nil until the container starts stopping.
	plan *stopPlan

	// pauser and termWatcher are for distributed training, in which a launcher starts several processes called ranks.
	// pauser pauses a launcher while its ranks save their work (see torchrun.go).
	pauser pauser

	// termWatcher finds out whether a launcher has forwarded SIGTERM to its ranks (see lightning.go).
	termWatcher termWatcher

	// killAt is when init stops waiting for the processes that the command left behind. It's zero after SIGTERM,
	// because then berth's node agent decides when to kill the container.
	killAt time.Time
}

// run handles signals until the container can exit, and returns its exit code.
func (c *containerInit) run(signals <-chan os.Signal) int {
	goruntime.LockOSThread() // for c.pauser and c.termWatcher
	defer goruntime.UnlockOSThread()

	var ticks <-chan time.Time // nil until the container starts stopping
	for {
		select {
		case s := <-signals:
			c.handle(s.(unix.Signal))
		case <-ticks:
		}

		if c.mustStop() {
			if done := c.stopProcesses(); done {
				return c.exitCode()
			}
		}

		if c.plan != nil && ticks == nil {
			ticks = time.Tick(stopInterval)
		}
	}
}

// handle acts on a signal that init received, or forwards it to the command.
func (c *containerInit) handle(s unix.Signal) {
	switch s {
	case unix.SIGCHLD:
		reap(c.recordExit, c.recordStop)
	case unix.SIGURG, unix.SIGPIPE:
		// Don't forward these. The Go runtime sends SIGURG to its own process, and the kernel sends SIGPIPE when
		// nobody is reading init's output.
	case unix.SIGTERM:
		if !c.seesAll {
			c.forward(c.stop)
			return
		}
		if c.plan == nil {
			notifyTerminals(noticePath, terminals)
			c.plan = newStopPlan()
		}
		c.killAt = time.Time{} // the agent's deadline replaces leftoverGrace
	default:
		c.forward(s)
	}
}

// forward sends a signal to the command if it's still running.
func (c *containerInit) forward(s unix.Signal) {
	if c.status == nil {
		_ = unix.Kill(c.command, s) // fails if the command just exited, in which case SIGCHLD follows
	}
}

// recordExit stores the exit status of a process.
func (c *containerInit) recordExit(pid int, status unix.WaitStatus) {
	if c.plan != nil {
		if _, handled := c.plan.signaled[pid]; handled {
			c.handlerStatus = &status
		}
	}
	if pid == c.command {
		c.status = &status
	}
}

// recordStop handles a ptrace stop, which happens whenever a process that termWatcher watches receives a signal.
func (c *containerInit) recordStop(pid int, status unix.WaitStatus) {
	if gotTerm := c.termWatcher.resume(pid, status); gotTerm {
		delete(c.plan.awaitingTerm, pid)
	}
}

// mustStop reports whether all processes must stop, because init received SIGTERM or the command exited.
func (c *containerInit) mustStop() bool { return c.plan != nil || c.status != nil }

// stopProcesses sends the signals that are due. It reports whether init can exit, which is when no other process is
// running or the grace period for leftover processes is over.
func (c *containerInit) stopProcesses() (done bool) {
	if !c.seesAll {
		return true // the command has exited, and init can't see any other processes
	}

	live := slices.DeleteFunc(readProcesses(c.stop), func(p process) bool { return p.Zombie })
	if len(live) == 0 {
		// A zombie may still have threads that are exiting, so wait until it can be reaped.
		hasChildren := reap(c.recordExit, c.recordStop)
		return !hasChildren
	}

	if c.plan == nil { // the command exited on its own
		c.plan = newStopPlan()
		c.killAt = time.Now().Add(leftoverGrace)
	}

	// Collect the latest ptrace stops first. A launcher may have forwarded SIGTERM just before it exited, and the plan
	// would otherwise send its ranks a second one.
	reap(c.recordExit, c.recordStop)
	signals := c.plan.next(live, time.Now())

	// The order matters. Start watching ranks before their launcher gets a signal to forward. Pause a launcher before
	// its ranks are signaled and exit. Resume a launcher last, so that its own signal is already pending.
	c.termWatcher.watch(c.plan.awaitingTerm)
	c.pauser.pause(c.plan.paused)
	for _, due := range signals {
		_ = unix.Kill(due.pid, due.signal) // fails if the process just exited
	}
	c.pauser.resumeAllBut(c.plan.paused)

	return !c.killAt.IsZero() && time.Now().After(c.killAt)
}

// exitCode returns the container's exit code, which is normally the command's. The exception is a wrapper, such as
// "sh -c train", that init killed after the program inside it had handled the stop signal. In that case, exitCode
// returns the inner program's code.
func (c *containerInit) exitCode() int {
	if c.plan != nil && c.handlerStatus != nil {
		_, terminated := c.plan.terminated[c.command]
		if terminated && c.status.Signaled() {
			return diagnose.ShellCode(*c.handlerStatus)
		}
	}
	return diagnose.ShellCode(*c.status)
}

// spawn starts a command without init's capabilities. If that fails, it prints why and returns a nonzero exit code.
func spawn(args []string) (pid, code int) {
	if os.Getenv("HOME") == "" {
		_ = os.Setenv("HOME", account.Current().Home) // images expect HOME to be set
	}

	goruntime.LockOSThread() // capabilities are per thread, and LookPath and ForkExec must run with the reduced set
	defer goruntime.UnlockOSThread()

	path := ""
	err := DropCapabilities()
	if err == nil {
		path, err = exec.LookPath(args[0])
	}
	if err == nil {
		prepareCommandPID()
		pid, err = syscall.ForkExec(path, args, &syscall.ProcAttr{Env: os.Environ(), Files: []uintptr{0, 1, 2}})
	}
	if err == nil {
		return pid, 0
	}

	notFound := errors.Is(err, exec.ErrNotFound) || (path == "" && errors.Is(err, fs.ErrNotExist))
	if notFound {
		fmt.Fprintf(os.Stderr, "berth: can't run %q: %v. Check that the command is spelled correctly and installed in the image\n", args[0], err)
		return 0, diagnose.ExitNotFound
	}

	fmt.Fprintf(os.Stderr, "berth: can't run %q: %v\n", args[0], err)
	return 0, diagnose.ExitCannotRun
}

// reap collects every child that has exited, and calls exited for each. It calls stopped for each traced process that
// has stopped. It loops because one SIGCHLD can stand for several events. It reports whether any children are still
// running.
func reap(exited, stopped func(pid int, status unix.WaitStatus)) (hasChildren bool) {
	for {
		var status unix.WaitStatus
		pid, err := unix.Wait4(-1, &status, unix.WNOHANG, nil)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return false
		}
		if pid == 0 {
			return true
		}

		if status.Stopped() {
			stopped(pid, status)
		} else {
			exited(pid, status)
		}
	}
}
