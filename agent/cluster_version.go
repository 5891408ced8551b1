package agent

import (
	"berth/internal/gate"
	"berth/model"
)

// The cluster version is the newest data format that every server understands. It goes up after the cluster is
// upgraded. Package gate tracks which fields need which version, and gate.Version is the highest version that this
// berthd supports.

// followClusterVersion records the cluster version that a server sent with the assignments. If the version went up, it
// returns errUpgraded. That makes the agent restart and report everything again, this time including the fields that
// downgradeReport had been removing.
func (a *Agent) followClusterVersion(version uint64) error {
	if version > gate.Version {
		// This agent would silently ignore the parts of its assignments that it doesn't understand.
		return &gate.NewerDataError{Data: "the cluster state", Version: version}
	}

	previous := a.clusterVersion.Load()
	if version <= previous {
		return nil
	}

	a.clusterVersion.Store(version)
	if a.cfg.OnClusterVersion != nil {
		a.cfg.OnClusterVersion(version)
	}

	// Learning the version for the first time isn't an upgrade.
	if previous == 0 {
		return nil
	}
	return errUpgraded
}

// downgradeReport returns report without the values that the cluster's older servers don't understand.
func (a *Agent) downgradeReport(report model.Report) model.Report {
	// The version is 0 until a server has sent it.
	if version := a.clusterVersion.Load(); version > 0 {
		report, _ = gate.Remove(report, version)
	}
	return report
}
