package main

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"

	"berth/agent"
	"berth/agent/devices"
	"berth/agent/guard"
	"berth/cluster"
	"berth/daemon"
	"berth/daemon/config"
	"berth/gpu"
	"berth/internal/retry"
	"berth/metrics"
	"berth/model"
	"berth/runtime/containerd"
	"berth/runtime/network"
	"berth/runtime/volume"
)

// components holds the daemon and everything it needs from the real host, such as GPUs, containerd, disks and
// networks. The fields are in the order in which open creates them.
type components struct {
	// config is the configuration as of startup. For the current values of reloadable keys, use live.
	config config.Config

	// failures counts the retries that fail, as they are written to log.
	failures retry.Failures

	live    *liveConfig
	log     *slog.Logger
	node    string // this node's ID
	gpus    gpu.Driver
	runtime *containerd.HostRuntime
	storage storage
	volumes *volume.Volumes
	caches  *volume.Volumes
	network *network.Networks
	daemon  *daemon.Daemon
	guard   *guard.Supervisor // watches the process that stops containers at their deadlines if berthd is down

	certificates certificates
	hostChecks   []*hostCheck
}

// open creates and connects all components without running them. The caller must call close, even if open fails.
func (p *components) open(ctx context.Context) (err error) {
	p.certificates.metrics = metricsCertificate(p.config.Metrics)
	if p.node, err = cluster.LoadNodeID(p.config.DataDir); err != nil {
		return err
	}

	facts, err := nodeFacts(p.config)
	if err != nil {
		return err
	}

	if p.gpus, err = p.openGPUs(); err != nil {
		return err
	}
	if p.runtime, err = openRuntime(ctx, p.config, daemon.ComponentLog(p.log, "runtime")); err != nil {
		return err
	}

	if p.storage, err = openStorage(p.config, facts.StorageMiB, daemon.ComponentLog(p.log, "volumes")); err != nil {
		return err
	}
	p.volumes = p.storage.volumes

	if p.caches, err = openCaches(p.config, daemon.ComponentLog(p.log, "caches")); err != nil {
		return err
	}
	if p.network, err = openNetworks(ctx, p.config, daemon.ComponentLog(p.log, "network")); err != nil {
		return err
	}

	if p.daemon, err = daemon.Open(p.daemonConfig()); err != nil {
		return err
	}
	if err := p.openACME(ctx); err != nil {
		return err
	}
	p.hostChecks = p.newHostChecks()
	if p.guard, err = openGuard(ctx, p.config, daemon.ComponentLog(p.log, "guard")); err != nil {
		return err
	}

	// Hand the host's components to the daemon.
	host := daemon.Host{
		Warnings: p.hostWarnings,
		Metrics: metrics.Config{
			DCGM:  metrics.DCGMNames(p.config.Metrics.DCGM),
			Disks: p.diskMetrics,
			Guard: p.guardMetrics,
		},
	}

	if host.Agent, err = p.agentConfig(ctx, facts); err != nil {
		return err
	}
	if err := p.configureAPI(&host); err != nil {
		return err
	}
	return p.daemon.Attach(host)
}

// raftLogSpace is the disk space, in bytes, reserved for the Raft log to grow into. Raft can't truncate its log on a
// full disk, because it has to write a snapshot first.
const raftLogSpace = 64 << 20

// daemonConfig returns the settings that daemon.Open needs. The rest are passed to Attach later.
func (p *components) daemonConfig() daemon.Config {
	c := p.config
	return daemon.Config{
		Dir:      c.DataDir,
		NodeID:   p.node,
		Name:     nodeName(c),
		Version:  version,
		Log:      p.log,
		Failures: &p.failures,
		Now:      wallClock,
		Boottime: boottime,
		Cluster: cluster.Config{
			Listen:         c.TLSListen,
			Advertise:      c.TLSAdvertise,
			WebCertificate: p.certificates.forAPI(c.TLS),
			MaxConnections: int(c.Limits.Connections),
			LogSpace:       raftLogSpace,
			RaftMultiplier: int(c.Cluster.RaftMultiplier),
		},
		LoadServerSettings: func() (daemon.ServerSettings, error) {
			prepared, err := prepareConfig(c, true /* isServer */)
			p.certificates.api.Store(prepared.certificate) // prepareConfig has also loaded the API's certificate
			return prepared.server, err
		},
		CheckPromotion: func() error { return checkServerConfig(p.live.current()) },
	}
}

