package agent

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"berth/internal/retry"
	"berth/model"
	"berth/model/redact"
	"berth/runtime"
)

// runner manages one run, which is one execution of a container. The cluster describes the run in an assignment. A
// container that has no assignment, called an orphan, gets a runner too.
//
// Each runner has its own goroutine, so that a slow call to the container runtime doesn't delay other runs. Its loop
// has three parts: observe gathers the current state into an input, step chooses the next action from that input, and
// execute carries the action out.
type runner struct {
	agent       *Agent
	run         string          // the ID of the run, and of its container
	wake        chan struct{}   // makes the loop look at the current state again
	exitResults chan exitResult // receives the result of watchExit
	doneTasks   chan *task      // receives background tasks as they finish

	// lastOutputAt is when a service last sent part of a response that wasn't an error, on the boot clock.
	lastOutputAt atomic.Int64
	// cudaWarningLogged is true once the log has the warning from warnOfTooNewCUDA.
	cudaWarningLogged atomic.Bool

	// The following fields are guarded by Agent.mu.

	// retryNow cuts the current backoff short. It's set when the cluster wants something new from the run, or when
	// a lock has been released.
	retryNow bool
	// stateMismatch is set when the runtime's list of containers disagrees with containerState.
	stateMismatch bool
	// containerState is empty if the run has no container.
	containerState runtime.State
	// hasRun is true if the container is or ever was running.
	hasRun bool
	// logComplete is true once the container has exited and its log writer has finished.
	logComplete bool
	// waitingForLock is true while someone else holds a lock that this run needs.
	waitingForLock bool
	// stopping is true once the cluster or this agent has decided to stop the run.
	stopping bool
	// secrets is kept for redacting errors, because the assignment drops the secrets once the run is running.
	secrets map[string]model.Secret
	// reportedEnd is the run's final report, once it has been queued.
	reportedEnd *model.RunReport
	// gangStop is set (by stopEndedGangs) when another run in this run's gang, the group that it started with, ends
	// while the node is offline. This run must then stop too, with gangStop as its final report.
	gangStop *model.RunReport

	process processInfo // how long the process has run, for heartbeats
	startup startup     // how long the run has taken to start
	overuse overuse     // how long the run has been over its GPU memory limit

	// healthLoadUntil is until when a health check may be what keeps the run's GPUs busy.
	healthLoadUntil time.Time

	// unresponsiveSince is when a service stopped answering. It's zero until that has lasted for maxSilence.
	unresponsiveSince time.Time

	// programErrorAt is when a GPU error caused by the run was last reported, on the boot clock, or 0 if none was.
	programErrorAt time.Duration

	// The following fields are only used by the runner's own goroutine.

	container       *runtime.Container
	lastAssignment  *model.Assignment // kept after the assignment is gone; nil if there never was one
	containerStale  bool              // whether the container must be inspected again
	progress        progress
	failures        int           // consecutive failed actions
	createFailures  int           // failed attempts to create the container
	inspectFailures int           // consecutive failed calls to Inspect
	countedInStats  bool          // whether Stats already counts the container as started or adopted
	inspectAt       time.Duration // when to retry a failed Inspect
	pulledBytes     int64         // the most that any failed pull has downloaded
	failingSince    time.Duration // when the start began failing, or 0 if it isn't failing
	prepareTask     *task         // pulls the image or prepares the resources
	probeTask       *task
	closedPorts     closedPorts
	stopAPI         func() // nil unless berth's API is being served in the container
	stopRelay       func() // nil unless the container's requests are being relayed to the node's proxy
}

// exitResult is the result of the runtime's Wait.
type exitResult struct {
	exit runtime.Exit
	err  error
}

// runLoop executes actions until the run is gone or ctx is done. Any error that it returns is fatal to the agent.
func (r *runner) runLoop(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx) // canceling stops the goroutine started by watchExit
	defer cancel()
	defer r.agent.startLimiter.release(r)

	for ctx.Err() == nil {
		in := r.observe(ctx)
		next := step(in)

		// Only a limited number of runs may start at the same time.
		admitted, retryAt := r.updateStartSlot(next.do, &in)
		if !admitted {
			r.wait(ctx, retryAt)
			continue
		}

		switch next.do {
		case doNothing:
			r.wait(ctx, next.until)
		case doForget:
			if r.agent.retireRunner(r) {
				return nil
			}
		default:
			if err := r.execute(ctx, next, in); err != nil {
				return err
			}
		}
	}
	return nil
}

