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

// warnings returns the problems that only this daemon knows about. They appear in the metrics, and in "berth status" on
// any server.
func (d *Daemon) warnings() []model.StatusWarning {
	warnings := slices.Concat(d.componentWarnings(), d.retryWarnings(), d.Metrics.Trends())
	if d.hostWarnings != nil {
		warnings = append(warnings, d.hostWarnings()...)
	}
	return warnings
}

// NewWarnings returns a warning for each message that isn't empty.
func NewWarnings(code string, severity model.Severity, messages ...string) (warnings []model.StatusWarning) {
	for _, text := range messages {
		if text != "" {
			warnings = append(warnings, model.StatusWarning{Severity: severity, Code: code, Text: message.Plain(text)})
		}
	}
	return warnings
}

// componentWarnings returns the problems that the components have already noticed. It runs no checks of its own.
func (d *Daemon) componentWarnings() []model.StatusWarning {
	warnings := NewWarnings("snapshot_failed", model.SeverityError, d.snapshots.Warnings()...)
	if d.Server == nil {
		return warnings // the remaining components only run on a server
	}
	return slices.Concat(warnings,
		NewWarnings("server_without_leader", model.SeverityError, d.leaderWarning()),
		NewWarnings("server_refused", model.SeverityError, d.Server.RefusedServers()...),
		NewWarnings("rule_failed", model.SeverityError, d.Server.Panics.Warning()),
		d.storeWarnings(),
		NewWarnings("history_kept", model.SeverityError, d.historyWarning()))
}

// retryWarnings returns a warning if an action keeps failing. One fault can hold up many actions, so only the oldest is
// named.
func (d *Daemon) retryWarnings() []model.StatusWarning {
	failures := d.config.Failures.Persistent()
	if len(failures) == 0 {
		return nil
	}

	oldest := failures[0]
	count := fmt.Sprintf("%d times in %s", oldest.Count, words.Duration(oldest.Last.Sub(oldest.First)))
	if others := len(failures) - 1; others > 0 {
		count += ", and " + words.Count(others, "other repeated failure")
	}
	return []model.StatusWarning{{
		Severity: model.SeverityWarning,
		Code:     "retries_fail",
		Text: message.New("%s (%s): %v", oldest.What, count, oldest.Err).
			Advise("For details, run journalctl -u berthd -e on that node"),
	}}
}

// storeWarnings returns any problems with the backup store, which holds the cluster's backups and snapshots.
func (d *Daemon) storeWarnings() []model.StatusWarning {
	warnings := d.backupDir.Warnings()
	if len(warnings) > 0 && warnings[0].Severity == model.SeverityError {
		// The backup directory is unusable. Snapshots can't be stored for the same reason, so skip that warning.
		return warnings
	}
	return append(warnings, NewWarnings("snapshot_not_stored", model.SeverityError, d.storeWriter.Warning())...)
}

// maxLeaderSilence is how long a server can go without hearing from a leader before it warns. An election takes much
// less time.
const maxLeaderSilence = 10 * time.Second

// leaderWarning returns a message if this server hasn't heard from a leader for too long, or "" otherwise.
func (d *Daemon) leaderWarning() string {
	if since := d.Server.Status().SinceLeader; since > maxLeaderSilence {
		return "this server hasn't heard from a leader in " + words.Duration(since) +
			" and is falling behind. Check its disk, network and log (journalctl -u berthd -e)"
	}
	return ""
}

// historyWarning returns a message if the leader can't prune old history, or "" otherwise.
func (d *Daemon) historyWarning() string {
	if err := d.leader.HistoryError(); err != nil {
		return fmt.Sprintf("can't prune old history because the export failed: %v. "+
			"Check that the history.export directory exists and has free space", err)
	}
	return ""
}

// CheckSnapshotLocation warns if this server's snapshots are disabled, or would be lost along with its data disk. It
// doesn't warn on a worker, or if the cluster also stores snapshots elsewhere, such as in a bucket. It blocks if a disk
// hangs.
func (d *Daemon) CheckSnapshotLocation() []model.StatusWarning {
	if d.Server == nil || len(d.view().SnapshotTargets()) > 0 {
		return nil
	}

	// If there are other servers, they hold the state too, so the warning is only informational.
	severity := model.SeverityWarning
	for n := range d.view().Nodes() {
		if n.Role == model.NodeServer && n.ID != d.config.NodeID {
			severity = model.SeverityInfo
		}
	}

	schedule := d.settings.Load().Snapshots
	if schedule.Interval == 0 {
		return []model.StatusWarning{{
			Severity: severity,
			Code:     model.WarningSnapshotsOff,
			Text: message.New("snapshots are disabled, so cluster state isn't backed up on this server").
				Advise("Set snapshots.every in berthd.toml"),
		}}
	}

	problem := snapshots.LocationProblem("snapshots", schedule.Dir, d.config.Dir)
	if problem == "" {
		return nil
	}
	return []model.StatusWarning{{
		Severity: severity,
		Code:     model.WarningSnapshotsUnsafe,
		Text: message.Plain(problem).
			Advise("Set backups.dir in berthd.toml to another disk or a network mount, and save a copy of secret.key"),
	}}
}
