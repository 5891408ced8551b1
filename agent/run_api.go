package agent

import (
	"context"
	"net"

	"berth/internal/retry"
	"berth/model"
)

// updateAPI starts or stops serving berth's API inside the run's network namespace. If the run asks for the API, it's
// served for as long as the run has a container. The port opens before the process starts, and opens again when a
// restarted agent finds the container.
func (r *runner) updateAPI(ctx context.Context, in *input) {
	requested := in.assignment != nil && in.assignment.Spec.API != ""
	wanted := requested && in.container != nil && r.agent.cfg.ServeAPI != nil
	switch {
	case wanted && r.stopAPI == nil:
		owner := in.assignment.Owner
		r.stopAPI = r.serveInside(ctx, "the API", model.InsidePort, func(ctx context.Context, l net.Listener) error {
			return r.agent.cfg.ServeAPI(ctx, r.run, owner, l)
		})
	case !wanted && r.stopAPI != nil:
		r.stopAPI()
		r.stopAPI = nil
	}
}

// serveInside serves a port on the container's loopback address in the background, and reopens it after any failure.
// what names the server in the log. The returned function stops the server and waits for it to exit.
func (r *runner) serveInside(
	ctx context.Context, what string, port int, serve func(context.Context, net.Listener) error,
) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	cfg := &r.agent.cfg
	log := r.runLog()
	done := make(chan struct{})

	// Make the first attempt before returning, so that the port is open by the time the process starts.
	listener, err := cfg.Networks.Listen(ctx, r.run, port)
	r.agent.group.Go(func() error {
		defer close(done)
		for failures := 1; ; failures++ {
			// Here, err is the result of the latest Listen.
			if err == nil {
				err = serve(ctx, listener)
			}
			if !retry.Sleep(ctx, retry.Backoff(failures), nil) {
				return nil // ctx is done
			}

			// Warn only every few minutes, because the failure may be permanent: a process in the container may have
			// taken the port while berthd was down.
			const warnEvery = 60
			if failures%warnEvery == 1 {
				retry.Warn(log, "failed to serve "+what+" in the container; will retry", err)
			}
			listener, err = cfg.Networks.Listen(ctx, r.run, port)
		}
	})

	return func() {
		cancel()
		<-done
	}
}
