package agent

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"berth/internal/retry"
	"berth/model"
	"berth/model/redact"
	"berth/runtime"
)

// worker manages one run, or one container without a run. Each worker has its own goroutine, so that a slow runtime call
// delays no other run. It is a part of the agent, not a worker node.
type worker struct {
	agent       *Agent
	run         string
	wake        chan struct{}
	exitResults chan exitResult
	doneTasks   chan *task

	// Guarded by Agent.mu.
	ordersChanged     bool                    // new orders from the cluster, or a released lock: skip the back-off
	stateContradicted bool                    // the runtime lists another state than containerState
	containerState    runtime.State           // empty: no container
	hasRun            bool                    // the container is or was running
	logComplete       bool                    // the container has exited, and its log writer is done
	waitsForLock      bool                    // another run or task holds a lock that this run needs
	stopping          bool                    // the cluster or this agent has decided to stop the run
	secrets           map[string]model.Secret // kept here because the assignment drops them once the run is running
	reportedEnd       *model.RunReport
	gangStop          *model.RunReport // set by stopEndedGangs
	process           processInfo
	startup           startup
	overuse           overuse
	programErrorAt    time.Duration // latest reported error of a program, on the boot clock; 0: none

	// Used by the loop only.
	container       *runtime.Container
	lastAssignment  *model.Assignment // kept after the assignment is gone; may be nil
	containerStale  bool              // the container must be inspected
	progress        progress
	failures        int // in a row
	createFailures  int
	inspectFailures int           // in a row
	wasAdopted      bool          // this agent has started the container, or has found it running
	inspectAt       time.Duration // end of the back-off of Inspect
	pulledBytes     int64         // the furthest that a failed pull got
	failingSince    time.Duration // first of the current failures before a start; 0: none
	prepareTask     *task         // pulls the image, or prepares the resources
	probeTask       *task
	stopAPI         func() // nil: the container has no API
}

// exitResult is the result of the runtime's Wait.
type exitResult struct {
	exit runtime.Exit
	err  error
}

// runLoop executes actions until the run is gone or ctx ends. Its error is fatal to
// the agent.
func (w *worker) runLoop(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx) // ends the goroutine of watchExit
	defer cancel()
	defer w.agent.turns.leave(w)

	for ctx.Err() == nil {
		in := w.observe(ctx)
		next := step(in)
		// Only a limited number of runs may start at the same time. The others wait for their turn.
		if ok, askAgain := w.hasTurn(next.do, &in); !ok {
			w.wait(ctx, askAgain)
			continue
		}

		switch next.do {
		case doNothing:
			w.wait(ctx, next.until)
		case doForget:
			if w.agent.retireWorker(w) {
				return nil
			}
		default:
			if err := w.execute(ctx, next, in); err != nil {
				return err
			}
		}
	}
	return nil
}

// observe inspects the container if necessary and returns the next input of step.
func (w *worker) observe(ctx context.Context) input {
	a := w.agent
	a.mu.Lock()
	assignment := a.view.assignments[w.run]
	if w.ordersChanged {
		w.progress.retryAt = 0
		w.failures = 0
	}

	w.containerStale = w.containerStale || w.stateContradicted
	w.ordersChanged = false
	w.stateContradicted = false
	if assignment != nil {
		w.rememberSecrets(assignment)
	}
	if w.containerState == runtime.StateRunning {
		w.progress.end = cmp.Or(w.progress.end, w.gangStop)
	}
	a.mu.Unlock()

	if w.containerStale && a.cfg.Boottime() >= w.inspectAt {
		w.inspect(ctx)
	}

	// An orphan is a container without a run in the cluster. With an assignment, the container is no orphan any more.
	if assignment != nil && w.progress.orphanReason != "" {
		w.progress.orphanReason = ""
		a.setOrphan(w.run, nil)
	}

	w.publishProcess()
	in := w.input()
	w.lastAssignment = cmp.Or(in.assignment, w.lastAssignment)
	w.noteStopOrder(&in)
	w.abortTasks(&in)
	w.updateAPI(ctx, &in)
	w.reportMovedAddress(&in)

	a.mu.Lock()
	w.enforceOveruse(&in)
	w.stopping = in.assignment != nil && in.mustStop()
	w.startup.counting = in.isStartingUp()
	a.mu.Unlock()

	if in.isRunning() && (in.assignment == nil || in.mustStop()) {
		a.transfers.EndBackup(w.progress.mountedDisk) // a paused container couldn't handle its SIGTERM
	}
	return in
}

// input returns the input of step from what is known now.
func (w *worker) input() input {
	a := w.agent
	a.mu.Lock()
	defer a.mu.Unlock()

	return input{
		assignment:     a.view.assignments[w.run],
		container:      w.container,
		clusterID:      a.view.clusterID,
		killOrphan:     slices.Contains(a.view.orphansToKill, w.run),
		bootID:         a.cfg.BootID,
		containerStale: w.containerStale,
		preparing:      w.prepareTask != nil,
		probing:        w.probeTask != nil,
		openRequests:   a.OpenRequests(w.run),
		progress:       w.progress,
		now:            a.cfg.Boottime(),
	}
}

