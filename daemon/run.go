package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"

	"berth/cluster"
	"berth/state"
)

// shutdownTimeout is how long in-flight requests get to finish when the daemon stops.
const shutdownTimeout = 5 * time.Second

// A Service runs until its context is done. If it returns an error, the daemon stops.
type Service func(context.Context) error

// Run runs the daemon's components and any extra services until ctx is done or one of them fails. If it returns
// cluster.ErrRestart, the caller should close the daemon and open a new one.
//
// The cluster stops last, so that it's still there for the agent's final reports and for in-flight requests.
func (d *Daemon) Run(ctx context.Context, extra ...Service) error {
	group, ctx := errgroup.WithContext(ctx)
	clusterCtx, stopCluster := context.WithCancel(context.WithoutCancel(ctx))
	defer stopCluster()

	var clusterErr error
	group.Go(func() error {
		clusterErr = d.node.Run(clusterCtx)
		return clusterErr
	})

	group.Go(func() error {
		defer stopCluster()
		return d.runServices(ctx, extra)
	})

	err := group.Wait()
	if errors.Is(clusterErr, cluster.ErrRestart) {
		// The cluster closes its port before it returns. The API's HTTPS server shares that port, so it may have failed
		// first, in which case err is that failure. Don't let it hide the restart.
		return clusterErr
	}
	return err
}

// runServices runs everything except the cluster.
func (d *Daemon) runServices(ctx context.Context, extra []Service) error {
	services := append([]Service{d.runAgent, d.WhenReady(d.snapshots.Run), d.Metrics.Run}, extra...)
	if d.Server != nil {
		services = append(services, d.serverServices()...)
	}

	group, ctx := errgroup.WithContext(ctx)
	for _, service := range services {
		group.Go(func() error { return service(ctx) })
	}
	return group.Wait()
}

// WhenReady returns a Service that starts service once the daemon is ready. A server is ready when it has replayed its
// Raft log and the cluster has been initialized. A worker is ready immediately.
func (d *Daemon) WhenReady(service Service) Service {
	return func(ctx context.Context) error {
		if !d.waitUntilReady(ctx) {
			return nil
		}
		return service(ctx)
	}
}

// waitUntilReady blocks until the daemon is ready, as described for WhenReady. It returns false if ctx is done first.
func (d *Daemon) waitUntilReady(ctx context.Context) bool {
	select {
	case <-d.Ready:
	case <-ctx.Done():
		return false
	}
	if d.Server == nil {
		return true
	}

	// A new cluster's state is empty until the first leader initializes it. That also creates the default workspace, so
	// wait for a change to the workspaces.
	for {
		view := d.view()
		if view.Cluster() != nil {
			return true
		}
		if err := view.Wait(ctx, state.TopicWorkspaces); err != nil {
			return false
		}
	}
}

// NewHTTPService returns a Service that runs server on l. When the service is stopped, in-flight requests get
// shutdownTimeout to finish.
func (d *Daemon) NewHTTPService(l net.Listener, server *http.Server) Service {
	return func(ctx context.Context) error {
		// When ctx is done, shut the server down gracefully, and close it by force if that takes too long.
		stopped := make(chan error, 1)
		stop := context.AfterFunc(ctx, func() {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
			defer cancel()

			err := server.Shutdown(ctx)
			if err == nil {
				err = d.API.Wait(ctx) // Shutdown doesn't wait for WebSockets
			}
			if errors.Is(err, context.DeadlineExceeded) {
				err = server.Close()
			}
			stopped <- err
		})

		err := server.Serve(l)
		shuttingDown := !stop() // stop returns false if the function above has already started
		if shuttingDown {
			return <-stopped
		}
		return fmt.Errorf("serve %s: %w", l.Addr(), err)
	}
}
