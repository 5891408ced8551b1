package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"berth/internal/gate"
	"berth/internal/words"
	"berth/model"
)

// During a rolling upgrade, servers run different berthd releases but must apply the same log. The cluster version
// determines which commands and fields the log and the state may contain. It's raised only once every node supports
// the new version.

// Version is the newest cluster version that this binary supports.
const Version = gate.Version

// RaiseVersion raises the cluster version if all nodes support the new one. The version never goes down.
type RaiseVersion struct {
	To uint64 `cbor:"1,keyasint"`
	// Release is the leader's berthd release. A berthd that's too old for this entry mentions it in its error message.
	Release string `cbor:"480,keyasint,omitempty"`
}

func (c *RaiseVersion) apply(t *entryTx) error {
	old := t.cluster()
	if c.To <= old.Version {
		return nil
	}
	if obstacles := t.view().VersionObstacles(c.To); obstacles != "" {
		return model.Errorf(model.CodeConflict, "can't upgrade to cluster version %d yet", c.To).
			Advise("First, %s", obstacles)
	}

	// requireSupport shuts this server down if its binary is too old, so it must come after the check for obstacles.
	// That way a server that was just downgraded keeps running: it counts as an obstacle itself, so it rejects the
	// entry above, like all the other servers.
	if err := t.requireSupport(c.To, c.Release); err != nil {
		return err
	}

	cluster := *old
	cluster.Version = c.To
	cluster.ModifyIndex = t.index
	clusters.Put(t, &cluster)
	t.addEventOf("cluster.updated", &cluster, "",
		fmt.Sprintf("cluster %s upgraded to cluster version %d; nodes can't roll back to a berthd that doesn't support it", cluster.Name, c.To))
	return nil
}

// requireSupport checks that this binary supports a cluster version. If it doesn't, requireSupport sets and returns
// t.fatal, which shuts down this server.
func (t *entryTx) requireSupport(version uint64, release string) error {
	if version > Version {
		t.fatal = &gate.NewerDataError{Data: "the Raft log", Release: release, Version: version}
	}
	return t.fatal
}

// VersionObstacles returns what an operator must do before the cluster can move to a version, or "" if nothing is in
// the way. An unreachable node is an obstacle even if it has reported support for the version, because it may have been
// rolled back since.
func (v View) VersionObstacles(version uint64) string {
	var outdated, unreachable []string
	for n := range v.Nodes() {
		if n.Facts.ClusterVersion < version {
			outdated = append(outdated, n.Name)
		} else if !n.Reachable {
			unreachable = append(unreachable, n.Name)
		}
	}

	var steps []string
	if len(outdated) > 0 {
		steps = append(steps, "upgrade berthd on "+listNodes(outdated))
	}
	if len(unreachable) > 0 {
		steps = append(steps, "start or remove "+listNodes(unreachable))
	}
	if v.Cluster().HoldsVersion {
		steps = append(steps, "release the version hold with `berth admin cluster set --hold-version=false`")
	}
	return strings.Join(steps, "; ")
}

// maxListedNodes limits how many node names listNodes includes.
const maxListedNodes = 10

// listNodes sorts names in place, and joins them for use in a message.
func listNodes(names []string) string {
	slices.Sort(names)
	if omitted := len(names) - maxListedNodes; omitted > 0 {
		return fmt.Sprintf("%s and %s", strings.Join(names[:maxListedNodes], ", "), words.Count(omitted, "more node"))
	}
	return strings.Join(names, ", ")
}

// DescribeUpgrade explains what an unfinished upgrade is waiting for. It returns "" if no node supports a newer version
// than the cluster's.
func (v View) DescribeUpgrade() string {
	var newest *model.Node
	for n := range v.Nodes() {
		if n.Facts.ClusterVersion <= v.Cluster().Version {
			continue
		}
		if newest == nil || n.Facts.ClusterVersion > newest.Facts.ClusterVersion {
			newest = n
		}
	}
	if newest == nil {
		return ""
	}

	to := newest.Facts.ClusterVersion
	return fmt.Sprintf("upgrade to berthd %s is incomplete: the cluster is still at version %d, "+
		"so new features are disabled and you can still roll back. To reach version %d, %s",
		newest.Facts.Version, v.Cluster().Version, to, v.nextUpgradeStep(to))
}

// nextUpgradeStep returns advice on what to do next so that the cluster reaches a version.
func (v View) nextUpgradeStep(version uint64) string {
	return cmp.Or(v.VersionObstacles(version), "wait a moment")
}

// FitToVersion prepares a command and its caller for the log. The log must not contain fields from a newer cluster
// version, because an older server would shut down on reading them. Such fields are silently removed from commands
// sent by nodes or by berthd itself. A user gets an error instead, unless the field is optional. If the whole command
// is too new, every caller gets an error.
func (v View) FitToVersion(cmd Command, by Caller) (Command, Caller, error) {
	cluster := v.Cluster()
	if cluster == nil {
		if first, isFirst := cmd.(*InitCluster); isFirst {
			fitted := *first
			fitted.KeepsWork = first.Version >= new(LiftRetention).SinceVersion()
			return &fitted, by, nil
		}
		cluster = &model.Cluster{Version: 1} // until the cluster is initialized, allow only the oldest version
	}

	fromUser := by.Role != model.RoleNode && by.Role != model.RoleSystem
	by.ChecksNames = fromUser
	by.AuditsChanges = fromUser
	by.IgnoresProse = true

	// gate.Remove strips the fields that are too new and lists them. If the whole value is too new, it lists that
	// instead, and returns nil for the value.
	cmd, removed := gate.Remove(cmd, cluster.Version)
	by, removedFromCaller := gate.Remove(by, cluster.Version)
	commandTooNew := cmd == nil
	for _, f := range append(removed, removedFromCaller...) {
		userNeedsField := fromUser && !f.IsOptional
		if commandTooNew || userNeedsField {
			if v.Cluster() == nil {
				return nil, by, errNotInitialized()
			}
			return nil, by, model.Errorf(model.CodeConflict,
				"%s requires cluster version %d, but this cluster is at version %d", f.Name, f.Since, cluster.Version).
				Advise("First, %s", v.nextUpgradeStep(f.Since))
		}
	}
	return cmd, by, nil
}

func errNotInitialized() error {
	return model.Errorf(model.CodeUnavailable, "the cluster is still initializing").Advise("Try again in a moment")
}

// fitRow returns a row without the fields that belong to newer cluster versions, or nil if the row's whole table does.
// This way servers with different binaries write the same rows, and can read each other's snapshots.
func (t *entryTx) fitRow(row any) any {
	if t.atNewestVersion || !gate.HasFeatures(row) {
		return row
	}

	// When the row is the cluster itself, this write may be raising the version, so use the version in the row.
	version := uint64(1)
	if cluster, ok := row.(*model.Cluster); ok {
		version = cluster.Version
	} else if cluster := t.cluster(); cluster != nil {
		version = cluster.Version
	}

	row, _ = gate.Remove(row, version)
	return row
}
