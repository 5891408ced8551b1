package demo

import (
	"context"
	"time"

	"berth/internal/demo/simhost"
	"berth/model"
	"berth/state"
)

// transferVolumes does the work of package cluster/transfer, without data.
func (l *lab) transferVolumes(ctx context.Context) {
	propose := func(cmd state.Command) {
		_, _ = l.cluster.Propose(ctx, cmd, state.Caller{Principal: "leader", Role: model.RoleSystem}) // the next step finds what is still due
	}
	// The search reads all volumes, which is too slow for each step of the past.
	if age := l.cluster.clock.wall().Sub(l.now); age < time.Hour || age < 3*day && l.now.Sub(l.transfersAt) >= time.Hour {
		l.transfersAt = l.now
		for _, due := range l.cluster.View().DueTransfers(l.now) {
			propose(due)
		}
		l.copyOutputs(propose)
	}
	view := l.cluster.View()
	for v := range view.Arrivals() {
		if l.now.Sub(v.Arrival.Since) >= simhost.ArrivalTime {
			propose(&state.EndArrival{Volume: v.ID, File: v.Arrival.File})
		}
	}
	for c := range view.OpenBackups() {
		data := simhost.DataMiB(c.SizeMiB)
		propose(&state.EndBackup{ID: c.ID, Sum: c.ID, DataMiB: data, StoredMiB: data / 2})
	}
	for _, c := range view.BackupsToDelete() {
		propose(&state.ForgetBackup{ID: c.ID, FreedMiB: c.StoredMiB})
	}
}

// copyOutputs records empty backups of logs and results, so that none is late and nobody tries to read one.
func (l *lab) copyOutputs(propose func(state.Command)) {
	for _, due := range new(state.OutputScan).All(l.cluster.View(), l.now) {
		propose(due)
	}
	for c := range l.cluster.View().OutputBackups() {
		if c.Phase == model.BackupOpen {
			propose(&state.EndOutputBackup{ID: c.ID})
		}
	}
}