// observe brings the runner up to date, inspecting the container if necessary, and returns the next input for step.
func (r *runner) observe(ctx context.Context) input {
	a := r.agent

	// Pick up what other goroutines have left for this runner.
	a.mu.Lock()
	assignment := a.view.assignments[r.run]
	if r.retryNow {
		r.progress.retryAt = 0
		r.failures = 0
		r.retryNow = false
	}
	if r.stateMismatch {
		r.containerStale = true
		r.stateMismatch = false
	}
	if assignment != nil {
		r.rememberSecrets(assignment)
	}
	if r.containerState == runtime.StateRunning && r.progress.end == nil {
		r.progress.end = r.gangStop // nil unless the run must stop with the rest of its gang
	}
	a.mu.Unlock()

	if r.containerStale && a.cfg.Boottime() >= r.inspectAt {
		r.inspect(ctx)
	}

	// If the container was reported as an orphan and now has an assignment, withdraw that report.
	wasOrphan := r.progress.orphanReason != ""
	if assignment != nil && wasOrphan {
		r.progress.orphanReason = ""
		a.setOrphan(r.run, nil)
	}

	// Build the input, and do the housekeeping that's needed on every pass, whatever the next action is.
	r.publishProcess()
	in := r.input()
	r.lastAssignment = cmp.Or(in.assignment, r.lastAssignment)
	r.noteStopRequest(&in)
	r.abortTasks(&in)
	r.updateAPI(ctx, &in)
	r.updateRelay(ctx, &in)
	r.updateClosedPorts(ctx, &in)
	r.reportMovedAddress(&in)

	a.mu.Lock()
	r.enforceOveruse(&in)
	r.stopping = in.assignment != nil && in.mustStop()
	r.startup.counting = in.isStartingUp()
	a.mu.Unlock()

	// A backup may have paused the container, which would keep it from handling SIGTERM. So if the container is about
	// to be stopped, end the backup first.
	if in.isRunning() && (in.assignment == nil || in.mustStop()) {
		a.transfers.EndBackup(r.progress.mountedDisk)
	}
	return in
}

// input returns the input for step, from what the runner already knows.
func (r *runner) input() input {
	a := r.agent
	a.mu.Lock()
	defer a.mu.Unlock()

	return input{
		assignment:     a.view.assignments[r.run],
		container:      r.container,
		clusterID:      a.view.clusterID,
		killOrphan:     slices.Contains(a.view.orphansToKill, r.run),
		bootID:         a.cfg.BootID,
		containerStale: r.containerStale,
		preparing:      r.prepareTask != nil,
		probing:        r.probeTask != nil,
		openRequests:   a.OpenRequests(r.run),
		progress:       r.progress,
		now:            a.cfg.Boottime(),
		bootedAt:       a.view.bootedAt,
	}
}

// rememberSecrets saves an assignment's secrets, so that they can be redacted from errors.
func (r *runner) rememberSecrets(a *model.Assignment) {
	if len(a.Secrets) == 0 && a.Login == nil {
		return
	}

	secrets := map[string]model.Secret{}
	maps.Copy(secrets, a.Secrets)
	if a.Login != nil {
		// The space in the key keeps it from colliding with a variable name.
		secrets["registry password"] = a.Login.Password
	}
	r.secrets = secrets
}

// redact removes the run's secrets from err. Runtimes quote the environment of a container that can't start, so every
// runtime error must be redacted before it's reported or logged.
func (r *runner) redact(err error) error { return redact.Error(err, r.secrets) }

