package demo

import (
	"context"
	"time"

	"berth/daemon/demo/simhost"
	"berth/model"
	"berth/state"
)

// transferVolumes stands in for package cluster/transfer. It starts and finishes moves and backups without copying any
// data.
func (l *lab) transferVolumes(ctx context.Context) {
	propose := func(cmd state.Command) {
		// If the command is rejected, a later step will find that it's still due.
		_, _ = l.cluster.Propose(ctx, cmd, state.Caller{Principal: "leader", Role: model.RoleSystem})
	}

	// The search reads all volumes, which is too slow for each step of the past.
	if age := l.cluster.clock.wall().Sub(l.now); age < time.Hour || age < 3*day && l.now.Sub(l.transfersAt) >= time.Hour {
		l.transfersAt = l.now
		for _, due := range append(l.cluster.View().DueMoves(l.now), new(state.BackupScan).All(l.cluster.View(), l.now)...) {
			propose(due)
		}
	}

	view := l.cluster.View()
	for v := range view.IncomingVolumes() {
		if l.now.Sub(v.Incoming.Since) >= simhost.MoveTime {
			propose(&state.EndMove{Volume: v.ID, File: v.Incoming.File})
		}
	}

	for c := range view.OpenBackups() {
		end := &state.EndBackup{ID: c.ID} // logs and results stay empty, so that nobody tries to read them
		if data := simhost.DataMiB(c.SizeMiB); c.Subject.IsDisk() {
			end.Head = c.ID
			end.DataMiB = data
			end.StoredMiB = data / 2
		}
		propose(end)
	}

	for _, c := range view.BackupsToDelete() {
		propose(&state.ForgetBackup{ID: c.ID, FreedMiB: c.StoredMiB})
	}
}