// agentConfig returns the configuration of the agent, which runs this node's containers. As a side effect, it moves the
// published ports of running containers to the node's current address.
func (p *components) agentConfig(ctx context.Context, facts model.NodeFacts) (agent.Config, error) {
	c := p.config
	settings := agentSettings(c)
	ports, err := c.Network.ParsePortRange()
	if err != nil {
		return agent.Config{}, err
	}

	publish := &publishAddress{sourceAddress: sourceAddress{config: c}, hasOtherNodes: p.daemon.HasOtherNodes}
	replace := replaceLostAddress(publish.get())
	if err := p.network.MovePorts(ctx, replace); err != nil {
		p.log.Warn("failed to update published ports; running containers may still use the node's old address",
			"error", err)
	}

	diskSpace, err := p.diskSpace()
	if err != nil {
		return agent.Config{}, err
	}

	healthChecker, err := p.newHealthChecker()
	if err != nil {
		return agent.Config{}, err
	}

	env, err := c.LoadEnv()
	if err != nil {
		return agent.Config{}, err
	}

	source := &sourceAddress{config: c}
	return agent.Config{
		CacheDir: assignmentsDir(c),
		Runtime:  p.runtime,
		Volumes:  p.volumes,
		Networks: p.network,
		Firewall: p.network,
		Env:      env,
		Guard:    p.guard.Client,
		Devices: devices.Config{
			GPU:                p.gpus,
			Tolerate:           settings.Tolerate,
			CgroupParent:       c.Containerd.CgroupParent,
			HealthChecker:      healthChecker,
			TestsAutomatically: c.GPU.HealthCheck,
		},
		Facts:            facts,
		Storage:          p.storage.offer,
		Backups:          p.storage.backups,
		Caches:           p.cacheDisk(),
		DiskSpace:        diskSpace,
		Shares:           settings.Shares,
		HubCaches:        settings.HubCaches,
		RDMA:             c.RDMA.ForAgent(),
		GangAddress:      source.forGangs,
		GangPort:         int(c.Network.GangPort),
		Publish:          agent.PublishRange{Address: publish.get, Replace: replace, First: ports[0], Last: ports[1]},
		Images:           settings.Images,
		MaxLogBytes:      settings.MaxLogBytes,
		DNSProblem:       p.network.DNSProblem,
		DiskProblem:      watchDisk(c.DataDir),
		ImageBytes:       p.imageBytes,
		Interfaces:       findInterfaces,
		Crash:            crashPoint(), // nil except in test builds
		OnClusterVersion: p.onClusterVersion,
	}, nil
}

// close closes the components that open has created, in reverse order.
func (p *components) close() error {
	var errs []error
	if p.daemon != nil {
		errs = append(errs, p.daemon.Close())
	}
	if p.caches != nil {
		errs = append(errs, p.caches.Close())
	}
	if p.volumes != nil {
		errs = append(errs, p.volumes.Close())
	}
	if p.runtime != nil {
		errs = append(errs, p.runtime.Close())
	}
	if p.gpus != nil {
		errs = append(errs, p.gpus.Close())
	}
	return errors.Join(errs...)
}

// assignmentsDir returns the directory in which the agent caches its assignments, the work that the servers gave it.
func assignmentsDir(c config.Config) string { return filepath.Join(c.RunDir, "assignments") }
