package agent

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"berth/agent/containerspec"
	"berth/internal/words"
	"berth/runtime"
	"berth/runtime/logwriter"
)

// TerminateContainers sends each running container its stop signal, and waits until it has exited or its grace period,
// capped at limit, is over. The caller must kill any container that's still running afterward. dir is the agent's
// Config.Dir.
//
// Use it on a host without a running agent, as when berth is being uninstalled.
func TerminateContainers(
	ctx context.Context, rt runtime.Runtime, containers []runtime.Container, dir string, limit time.Duration,
) error {
	errs := make([]error, len(containers))
	var stops sync.WaitGroup
	for i, c := range containers {
		if c.State != runtime.StateRunning {
			continue
		}
		stops.Go(func() {
			if err := terminate(ctx, rt, &c, limit); err != nil {
				errs[i] = fmt.Errorf("run %s: %w", c.ID, err)
				return
			}
			logwriter.Finish(ctx, logPath(dir, c.ID)) // wait for the last output to reach the log
		})
	}
	stops.Wait()
	return errors.Join(errs...)
}

func terminate(ctx context.Context, rt runtime.Runtime, c *runtime.Container, limit time.Duration) error {
	grace := min(labeledStopGrace(c), limit)
	ctx, cancel := context.WithTimeout(ctx, grace)
	defer cancel()

	err := rt.Signal(ctx, c.ID, c.StopSignal)
	if errors.Is(err, runtime.ErrNotRunning) {
		return nil
	}
	if err != nil {
		return err
	}

	if _, err := rt.Wait(ctx, c.ID); err != nil {
		// Wait also fails early if the runtime is down. The process may still be saving its work.
		<-ctx.Done()
		return fmt.Errorf("didn't exit within %s", words.Duration(grace))
	}
	return nil
}

// labeledStopGrace returns the grace period that a container was created with, or 0 if it has no such label.
func labeledStopGrace(c *runtime.Container) time.Duration {
	seconds, _ := strconv.ParseInt(c.Labels[containerspec.LabelStopGrace], 10, 64)
	return time.Duration(seconds) * time.Second
}
