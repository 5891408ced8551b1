package daemon

import (
	"fmt"

	"berth/api/health"
	"berth/cluster"
	"berth/cluster/trust"
	"berth/internal/message"
	"berth/model"
	"berth/state"
	"berth/state/snapshots"
)

// openWorker sets d up as a worker, which is a node that runs containers but holds no replica of the cluster's state.
func (d *Daemon) openWorker() (err error) {
	if d.worker, err = cluster.OpenWorker(d.config.Dir, d.componentLog("cluster")); err != nil {
		return err
	}

	// A cluster admin can promote a worker to a server, which then needs these addresses.
	d.worker.AllowPromotion(d.config.Cluster.Listen, d.config.Cluster.Advertise, d.config.CheckPromotion)

	d.node = d.worker
	d.agentClient = d.worker

	// A worker has no replicated state, so its view stays empty, there's nothing to snapshot, and it's ready at once.
	d.view = state.New().View
	d.snapshots = &snapshots.Schedule{}
	ready := make(chan struct{})
	close(ready)
	d.Ready = ready
	return nil
}

// workerOverview returns what "berth status" shows when it's run against a worker's control socket.
func (d *Daemon) workerOverview() model.Overview {
	stats := d.Agent.Stats()
	connected := d.worker.ConnectedServers()
	connErr := d.worker.ConnectionError()
	o := model.Overview{
		Server:   d.config.NodeID,
		Version:  d.config.Version,
		Role:     trust.Worker,
		Runs:     map[string]int{"here": stats.Runs},
		Warnings: []model.StatusWarning{},
	}

	if len(connected) == 0 {
		cause := "can't reach any server; existing runs continue, but new ones can't start"
		if connErr != nil {
			cause += fmt.Sprintf(" (%v)", connErr)
		}

		o.Warnings = append(o.Warnings, model.StatusWarning{
			Severity: model.SeverityError,
			Code:     model.WarningNoServer,
			Kind:     "cluster",
			Text:     message.Plain(cause),
		})
	}

	if command := d.Agent.AcceptCommand(); command != "" {
		o.Warnings = append(o.Warnings, model.StatusWarning{
			Severity: model.SeverityWarning,
			Code:     model.WarningHardwareWaiting,
			Kind:     "node",
			ID:       d.config.NodeID,
			Text: message.New("this node's new or changed hardware is unschedulable until a cluster admin accepts it").
				Advise("Run '`%s`' on a server", command),
		})
	}

	// A gang is a job that spans several nodes. Point out if gangs aren't using this node's fastest network interface.
	if problem := d.Agent.Facts().GangNetworkProblem(); problem.Message != "" {
		o.Warnings = append(o.Warnings, model.StatusWarning{
			Severity: model.SeverityInfo,
			Code:     model.WarningGangNetwork,
			Kind:     "node",
			ID:       d.config.NodeID,
			Text:     problem,
		})
	}

	for _, w := range d.warnings() {
		w.Kind = "node"
		w.ID = d.config.NodeID
		o.Warnings = append(o.Warnings, w)
	}

	// Sort the warnings by severity, and drop those that are just a consequence of another one.
	o.Warnings = health.Arrange(o.Warnings)
	return o
}
