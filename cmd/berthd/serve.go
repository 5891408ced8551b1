package main

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"slices"

	systemd "github.com/coreos/go-systemd/v22/daemon"

	"berth/daemon"
	"berth/internal/connlimit"
)

// serve runs the daemon until ctx ends or a component fails. The daemon stops in order:
// no new requests, then the agent and the leader's work, then Raft, then the components
// that these use. Containers continue, unless the host shuts down.
func serve(ctx context.Context, live *liveConfig, log *slog.Logger) (err error) {
	c := live.current()
	unlock, err := lockDataDir(c.DataDir)
	if err != nil {
		return err
	}
	defer unlock()
	// Open the listeners first: if that fails, berthd hasn't changed anything else on the host yet.
	l, err := listen(c, log)
	if err != nil {
		return err
	}
	defer l.close()
	if err := makePrivateDirs(c); err != nil {
		return err
	}
	if err := recordDirs(c); err != nil {
		log.Warn("berthd clear will need the same run_dir as this berthd", "error", err)
	}
	p := &components{config: c, live: live, log: log}
	defer func() { err = errors.Join(err, p.close()) }()
	if err := p.open(ctx); err != nil {
		return err
	}
	log.Info("berthd runs", "version", version, "node", p.node, "data_dir", c.DataDir, "socket", l.control.Addr().String(),
		"pid", os.Getpid())
	err = p.daemon.Run(ctx, slices.Concat(p.hostServices(), p.listenerServices(l))...)
	if detached := context.WithoutCancel(ctx); isHostShuttingDown(detached) {
		stopContainers(detached, p.runtime, log)
	}
	return err
}

// hostServices returns the services that work with the host.
func (p *components) hostServices() []daemon.Service {
	return []daemon.Service{
		p.runtime.Supervise, p.guard.Run, p.runHostChecks, p.runACME, p.watchAddress, p.notifySystemd,
		func(ctx context.Context) error { return p.live.run(ctx, p.log, p.applyConfig) },
		func(ctx context.Context) error { return runWatchdog(ctx, p.log, p.checkAlive) },
	}
}

// listenerServices returns a service for each listener.
func (p *components) listenerServices(l *listeners) []daemon.Service {
	d := p.daemon
	control := d.API.Server(d.API.Handler())
	control.ConnContext = identifyCaller(p.log)
	all := []daemon.Service{d.NewHTTPService(l.control, control)}
	connections := 0
	if d.Server != nil { // a worker passes requests on to servers, which know the callers
		connections = int(p.config.Limits.Connections)
	}
	for _, public := range l.public {
		all = append(all, d.NewHTTPService(connlimit.New(connections).Listen(public), d.API.Server(d.API.Handler())))
	}
	if l.ssh != nil {
		all = append(all, d.WhenReady(p.serveSSH(l.ssh)))
	}
	if l.metrics != nil {
		all = append(all, func(ctx context.Context) error { return l.metrics.Serve(ctx, d.Metrics.Handler()) })
	}
	return all
}

// notifySystemd reports to systemd when the daemon is ready, and logs when the daemon stops.
func (p *components) notifySystemd(ctx context.Context) error {
	select {
	case <-p.daemon.Ready:
		sdNotify(p.log, systemd.SdNotifyReady)
	case <-ctx.Done():
	}
	<-ctx.Done()
	p.log.Info("berthd stops; containers go on", "cause", context.Cause(ctx))
	return nil
}

// checkAlive returns an error if the daemon can't do its work any more.
func (p *components) checkAlive(ctx context.Context) error {
	if c := p.daemon.Server; c != nil && c.Status().Role == "shutdown" {
		return errors.New("raft has stopped")
	}
	return ctx.Err()
}
