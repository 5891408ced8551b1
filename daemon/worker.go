package daemon

import (
	"fmt"

	"berth/api/health"
	"berth/cluster"
	"berth/cluster/trust"
	"berth/model"
	"berth/state"
	"berth/state/backup"
)

func (d *Daemon) openWorker() (err error) {
	if d.worker, err = cluster.OpenWorker(d.config.Dir, d.logOf("cluster")); err != nil {
		return err
	}
	d.worker.AllowPromotion(d.config.Cluster.Listen, d.config.Cluster.Advertise, d.config.CheckPromotion)
	ready := make(chan struct{})
	close(ready)
	d.node, d.view, d.Ready, d.agentClient = d.worker, state.New().View, ready, d.worker
	d.snapshots = &backup.Schedule{} // a worker has no state to save
	return nil
}

// workerOverview is the answer of a worker's control socket to `berth status`.
func (d *Daemon) workerOverview() model.Overview {
	stats, connected, err := d.Agent.Stats(), d.worker.ConnectedServers(), d.worker.ConnectionError()
	o := model.Overview{Server: d.config.NodeID, Version: d.config.Version, Role: trust.Worker, Runs: map[string]int{"here": stats.Runs}, Warnings: []model.StatusWarning{}}
	if len(connected) == 0 {
		message := "no server can be reached: runs on this host go on, but no new ones start"
		if err != nil {
			message += fmt.Sprintf(" (%v)", err)
		}
		o.Warnings = append(o.Warnings, model.StatusWarning{Severity: model.SeverityError, Code: model.WarningNoServer, Kind: "cluster", Message: message})
	}
	if command := d.Agent.AcceptCommand(); command != "" {
		o.Warnings = append(o.Warnings, model.StatusWarning{Severity: model.SeverityWarning, Code: model.WarningHardwareWaiting, Kind: "node", ID: d.config.NodeID, Command: command,
			Message: "new or changed hardware of this host gets no runs until a cluster admin accepts it: run " + command + " on a server"})
	}
	if problem := d.Agent.Facts().GangNetworkProblem(); problem != "" {
		o.Warnings = append(o.Warnings, model.StatusWarning{Severity: model.SeverityInfo, Code: model.WarningGangNetwork, Kind: "node", ID: d.config.NodeID, Message: problem})
	}
	for _, w := range d.warnings() {
		o.Warnings = append(o.Warnings, model.StatusWarning{Severity: w.Severity, Code: w.Code, Reason: w.Reason, Kind: "node", ID: d.config.NodeID, Message: w.Message})
	}
	o.Warnings = health.Arrange(o.Warnings)
	return o
}
