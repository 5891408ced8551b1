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
)

// serveWithRestarts runs the daemon, and restarts it when the node's role, address or clock changes.
//
// Under systemd, it returns and lets systemd start a new process, because the watchdog could kill this one during a
// slow restart. It restarts in place, with the configuration it has in memory, if there is no systemd or if the config
// file has become invalid and a new process would fail.
func serveWithRestarts(ctx context.Context, live *liveConfig, log *slog.Logger) error {
	defer context.AfterFunc(ctx, func() { sdNotify(log, systemd.SdNotifyStopping) })()
	if doctor.ThisHost().IsWSL() { // simulated GPUs may still work
		log.Error(doctor.WSLProblem)
	}

	for {
		err := serve(ctx, live, log)
		if !errors.Is(err, cluster.ErrRestart) {
			return err
		}

		log.Info("restarting berthd; containers keep running", "cause", err)
		underSystemd := os.Getenv("NOTIFY_SOCKET") != ""
		if ctx.Err() != nil || (underSystemd && live.checkNextStart(log)) {
			return nil
		}
	}
}

// serve runs the daemon until ctx is done or a component fails. It then stops accepting requests, and stops the agent
// and the leader's work, then Raft, and finally the components that those use. Containers keep running unless the host
// is shutting down.
func serve(ctx context.Context, live *liveConfig, log *slog.Logger) (err error) {
	c := live.current()
	unlock, err := lockDataDir(c.DataDir)
	if err != nil {
		return err
	}
	defer unlock()
	if err := waitForClock(ctx, c, log); err != nil || ctx.Err() != nil {
		return err
	}
	// Open the listeners first: if that fails, berthd hasn't changed anything else on the host yet.
	l, err := listen(&c, log)
	if err != nil {
		return err
	}
	defer l.close()
	if err := makePrivateDirs(c); err != nil {
		return err
	}
	if err := recordDirs(c); err != nil {
		log.Warn("failed to record run_dir; berthd clear will need the same run_dir setting", "error", err)
	}

	p := &components{config: c, live: live, log: log}
	defer func() { err = errors.Join(err, p.close()) }()
	if err := p.open(ctx); err != nil {
		return err
	}
	log.Info("berthd started", "version", version, "node", p.node, "data_dir", c.DataDir, "socket", l.control.Addr().String(),
		"pid", os.Getpid())

	services := slices.Concat(p.hostServices(), p.listenerServices(l))
	ended := make(chan error, 1)
	go func() { ended <- p.daemon.Run(ctx, services...) }()

	// Only wait for the agent before stopping containers. Another component may be stuck on a network mount that's
	// already gone.
	<-p.daemon.AgentStopped()
	if detached := context.WithoutCancel(ctx); isHostShuttingDown(detached) {
		p.stopContainers(detached)
	}
	return <-ended
}

// hostServices returns the background services that only run on a real host.
func (p *components) hostServices() []daemon.Service {
	return []daemon.Service{
		p.runtime.Supervise, p.guard.Run, p.runHostChecks, p.runACME, p.watchAddress, p.watchClock, p.notifySystemd,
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
	if d.Server != nil { // no limit on a worker: it only passes requests on, and the servers identify the callers
		connections = int(p.config.Limits.Connections)
	}
	for _, public := range l.public {
		all = append(all, d.NewHTTPService(connlimit.New(connections).Listen(public), d.API.Server(d.API.Handler())))
	}

	if l.metrics != nil {
		all = append(all, func(ctx context.Context) error { return l.metrics.Serve(ctx, d.Metrics.Handler()) })
	}
	return all
}
