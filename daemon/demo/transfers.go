package demo

import (
	"context"
	"slices"
	"time"

	"berth/daemon/demo/simhost"
	"berth/model"
	"berth/state"
)

// transferVolumes stands in for package cluster/transfer, which moves volumes between nodes and backs them up. It runs
// at every step of the simulation, and marks moves and backups as started or finished without copying any data.
func (l *lab) transferVolumes(ctx context.Context) {
	propose := func(cmd state.Command) {
		// If the command is rejected, a later step will find that it's still due.
		_, _ = l.cluster.Propose(ctx, cmd, state.Caller{Principal: "leader", Role: model.RoleSystem})
	}

	// Start the moves and backups that are due.
	if l.shouldScanVolumes() {
		l.volumesScannedAt = l.now
		moves := l.cluster.View().DueMoves(l.now)
		backups := new(state.BackupScan).All(l.cluster.View(), l.now)
		for _, due := range slices.Concat(moves, backups) {
			propose(due)
		}
	}

	// Finish the moves that have had enough time.
	view := l.cluster.View()
	for v := range view.IncomingVolumes() {
		if l.now.Sub(v.Incoming.Since) >= simhost.MoveTime {
			propose(&state.EndMove{Volume: v.ID, File: v.Incoming.File})
		}
	}

	// Finish all backups in progress.
	for backup := range view.OpenBackups() {
		// Only disk backups pretend to contain data, which is what a non-empty Head means. Backups of logs and results
		// stay empty, so that nothing tries to read them.
		end := &state.EndBackup{ID: backup.ID}
		if backup.Subject.IsDisk() {
			end.Head = backup.ID
			end.DataMiB = simhost.DataMiB(backup.SizeMiB)
			end.StoredMiB = end.DataMiB / 2
		}
		propose(end)
	}

	for _, backup := range view.BackupsToDelete() {
		propose(&state.ForgetBackup{ID: backup.ID, FreedMiB: backup.StoredMiB})
	}
}

// shouldScanVolumes reports whether this step should look for moves and backups that are due. The scan reads every
// volume, which is too slow to do at every step while the lab simulates its past. So the lab starts scanning hourly
// when it's three days behind the wall clock, and scans at every step once it's less than an hour behind.
func (l *lab) shouldScanVolumes() bool {
	behind := l.cluster.clock.wall().Sub(l.now)
	if behind < time.Hour {
		return true
	}
	return behind < 3*day && l.now.Sub(l.volumesScannedAt) >= time.Hour
}
