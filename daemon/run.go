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

// shutdownTimeout bounds the time that open requests get when the daemon stops.
const shutdownTimeout = 5 * time.Second

// Service works until its context ends. An error ends the daemon.
type Service func(context.Context) error

// Run runs the components and further services until ctx ends or one of them fails. After cluster.ErrRestart, the caller
// closes the daemon and opens a new daemon. The cluster ends last, so that the agent's last reports and the answers
// to open requests still reach it.
func (d *Daemon) Run(ctx context.Context, further ...Service) error {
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
		return d.runServices(ctx, further)
	})

	err := group.Wait()
	if errors.Is(clusterErr, cluster.ErrRestart) {
		return clusterErr // the cluster has closed its port before, so the API there may have failed first
	}
	return err
}

// runServices runs all components except the cluster, which they use.
func (d *Daemon) runServices(ctx context.Context, further []Service) error {
	all := append([]Service{d.runAgent, d.WhenReady(d.snapshots.Run), d.Metrics.Run}, further...)
	if d.Server != nil {
		all = append(all, d.serverServices()...)
	}
	group, ctx := errgroup.WithContext(ctx)
	for _, service := range all {
		group.Go(func() error { return service(ctx) })
	}
	return group.Wait()
}

// WhenReady delays a service until this server has replayed its log, and the state has a cluster. On a worker there is
// no delay.
func (d *Daemon) WhenReady(service Service) Service {
	return func(ctx context.Context) error {
		if !d.waitUntilReady(ctx) {
			return nil
		}
		return service(ctx)
	}
}

// waitUntilReady returns false if ctx ends first.
func (d *Daemon) waitUntilReady(ctx context.Context) bool {
	select {
	case <-d.Ready:
	case <-ctx.Done():
		return false
	}
	for view := d.view(); d.Server != nil && view.Cluster() == nil; view = d.view() {
		if view.Wait(ctx, state.TopicWorkspaces) != nil {
			return false
		}
	}
	return true
}

// NewHTTPService returns a service that answers requests until ctx ends. Open requests then get
// shutdownTimeout.
func (d *Daemon) NewHTTPService(l net.Listener, server *http.Server) Service {
	return func(ctx context.Context) error {
		stopped := make(chan error, 1)
		stop := context.AfterFunc(ctx, func() {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
			defer cancel()

			err := server.Shutdown(ctx)
			if err == nil {
				err = d.API.Wait(ctx)
			}
			if errors.Is(err, context.DeadlineExceeded) {
				err = server.Close()
			}
			stopped <- err
		})

		err := server.Serve(l)
		if !stop() { // ctx has ended
			return <-stopped
		}
		return fmt.Errorf("serve %s: %w", l.Addr(), err)
	}
}
