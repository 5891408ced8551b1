package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// The volume of a running job is backed up so that a restart can resume from it. Such a backup has no history, and gives
// way to the backups of instances. The ranks of a gang begin their backups in one log entry, and resume only from such a set.

const (
	// jobBackupInterval is the longest break between two backups of a running job.
	jobBackupInterval = time.Hour
	// maxSetSkew is how far apart the backups of a set may be captured. They can end much further apart, because the
	// rank that saves the checkpoints has the most to send.
	maxSetSkew = time.Minute
	// skewedSetRetry is the time until the next set after a skewed one. That set has only the changes, so it's faster.
	skewedSetRetry = 5 * time.Minute
)

// volumesOfGang returns the volumes of all ranks of an instance's gang, or that of a single job; nil if one has none. inst may be nil.
func volumesOfGang(in memdb.Reader, inst *model.Instance) (all []*model.Volume) {
	if inst == nil {
		return nil
	}
	for _, rank := range gangRanks(in, inst) {
		v := volumes.Get(in, "id", rank.Volume)
		if v == nil {
			return nil
		}
		all = append(all, v)
	}
	return all
}

// gangOfVolume returns nil unless a subject is the present volume of a rank.
func gangOfVolume(in memdb.Reader, s model.Subject) *model.Instance {
	if !s.IsDisk() {
		return nil
	}
	v := volumes.Get(in, "id", s.ID)
	if inst := instances.Get(in, "id", v.Instance); inst != nil && inst.Group != "" && inst.Volume == v.ID {
		return inst
	}
	return nil
}

// findResumeSet returns the newest consistent backups of some volumes, one for each; nil: there are none. Until a restored
// volume has a backup, the one that it came from counts.
func findResumeSet(in memdb.Reader, all []*model.Volume) []*model.Backup {
	candidates := make([][]*model.Backup, len(all)) // newest first
	for i, v := range all {
		candidates[i] = slices.Collect(backupsOf(in, v.Subject()))
		slices.Reverse(candidates[i])
		candidates[i] = slices.DeleteFunc(append(candidates[i], backups.Get(in, "id", v.RestoredFrom)), func(b *model.Backup) bool {
			return b == nil || !b.IsUsable() || !isStoreReachable(in, b.Target)
		})
	}

	for _, first := range slices.Concat(candidates[:min(1, len(all))]...) {
		var set []*model.Backup
		earliest := first.CapturedAt
		latest := first.CapturedAt
		for _, own := range candidates {
			if i := slices.IndexFunc(own, func(b *model.Backup) bool { return b.CreatedAt.Equal(first.CreatedAt) }); i >= 0 {
				set = append(set, own[i])
				earliest = earliestKnown(earliest, own[i].CapturedAt)
				latest = latestOf(latest, own[i].CapturedAt)
			}
		}

		if len(set) == len(all) && latest.Sub(earliest) <= maxSetSkew {
			return set
		}
	}
	return nil
}

// gangPlan says whether the ranks of a gang need a new set of backups, and whether they can all begin it.
type gangPlan struct{ due, canBegin bool }

func (p *backupPlanner) planGang(rank *model.Instance) gangPlan {
	if plan, known := p.gangs[rank.Group]; known {
		return plan
	}

	all := volumesOfGang(p.in, rank)
	plan := gangPlan{canBegin: true}
	set := findResumeSet(p.in, all)
	for _, v := range all {
		s := FindSource(p.in, v.Subject(), p.now)
		last := LastBackup(p.in, v.ID)
		if s == nil || (volumeKind{}).dueAt(p.in, s, nil).IsZero() { // the gang isn't running
			plan = gangPlan{}
			break
		}

		skewed := last != nil && (set == nil || set[0].CreatedAt.Before(last.CreatedAt)) && p.now.Sub(last.CreatedAt) >= skewedSetRetry
		next, _ := p.planBackup(s, nil)
		plan.due = plan.due || skewed || isDueBy(backupDueAt(p.in, s), p.now)
		plan.canBegin = plan.canBegin && next != nil && openBackupOf(p.in, s.Subject) == nil && !p.now.Before(BackupFailure(p.in, s.Subject).RetryAt())
	}

	p.gangs[rank.Group] = plan
	return plan
}

