package agent

import (
	"berth/internal/gate"
	"berth/model"
)

// The cluster version says which fields all servers know. It rises after an upgrade of the cluster. gate.Version is the
// highest version that this berthd supports.

// followClusterVersion stores the cluster version that a server has sent with the assignments. When the version rises,
// the agent restarts and so reports everything again, with the fields that fitReport has left out until then.
func (a *Agent) followClusterVersion(version uint64) error {
	if version > gate.Version { // this agent would ignore parts of its assignments
		return &gate.NewerDataError{Data: "the cluster state", Version: version}
	}

	before := a.clusterVersion.Load()
	if version <= before {
		return nil
	}

	a.clusterVersion.Store(version)
	if a.cfg.OnClusterVersion != nil {
		a.cfg.OnClusterVersion(version)
	}
	if before > 0 {
		return errUpgraded
	}
	return nil
}

// fitReport returns a report without the values that older servers of the cluster don't know.
func (a *Agent) fitReport(report model.Report) model.Report {
	if version := a.clusterVersion.Load(); version > 0 {
		report, _ = gate.Remove(report, version)
	}
	return report
}
