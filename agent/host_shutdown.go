package agent

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/runtime"
	"berth/runtime/logwriter"
)

// StopForShutdown stops all containers because the host is shutting down, and waits until they've exited. Each
// container has its run's grace period to exit, capped at limit. Without this orderly stop, systemd would send SIGTERM
// to all processes at once, including those that a program needs to save its work.
//
// Call it after Run has returned. Nothing is reported: the cluster learns after the reboot that the runs were lost.
func (a *Agent) StopForShutdown(ctx context.Context, limit time.Duration) error {
	listCtx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()
	containers, err := a.cfg.Runtime.List(listCtx)
	if err != nil {
		return fmt.Errorf("list containers: %w", err)
	}

	// The runs' grace periods are in their assignments. A berthd that has only just started may not have received those
	// from the cluster, so fall back to the cache.
	a.useCachedAssignments()

	errs := make([]error, len(containers))
	var stops sync.WaitGroup
	for i, c := range containers {
		if c.State != runtime.StateRunning {
			continue
		}
		stops.Go(func() {
			if err := a.shutdownRunner(&c).stopForShutdown(ctx, limit); err != nil {
				errs[i] = fmt.Errorf("run %s: %w", c.ID, err)
			}
		})
	}
	stops.Wait()
	return errors.Join(errs...)
}

// shutdownRunner returns a temporary runner whose only job is to stop c. It inherits the progress of any stop that was
// already under way. Unlike the runners that normally manage containers, it has no goroutine of its own.
func (a *Agent) shutdownRunner(c *runtime.Container) *runner {
	r := &runner{agent: a, run: c.ID, container: c}
	r.progress.lifecycle = a.checkpoint.Lifecycle(c.ID, a.cfg.BootID)

	// A run that was already stopping doesn't get a second grace period.
	r.progress.stop.graceStart = a.checkpoint.GraceStart(c.ID, a.cfg.BootID)
	alreadyStopping := r.progress.stop.graceStart != 0
	if !alreadyStopping {
		r.progress.stop.graceStart = a.cfg.Boottime()
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	if previousRunner := a.runners[c.ID]; previousRunner != nil {
		r.progress.stop.termSent = previousRunner.progress.stop.termSent
	}
	return r
}

// stopForShutdown sends the container its stop signal, and kills it if it hasn't exited after its grace period or
// limit, whichever is shorter.
func (r *runner) stopForShutdown(ctx context.Context, limit time.Duration) error {
	a := r.agent

	// Work out when to kill the container. If it has no assignment, setting killOrphan makes killAt take the grace
	// period from the container's labels.
	in := r.input()
	in.killOrphan = true
	killAt := min(in.killAt(), in.now+limit)
	grace := max(0, killAt-in.now)

	// The guard, the separate process that enforces deadlines, would send a SIGTERM of its own at the run's existing
	// deadline, and a second SIGTERM makes some programs abort. So replace that deadline with the kill time.
	termSentByGuard := r.setGraceDeadline(ctx, in)

	waitCtx, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	if !termSentByGuard && !r.progress.stop.termSent {
		r.writeShutdownNotice(in, killAt)
		err := a.cfg.Runtime.Signal(waitCtx, r.run, r.container.StopSignal)
		if err != nil && !errors.Is(err, runtime.ErrNotRunning) {
			// The run still gets its grace period, as in any other stop.
			a.warn("failed to send SIGTERM for node shutdown", err, "run", r.run)
		}
	}

	if _, err := a.cfg.Runtime.Wait(waitCtx, r.run); err != nil {
		// Wait also fails early if the runtime is down. The process may still be saving its work, so wait out the
		// rest of the grace period.
		<-waitCtx.Done()
		a.cfg.Log.Warn("run didn't exit in time for node shutdown; sending SIGKILL",
			"run", r.run, "grace", words.Duration(grace))

		killCtx, cancel := context.WithTimeout(ctx, killTimeout)
		defer cancel()
		if err := a.cfg.Runtime.Kill(killCtx, r.run); err != nil {
			return fmt.Errorf("kill: %w", err)
		}
	}

	logwriter.Finish(ctx, a.LogPath(r.run)) // wait for the last output to reach the log
	return nil
}

// writeShutdownNotice tells the container that its node is shutting down, and when it will be killed.
func (r *runner) writeShutdownNotice(in input, killAt time.Duration) {
	n := notice{Stopping: &stopNotice{
		Reason:  model.ReasonNodeRebooted,
		Message: "node is shutting down",
		KillAt:  r.toWallClock(killAt),
	}}
	if in.assignment != nil {
		n.Warnings = in.assignment.Warnings
	}
	r.writeNotice(n.encode())
}