// inspect fetches the container's state from the runtime. If that fails, containerStale stays set until a retry works.
func (r *runner) inspect(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	c, err := r.agent.cfg.Runtime.Inspect(ctx, r.run)
	switch {
	case errors.Is(err, runtime.ErrNotFound):
		r.setContainer(nil)
	case err != nil:
		r.inspectFailures++
		r.inspectAt = r.agent.cfg.Boottime() + retry.Backoff(r.inspectFailures)
		r.logFailure("inspect container", err)
		return
	default:
		r.setContainer(&c)
	}

	r.containerStale = false
	r.inspectFailures = 0
	r.inspectAt = 0
}

// setContainer records the container's state. If c is nil, it resets the progress that was tied to the old container.
func (r *runner) setContainer(c *runtime.Container) {
	p := &r.progress

	// If the process is gone, the guard, the separate process that enforces deadlines, may have stopped it. Query the
	// guard again to find out.
	wasExited := r.container != nil && r.container.State == runtime.StateExited
	justExited := c != nil && c.State == runtime.StateExited && !wasExited
	if c == nil || justExited {
		p.guard.queried = false
	}

	r.container = c
	var state runtime.State
	if c == nil {
		p.devicesReserved = false
		p.exitWatched = false
		p.stop = stopProgress{}
		p.guard.killedBeforeStart = false
		p.startRefused = false
		p.gangReached = false
	} else {
		state = c.State
		if state == runtime.StateExited && c.Exit.Known {
			p.exitedMS = r.toBootClock(c.Exit.At).Milliseconds()
		}
		// A container that exists holds its network and its disk.
		p.networkAttached = true
		p.mountedDisk = r.agent.adoptResources(c)
	}

	r.agent.mu.Lock()
	r.containerState = state
	r.logComplete = r.logComplete && state == runtime.StateExited // only an exited container's log can be complete
	r.hasRun = r.hasRun || state == runtime.StateRunning || state == runtime.StateExited
	r.agent.mu.Unlock()

	r.agent.disk.Wake() // the disk monitor freezes running containers while the disk is full
}

// wait blocks until something changes, it's time to retry one of observe's calls, or the boot clock reaches until. If
// until is 0, the caller has no time limit.
func (r *runner) wait(ctx context.Context, until time.Duration) {
	var due <-chan time.Time
	until = earliest(until, r.inspectAt)
	until = earliest(until, r.closedPorts.retryAt)
	if until != 0 {
		due = time.After(until - r.agent.cfg.Boottime())
	}

	select {
	case <-ctx.Done():
	case <-r.wake:
	case <-due:
	case result := <-r.exitResults:
		r.handleExit(result)
	case done := <-r.doneTasks:
		r.finishTask(done)
	}
}

// handleExit records the exit that watchExit observed. If the wait failed, it arranges to inspect the container.
func (r *runner) handleExit(result exitResult) {
	r.progress.exitWatched = false
	if result.err != nil {
		r.containerStale = true
		return
	}

	if r.container != nil {
		c := *r.container
		c.State = runtime.StateExited
		c.Pid = 0
		c.Exit = result.exit
		r.setContainer(&c)
	}
}

// watchExit starts a goroutine that waits for the container's process to exit.
func (r *runner) watchExit(ctx context.Context) {
	r.progress.exitWatched = true
	r.agent.group.Go(func() error {
		exit, err := r.agent.cfg.Runtime.Wait(ctx, r.run)
		if err != nil {
			// Avoid a busy loop while the runtime is down.
			retry.Sleep(ctx, retry.MinBackoff, nil)
		}
		select {
		case <-ctx.Done():
		case r.exitResults <- exitResult{exit, err}:
		}
		return nil
	})
}

// retryLater logs a failed action and backs off before the next one.
func (r *runner) retryLater(action string, err error) {
	r.failures++
	r.progress.retryAt = r.agent.cfg.Boottime() + retry.Backoff(r.failures)
	r.logFailure(action, err)
}

// logFailure logs a failed action. If the runtime is unavailable, it also wakes monitorHost, which reports the node as
// not ready.
func (r *runner) logFailure(action string, err error) {
	retry.Warn(r.runLog(), "run action failed; will retry", r.redact(err), "action", action)
	if errors.Is(err, runtime.ErrUnavailable) {
		retry.Notify(r.agent.hostCheckNow)
	}
}
