package agent

import (
	"context"

	"berth/internal/retry"
	"berth/model"
)

// updateAPI serves berth's API in the run's network namespace for as long as it has a container. The port is open
// before the process starts, and opens again when a restarted agent finds the container.
func (w *worker) updateAPI(ctx context.Context, in *input) {
	wanted := in.assignment != nil && in.assignment.Spec.API != "" && in.container != nil && w.agent.cfg.ServeAPI != nil
	switch {
	case wanted && w.stopAPI == nil:
		w.stopAPI = w.startAPI(ctx, in.assignment.Owner)
	case !wanted && w.stopAPI != nil:
		w.stopAPI()
		w.stopAPI = nil
	}
}

func (w *worker) startAPI(ctx context.Context, owner string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	cfg := &w.agent.cfg
	log := w.runLog()
	done := make(chan struct{})
	listener, err := cfg.Networks.Listen(ctx, w.run, model.InsidePort)
	w.agent.group.Go(func() error {
		defer close(done)
		for failures := 1; ; failures++ {
			if err == nil {
				err = cfg.ServeAPI(ctx, w.run, owner, listener)
			}
			if !retry.Sleep(ctx, retry.Backoff(failures), nil) {
				return nil
			}

			if failures == 1 { // a program may have taken the port while berthd was down
				log.Warn("failed to serve the API in the container; will retry", "error", err)
			}
			listener, err = cfg.Networks.Listen(ctx, w.run, model.InsidePort)
		}
	})
	return func() { cancel(); <-done }
}
