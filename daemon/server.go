package daemon

import (
	"context"
	"sync"

	"berth/cluster"
	"berth/cluster/gpuhistory"
	"berth/cluster/leader"
	"berth/cluster/notify/send"
	"berth/cluster/recovery"
	"berth/cluster/transfer"
	"berth/internal/keyset"
	"berth/model"
	"berth/packaging"
	"berth/state"
	"berth/state/snapshots"
)

// newClusterName is a new cluster's name until it's changed with "berth admin cluster set".
const newClusterName = "berth"

// ServerSettings are the settings that can be changed on a running server.
type ServerSettings struct {
	History   leader.HistoryConfig
	Snapshots snapshots.ScheduleConfig
	BackupDir string      // empty if backups.dir isn't set
	Sender    send.Sender // delivers notifications
}

// NewLeader returns the component that runs while this server is the leader. It completes c with the built-in templates
// and with the settings that a new cluster starts with.
func NewLeader(clusterName string, c leader.Config) *leader.Leader {
	c.Templates = packaging.Templates()
	c.NewCluster = state.InitCluster{Name: clusterName, AutoAccept: model.AutoAcceptNever}
	return leader.New(c)
}

// openServer sets d up as a server, which is a node that holds a replica of the cluster's state and can be elected
// leader.
func (d *Daemon) openServer() error {
	settings, err := d.config.LoadServerSettings()
	if err != nil {
		return err
	}

	d.settings.Store(&settings)
	d.notifier.Log = d.componentLog("notify")
	d.notifier.Send = d.sendNotification
	d.storeWriter = recovery.Writer{Now: d.config.Now, Log: d.componentLog("snapshots")}
	d.backupDir = recovery.Directory{
		Path:     func() string { return d.settings.Load().BackupDir },
		DataDir:  d.config.Dir,
		IsLeader: d.isLeader,
		Log:      d.componentLog("backups"),
	}

	// The cluster's configuration refers to the leader, so the leader is created first. Its callbacks only use d.Server
	// later, once the cluster is running.
	d.leader = NewLeader(newClusterName, leader.Config{
		Log:      d.config.Log,
		History:  settings.History,
		Now:      d.config.Now,
		Boottime: d.config.Boottime,
		Keys:     func() keyset.Source { return d.Server },
		Notify:   func(ctx context.Context) { d.notifier.Run(ctx, d.Server) },
		OnPanic:  func(what string, value any) { d.Server.Panics.Record(what, value) },
	})

	d.gpuHistory = gpuhistory.Open(d.config.Dir, d.componentLog("gpu-history"))
	if d.Server, err = cluster.Open(d.clusterConfig()); err != nil {
		return err
	}

	d.node = d.Server
	d.view = d.Server.View
	d.Ready = d.Server.Ready()
	d.agentClient = d.Server.AgentServer(d.config.NodeID)

	currentTerm := func() uint64 { return d.Server.Status().Term }
	d.snapshots = snapshots.NewSchedule(settings.Snapshots, d.componentLog("snapshots"), d.view, currentTerm)
	return nil
}

// clusterConfig returns Config.Cluster, completed with the daemon's settings and components.
func (d *Daemon) clusterConfig() cluster.Config {
	c := d.config.Cluster
	c.Dir = d.config.Dir
	c.NodeID = d.config.NodeID
	c.Name = d.config.Name
	c.Version = d.config.Version
	c.Now = d.config.Now
	c.Log = d.componentLog("cluster")
	c.GPUHistory = d.gpuHistory.Export
	c.OnEvents = d.logEvents
	c.Prepare = d.leader.Prepare
	c.OnHeartbeat = d.leader.RecordHeartbeat
	c.RunLeader = d.runLeader
	if c.Store == nil {
		c.Store = state.New()
	}
	return c
}

// runLeader runs the leader for one Raft term, along with the background loops that only the leader runs. The loops
// write snapshots to the backup store, watch the backup bucket, and complete any recovery from a backup.
func (d *Daemon) runLeader(ctx context.Context, term uint64) error {
	var loops sync.WaitGroup
	defer loops.Wait()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	loops.Go(func() { d.storeWriter.Run(ctx, d.Server, term) })
	loops.Go(func() { recovery.WatchBucket(ctx, d.Server) })
	loops.Go(func() { recovery.Finish(ctx, d.Server, d.componentLog("recovery")) })
	return d.leader.Run(ctx, d.Server, term)
}

func (d *Daemon) isLeader() bool { return d.Server.Status().Leader == d.config.NodeID }

// serverServices returns the services that only a server runs.
func (d *Daemon) serverServices() []Service {
	node := d.config.NodeID
	recorder := &gpuhistory.Recorder{
		Store:   d.gpuHistory,
		Cluster: d.Server,
		NodeID:  node,
		Now:     d.config.Now,
		Log:     d.componentLog("gpu-history"),
	}

	transfers := &transfer.Driver{
		Cluster:  d.Server,
		NodeID:   node,
		Now:      d.config.Now,
		Log:      d.componentLog("transfers"),
		OnPanic:  d.Server.Panics.Record,
		IsLeader: d.isLeader,
	}

	watchBackupDir := func(ctx context.Context) error { return d.backupDir.Run(ctx, d.Server) }
	services := []Service{
		d.API.Run,
		d.WhenReady(d.API.SaveSetups),
		d.WhenReady(recorder.Run),
		d.WhenReady(transfers.Run),
		d.WhenReady(watchBackupDir),
	}

	// The listener is nil unless this server offers the API to other machines over HTTPS.
	if listener := d.Server.WebListener(); listener != nil {
		server := d.API.Server(d.API.RemoteHandler())
		services = append(services, d.NewHTTPService(listener, server))
	}
	return services
}

// SetServerSettings changes the settings of a running server. It must not be called on a worker.
func (d *Daemon) SetServerSettings(s ServerSettings) {
	d.settings.Store(&s)
	d.leader.SetHistory(s.History)
	d.snapshots.SetConfig(s.Snapshots)
}

func (d *Daemon) sender() *send.Sender { return &d.settings.Load().Sender }

func (d *Daemon) sendNotification(ctx context.Context, url, signingSecret model.Secret, m send.Message) error {
	if d.config.Send != nil {
		return d.config.Send(ctx, url, signingSecret, m)
	}
	return d.sender().Send(ctx, url, signingSecret, m)
}
