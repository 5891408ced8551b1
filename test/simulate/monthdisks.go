package simulate

import (
	"time"

	"berth/model"
	"berth/scheduler"
	"berth/state"
)

// Each notebook has a disk, whose move takes about five minutes.
const (
	diskMiB     = 100 << 10
	diskDataMiB = 27 << 10
)

// restartNotebook starts the notebook that a person has stopped last, and reports whether there is such a notebook.
func (l *lab) restartNotebook(run string, work *labWork) bool {
	stopped := l.stopped[work.person]
	if len(stopped) == 0 {
		return false
	}
	last := stopped[len(stopped)-1]
	l.stopped[work.person], work.isRestart = stopped[:len(stopped)-1], true
	if l.pinsDisks {
		l.apply(model.RoleMember, work.person, &state.UpdateInstance{ID: last.Instance, Resources: model.ResourceRequest{NodeSelector: &last.Node}})
	}
	l.apply(model.RoleMember, work.person, &state.StartInstance{ID: last.Instance, Run: run})
	return true
}

// moveTime returns how long a placed run waits for its disk.
func (l *lab) moveTime(run *model.Run) time.Duration {
	if v := l.View().Volume(run.Volume); v != nil && v.IsMoving() {
		return scheduler.TransferTime(v.Arrival.DataMiB)
	}
	return 0
}

func arrivalTime(v *model.Volume) time.Time {
	return v.Arrival.Since.Add(scheduler.TransferTime(v.Arrival.DataMiB))
}

// endMoves starts the runs whose disks have arrived.
func (l *lab) endMoves() {
	for v := range l.View().Arrivals() {
		if !arrivalTime(v).After(l.now) {
			l.apply(model.RoleSystem, "system", &state.EndArrival{Volume: v.ID, File: v.Arrival.File})
			l.report(v.Node, &model.Report{Volumes: []model.VolumeReport{{ID: v.FileID(), Deleted: true}}})
			l.reportRunning(l.View().Run(v.Arrival.Run))
			l.result.Moves++
		}
	}
}

// keepDisk reports the disk of an ended run, if the run has one.
func (l *lab) keepDisk(run *model.Run) {
	if v := l.View().Volume(run.Volume); v != nil {
		l.report(v.Node, &model.Report{Volumes: []model.VolumeReport{{ID: v.FileID(), OnDisk: true, IdleMiB: diskDataMiB}}})
		l.stopped[run.User] = append(l.stopped[run.User], run)
	}
}