// isJobBackupExpired is isBackupExpired for the volume of a job that is within reach.
func isJobBackupExpired(in memdb.Reader, b *model.Backup, v *model.Volume) bool {
	switch {
	case isOutOfRoom(in, b.Target), HasChangedSince(v, b) && hasSucceededOn(in, v) && BackupToRead(in, ResultsOf(v.ID)) != nil:
		return true
	case b == LastBackup(in, v.ID) || LastBackup(in, v.ID) == nil:
		return false
	case v.Detached: // the job may have resumed from it
		return v.AwaitsMember
	}
	return !slices.Contains(findResumeSet(in, volumesOfGang(in, instances.Get(in, "id", v.Instance))), b)
}

// hasSucceededOn reports whether the last run on a volume has succeeded.
func hasSucceededOn(in memdb.Reader, v *model.Volume) bool {
	last := lastRunOnVolume(in, v.ID)
	return last != nil && last.Phase == model.PhaseSucceeded
}

// lastRunOnVolume returns the latest run that has used a volume, or nil. A volume has the ID of its first run.
func lastRunOnVolume(in memdb.Reader, id string) *model.Run {
	return cmp.Or(memdb.First(runs.ScanBackward(in, "volume", id)), runs.Get(in, "id", id))
}

// isOutOfRoom reports whether a target has lately refused the volume of an instance for lack of room. Then the backups of jobs
// and model services leave the target. If that doesn't help for a few attempts, the volume is simply too large, and
// they come back.
func isOutOfRoom(in memdb.Reader, target string) bool {
	return memdb.First(backupFailures.Scan(in, "no room", target)) != nil
}

// resumeSetOf returns the backups from which a pending restart and the other ranks of its gang have to resume, because its
// volume can't come along; nil: the run keeps its volume, or there is no set and it starts over.
func resumeSetOf(in memdb.Reader, run *model.Run) []*model.Backup {
	if whyVolumeIsLeft(in, run) == "" && (run.Group == "" || !awaitsLostNode(in, run)) {
		return nil
	}
	v := instanceVolume(in, run)
	hasFailedToMove := v.MoveFailure != nil && v.MoveFailure.Count >= movesBeforeFailover
	if !IsOutOfReach(in, v) && !hasFailedToMove && !isHeldByStuckRun(in, v) {
		return nil
	}
	return findSetOfIdleGang(in, instances.Get(in, "id", run.Instance))
}

// findSetOfIdleGang returns nil while a rank has an active run.
func findSetOfIdleGang(in memdb.Reader, inst *model.Instance) []*model.Backup {
	all := volumesOfGang(in, inst)
	if slices.ContainsFunc(all, func(v *model.Volume) bool {
		return v.Incoming != nil || cmp.Or(runUsingVolume(in, v), &model.Run{}).Phase.IsActive()
	}) {
		return nil
	}
	return findResumeSet(in, all)
}

// nextResume returns a pending run that a Tick lets resume from a backup at once; nil: none. Until then the run isn't placed.
func nextResume(in memdb.Reader) (*model.Run, time.Time) {
	for run := range runs.Scan(in, "restarting") {
		if resumeSetOf(in, run) != nil {
			return run, run.Times.Created
		}
	}
	return nil, time.Time{}
}

// resume lets a job, or all ranks of its gang, start from their backups, if they have a set. Ranks whose nodes have survived
// go back too. The old volumes are kept.
func (t volumeRules) resume(run *model.Run) {
	job := instances.Get(t, "id", run.Instance)
	ranks := gangRanks(t, job)
	lostNode := nodeName(t, instanceVolume(t, run).Node)
	for i, from := range findSetOfIdleGang(t, job) {
		inst := *instances.Get(t, "id", ranks[i].ID)
		old := volumes.Get(t, "id", ranks[i].Volume)
		if old.Job == "" { // it was transferred, and may have a person's work
			t.setAside(&inst)
		} else {
			t.keepWithJob(old)
		}

		inst.Volume = ""
		inst.FromBackup = from.ID
		t.instances.put(&inst)
		if pending := t.latestRun(&inst); pending.Phase == model.PhasePending {
			t.runs.put(new(*pending)) // wakes the scheduler
		}

		t.addEventOf("instance.restored", &inst, "", fmt.Sprintf(
			"resuming %s from the backup taken at %s because it can't continue on node %s (old volume %s is kept)",
			inst.Name, words.Time(from.CreatedAt), lostNode, old.ID))
	}
}