// rememberSecrets stores the secrets of an assignment for redact.
func (w *worker) rememberSecrets(a *model.Assignment) {
	if len(a.Secrets) == 0 && a.Login == nil {
		return
	}
	secrets := map[string]model.Secret{}
	maps.Copy(secrets, a.Secrets)
	if a.Login != nil {
		secrets["registry password"] = a.Login.Password // the space keeps this key apart from names of variables
	}
	w.secrets = secrets
}

// redact removes the secrets of the run from an error. Runtimes quote the
// environment of a container that can't start, so every reported or logged runtime
// error must be redacted.
func (w *worker) redact(err error) error { return redact.Error(err, w.secrets) }

// inspect reads the container from the runtime. After a failure the container stays
// stale until the next try.
func (w *worker) inspect(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	c, err := w.agent.cfg.Runtime.Inspect(ctx, w.run)
	switch {
	case errors.Is(err, runtime.ErrNotFound):
		w.setContainer(nil)
	case err != nil:
		w.inspectFailures++
		w.inspectAt = w.agent.cfg.Boottime() + retry.Backoff(w.inspectFailures)
		w.logFailure("inspect container", err)
		return
	default:
		w.setContainer(&c)
	}

	w.containerStale = false
	w.inspectFailures = 0
	w.inspectAt = 0
}

// setContainer stores the state of the container. Without a container, the progress
// that belongs to a container is reset.
func (w *worker) setContainer(c *runtime.Container) {
	p := &w.progress
	if c == nil || c.State == runtime.StateExited && (w.container == nil || w.container.State != c.State) {
		// The guard, a separate process that ends runs at their deadlines, may have ended this run: ask it again.
		p.guard.queried = false
	}

	w.container = c
	state := runtime.State("")
	if c == nil {
		p.devicesReserved = false
		p.exitWatched = false
		p.stop = stopProgress{}
		p.guard.killedBeforeStart = false
		p.hasReachedGang = false
	} else {
		state = c.State
		if state == runtime.StateExited && c.Exit.Known {
			p.exitedMS = w.toBootClock(c.Exit.At).Milliseconds()
		}
		p.networkAttached, p.mountedDisk = true, w.agent.adoptResources(c)
	}

	w.agent.mu.Lock()
	w.containerState = state
	w.logComplete = w.logComplete && state == runtime.StateExited
	w.hasRun = w.hasRun || state == runtime.StateRunning || state == runtime.StateExited
	w.agent.mu.Unlock()
	w.agent.disk.Wake()
}

// wait returns when something has changed, when the container must be inspected, or
// when the boot clock reaches until (0: never).
func (w *worker) wait(ctx context.Context, until time.Duration) {
	var due <-chan time.Time
	if until = earliest(until, w.inspectAt); until != 0 {
		due = time.After(until - w.agent.cfg.Boottime())
	}

	select {
	case <-ctx.Done():
	case <-w.wake:
	case <-due:
	case end := <-w.exitResults:
		w.handleExit(end)
	case done := <-w.doneTasks:
		w.finishTask(done)
	}
}

func (w *worker) handleExit(end exitResult) {
	w.progress.exitWatched = false
	if end.err != nil {
		w.containerStale = true
		return
	}

	if w.container != nil {
		c := *w.container
		c.State = runtime.StateExited
		c.Pid = 0
		c.Exit = end.exit
		w.setContainer(&c)
	}
}

// watchExit starts a goroutine that waits for the exit of the container's process.
func (w *worker) watchExit(ctx context.Context) {
	w.progress.exitWatched = true
	w.agent.group.Go(func() error {
		exit, err := w.agent.cfg.Runtime.Wait(ctx, w.run)
		if err != nil { // avoids a busy loop while the runtime is down
			retry.Sleep(ctx, retry.MinBackoff, nil)
		}
		select {
		case <-ctx.Done():
		case w.exitResults <- exitResult{exit, err}:
		}
		return nil
	})
}

// retryLater starts a back-off after a failure.
func (w *worker) retryLater(action string, err error) {
	w.failures++
	w.progress.retryAt = w.agent.cfg.Boottime() + retry.Backoff(w.failures)
	w.logFailure(action, err)
}

// logFailure logs a failure. If the runtime is unavailable it also wakes
// monitorHost, which reports the node as not ready.
func (w *worker) logFailure(action string, err error) {
	retry.Warn(w.runLog(), "run action failed; will retry", w.redact(err), "action", action)
	if errors.Is(err, runtime.ErrUnavailable) {
		retry.Notify(w.agent.hostCheckNow)
	}
}
