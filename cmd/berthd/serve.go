package main

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"slices"

	systemd "github.com/coreos/go-systemd/v22/daemon"

	"berth/agent/doctor"
	"berth/cluster"
	"berth/daemon"
	"berth/internal/connlimit"
	"berth/internal/message"
)

// serveWithRestarts runs the daemon, and restarts it when the node's role, address or clock changes.
//
// Under systemd, it restarts by returning nil, so that systemd starts a new process. The watchdog could kill this one
// during a slow restart. In two cases it restarts within this process instead, with the configuration it has in memory:
// if there is no systemd, and if the config file has become invalid, which would make a new process fail.
func serveWithRestarts(ctx context.Context, live *liveConfig, log *slog.Logger) error {
	cancelNotify := context.AfterFunc(ctx, func() { sdNotify(log, systemd.SdNotifyStopping) })
	defer cancelNotify()

	if doctor.ThisHost().IsWSL() { // not fatal, since simulated GPUs may still work
		log.Error(doctor.WSLProblem)
	}

	// berthd can't start containers from inside an unprivileged one. That isn't fatal either, because a server can
	// still vote and serve the API.
	containerProblem := doctor.ThisHost().ContainerProblem()
	unprivileged := containerProblem.Message != ""
	if unprivileged {
		log.Error(containerProblem.Message)
	}

	for {
		err := serve(ctx, live, log)
		if !errors.Is(err, cluster.ErrRestart) {
			if err != nil && unprivileged { // that's the likely cause
				return message.Errorf("%s (%w)", containerProblem.Brief(), err).Advise("%s", containerProblem.Advice)
			}
			return err
		}

		log.Info("restarting berthd; containers keep running", "cause", err)
		if ctx.Err() != nil {
			return nil
		}
		underSystemd := os.Getenv("NOTIFY_SOCKET") != ""
		if underSystemd && live.checkNextStart(log) {
			return nil // systemd starts the new process
		}
	}
}

// serve runs the daemon until ctx is done or a component fails. It first lets users' services finish their responses,
// and then shuts down in this order: the API, the agent (which manages this node's containers) and the leader's
// background work, Raft, and finally the components that they depend on. Containers keep running unless the host is
// shutting down.
func serve(ctx context.Context, live *liveConfig, log *slog.Logger) (err error) {
	c := live.current()
	unlock, err := openDataDir(ctx, c, log)
	if err != nil {
		return err
	}
	defer unlock()

	if err := waitForClock(ctx, c, log); err != nil {
		return err
	}
	if ctx.Err() != nil {
		return nil
	}

	// Open the listeners first. If that fails, berthd hasn't changed anything else on the host yet.
	listeners, err := listen(&c, log)
	if err != nil {
		return err
	}
	defer listeners.close()

	if err := makePrivateDirs(c); err != nil {
		return err
	}
	if err := recordDirs(c); err != nil {
		log.Warn("failed to record run_dir; berthd clear will need the same run_dir setting", "error", err)
	}

	p := &components{config: c, live: live}
	p.log = p.failures.Watch(log)
	defer func() { err = errors.Join(err, p.close()) }()
	if err := p.open(ctx); err != nil {
		return err
	}
	log.Info("berthd started", "version", version, "node", p.node, "data_dir", c.DataDir,
		"socket", listeners.control.Addr().String(), "pid", os.Getpid())

	services := slices.Concat(p.hostServices(), p.listenerServices(listeners))
	done := make(chan error, 1)
	go func() { done <- p.runDaemon(ctx, services) }()

	// This blocks for as long as the daemon runs. Once the agent has stopped, stop the containers if necessary without
	// waiting for the rest of the daemon, which may be stuck on a network mount that's already gone.
	<-p.daemon.AgentStopped()
	shutdownCtx := context.WithoutCancel(ctx)
	if isHostShuttingDown(shutdownCtx) {
		p.stopContainers(shutdownCtx)
	}
	return <-done
}

// runDaemon runs the daemon until it fails, or until ctx is done and users' containers have finished the responses
// that they're sending. services are the daemon's own background loops. They all keep running until then, including
// the one that resets systemd's watchdog.
func (p *components) runDaemon(ctx context.Context, services []daemon.Service) error {
	runCtx, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	defer stop(nil)

	cancelFinish := context.AfterFunc(ctx, func() {
		p.daemon.FinishResponses(runCtx)
		stop(context.Cause(ctx))
	})
	defer cancelFinish()

	return p.daemon.Run(runCtx, services...)
}

// hostServices returns the background services that only run on a real host, and not on a simulated node.
func (p *components) hostServices() []daemon.Service {
	return []daemon.Service{
		p.runtime.Supervise,
		p.guard.Run,
		p.runHostChecks,
		p.runACME,
		p.watchAddress,
		p.watchClock,
		p.notifySystemd,
		func(ctx context.Context) error { return p.live.run(ctx, p.log, p.applyConfig) },
		func(ctx context.Context) error { return runWatchdog(ctx, p.log, p.checkAlive) },
	}
}

// listenerServices returns a service for each listener.
func (p *components) listenerServices(l *listeners) []daemon.Service {
	d := p.daemon
	controlServer := d.API.Server(d.API.Handler())
	controlServer.ConnContext = identifyCaller(p.log)
	services := []daemon.Service{d.NewHTTPService(l.control, controlServer)}

	// Only servers limit connections. Workers just forward requests to the servers, which identify the callers.
	maxConnections := 0 // no limit
	if d.Server != nil {
		maxConnections = int(p.config.Limits.Connections)
	}
	for _, public := range l.public {
		limited := connlimit.New(maxConnections).Listen(public)
		server := d.API.Server(d.API.Handler())
		services = append(services, d.NewHTTPService(limited, server))
	}

	if l.metrics != nil {
		services = append(services, func(ctx context.Context) error { return l.metrics.Serve(ctx, d.Metrics.Handler()) })
	}
	return services
}
