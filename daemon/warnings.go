package daemon

import (
	"fmt"
	"slices"
	"time"

	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
	"berth/state/snapshots"
)

// warnings returns all problems that only this daemon knows, for berth status on any server and for the metrics.
func (d *Daemon) warnings() []model.StatusWarning {
	all := slices.Concat(d.componentWarnings(), d.Metrics.Trends())
	if d.hostWarnings != nil {
		all = append(all, d.hostWarnings()...)
	}
	return all
}

// NewWarnings returns a warning for each message that isn't empty.
func NewWarnings(code string, severity model.Severity, messages ...string) (all []model.StatusWarning) {
	for _, text := range messages {
		if text != "" {
			all = append(all, model.StatusWarning{Severity: severity, Code: code, Text: message.Plain(text)})
		}
	}
	return all
}

// componentWarnings returns the problems that the components have in their memory.
func (d *Daemon) componentWarnings() []model.StatusWarning {
	all := NewWarnings("snapshot_failed", model.SeverityError, d.snapshots.Warnings()...)
	if d.Server == nil {
		return all
	}
	return slices.Concat(all,
		NewWarnings("server_without_leader", model.SeverityError, d.leaderWarning()),
		NewWarnings("server_refused", model.SeverityError, d.Server.RefusedServers()...),
		NewWarnings("rule_failed", model.SeverityError, d.Server.Panics.Warning()),
		d.storeWarnings(),
		NewWarnings("history_kept", model.SeverityError, d.historyWarning()))
}

// storeWarnings returns the problems of the place where the cluster stores backups and snapshots.
func (d *Daemon) storeWarnings() []model.StatusWarning {
	warnings := d.backupDir.Warnings()
	if len(warnings) > 0 && warnings[0].Severity == model.SeverityError {
		return warnings // snapshots fail for the same reason
	}
	return append(warnings, NewWarnings("snapshot_not_stored", model.SeverityError, d.storeWriter.Warning())...)
}

// maxLeaderSilence is much longer than an election.
const maxLeaderSilence = 10 * time.Second

func (d *Daemon) leaderWarning() string {
	if since := d.Server.Status().SinceLeader; since > maxLeaderSilence {
		return "this server hasn't heard from a leader in " + words.Duration(since) +
			" and is falling behind. Check its disk, network and log (journalctl -u berthd -e)"
	}
	return ""
}

func (d *Daemon) historyWarning() string {
	if err := d.leader.HistoryError(); err != nil {
		return fmt.Sprintf("can't prune old history because the export failed: %v. "+
			"Check that the history.export directory exists and has free space", err)
	}
	return ""
}

// CheckSnapshotPlace warns if this server's snapshots wouldn't help after the loss of its disk. With several servers the
// finding is only a note, because the other servers have the state too. The call blocks if a disk hangs.
func (d *Daemon) CheckSnapshotPlace() []model.StatusWarning {
	if d.Server == nil || len(d.view().SnapshotTargets()) > 0 {
		return nil
	}

	w := model.StatusWarning{Severity: model.SeverityWarning, Code: model.WarningSnapshotsUnsafe}
	for n := range d.view().Nodes() {
		if n.Role == model.NodeServer && n.ID != d.config.NodeID {
			w.Severity = model.SeverityInfo
		}
	}

	schedule := d.settings.Load().Snapshots
	if schedule.Interval == 0 {
		w.Code, w.Text = model.WarningSnapshotsOff, message.New("snapshots are disabled, so cluster state isn't backed up on this server").
			Advise("Set snapshots.every in berthd.toml")
	} else if problem := snapshots.PlaceProblem("snapshots", schedule.Dir, d.config.Dir); problem != "" {
		w.Text = message.Plain(problem).
			Advise("Set backups.dir in berthd.toml to another disk or a network mount, and save a copy of secret.key")
	} else {
		return nil
	}
	return []model.StatusWarning{w}
}
