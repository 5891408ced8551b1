package state

import (
	"fmt"
	"slices"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// A running job's volume is backed up so that a restart can resume from it. These backups keep no history, and are
// evicted to make space for the backups of instances. A job that runs on several nodes is a "gang". On each node it has
// one instance, called a "rank", with its own volume. All ranks start their backups in the same log entry. Those
// backups form a "set", and a gang only resumes from a complete set. For a single-node job, a set is one backup.

const (
	// jobBackupInterval is the longest time between two backups of a running job.
	jobBackupInterval = time.Hour
	// maxSetSkew is how far apart the backups in a set can be captured. They may finish much further apart, because the
	// rank that saves the checkpoints has the most to send.
	maxSetSkew = time.Minute
	// skewedSetRetry is how long to wait before replacing a set that exceeded maxSetSkew. The new set only contains the
	// changes, so it's faster.
	skewedSetRetry = 5 * time.Minute
)

// volumesOfGang returns the volume of each rank in an instance's gang, or the one volume of a single-node job. It
// returns nil if inst is nil or any rank has no volume.
func volumesOfGang(in memdb.Reader, inst *model.Instance) (gangVolumes []*model.Volume) {
	if inst == nil {
		return nil
	}

	for _, rank := range gangRanks(in, inst) {
		v := volumes.Get(in, "id", rank.Volume)
		if v == nil {
			return nil
		}
		gangVolumes = append(gangVolumes, v)
	}
	return gangVolumes
}

// rankOfVolume returns the gang rank whose current volume is s, or nil if s isn't the volume of a rank.
func rankOfVolume(in memdb.Reader, s model.Subject) *model.Instance {
	if !s.IsDisk() {
		return nil
	}

	v := volumes.Get(in, "id", s.ID)
	inst := instances.Get(in, "id", v.Instance)
	if inst != nil && inst.Group != "" && inst.Volume == v.ID {
		return inst
	}
	return nil
}

// findResumeSet returns the newest consistent set of backups, with one for each of the volumes, or nil if there is no
// such set. The backup that a volume was restored from also counts as one of its backups.
func findResumeSet(in memdb.Reader, gangVolumes []*model.Volume) []*model.Backup {
	if len(gangVolumes) == 0 {
		return nil
	}

	// List each volume's usable backups, newest first.
	candidates := make([][]*model.Backup, len(gangVolumes))
	for i, v := range gangVolumes {
		own := slices.Collect(backupsOf(in, v.Subject()))
		slices.Reverse(own)
		own = append(own, backups.Get(in, "id", v.RestoredFrom))
		candidates[i] = slices.DeleteFunc(own, func(b *model.Backup) bool {
			return b == nil || !b.IsUsable() || !isStoreReachable(in, b.Target)
		})
	}

	// Every set includes a backup of the first volume, so try each of those.
	for _, anchor := range candidates[0] {
		if set := completeSetOf(anchor, candidates); set != nil {
			return set
		}
	}
	return nil
}

// completeSetOf returns the set that anchor belongs to. candidates holds a list of backups for each volume. It returns
// nil if a volume has no backup in the set, or if the set's backups were captured more than maxSetSkew apart.
func completeSetOf(anchor *model.Backup, candidates [][]*model.Backup) (set []*model.Backup) {
	// The backups in a set were started by the same log entry, so they have the same creation time.
	isInSet := func(b *model.Backup) bool { return b.CreatedAt.Equal(anchor.CreatedAt) }

	earliest := anchor.CapturedAt
	latest := anchor.CapturedAt
	for _, own := range candidates {
		i := slices.IndexFunc(own, isInSet)
		if i < 0 {
			return nil
		}
		set = append(set, own[i])
		earliest = earliestKnown(earliest, own[i].CapturedAt)
		latest = latestOf(latest, own[i].CapturedAt)
	}

	if latest.Sub(earliest) > maxSetSkew {
		return nil
	}
	return set
}

// gangPlan says whether a gang needs a new set of backups, and whether all of its ranks can start one.
type gangPlan struct{ due, canStart bool }

// planGang returns the plan for the gang that a rank belongs to. It's computed once for each gang.
func (p *backupPlanner) planGang(rank *model.Instance) gangPlan {
	if plan, known := p.gangs[rank.Group]; known {
		return plan
	}

	gangVolumes := volumesOfGang(p.in, rank)
	plan := gangPlan{canStart: true}
	set := findResumeSet(p.in, gangVolumes)
	for _, v := range gangVolumes {
		s := FindSource(p.in, v.Subject(), p.now)
		last := LastBackup(p.in, v.ID)

		// A job's volume is only ever due for a backup while the job is running.
		running := s != nil && !(volumeKind{}).dueAt(p.in, s, nil).IsZero()
		if !running {
			plan = gangPlan{}
			break
		}

		// A set is due if any rank's backup is. It's also due if the latest backups didn't form a usable set, which
		// shows in a backup that is newer than the set that the gang would resume from.
		lastIsOutsideSet := last != nil && (set == nil || set[0].CreatedAt.Before(last.CreatedAt))
		retryDue := lastIsOutsideSet && p.now.Sub(last.CreatedAt) >= skewedSetRetry
		plan.due = plan.due || retryDue || isDueBy(backupDueAt(p.in, s), p.now)

		// A set can start only if every rank's backup can.
		next, _ := p.planBackup(s, nil)
		plan.canStart = plan.canStart && next != nil && openBackupOf(p.in, s.Subject) == nil &&
			!p.isBackingOff(s.Subject)
	}

	p.gangs[rank.Group] = plan
	return plan
}

// isJobBackupExpired reports whether a backup of a job's volume should be deleted. The volume's node must be reachable.
func isJobBackupExpired(in memdb.Reader, b *model.Backup, v *model.Volume) bool {
	// A job can be run again, so its backups are evicted when an instance's volume needs the space.
	if isTargetOutOfSpace(in, b.Target) {
		return true
	}

	// Once the job has succeeded and its results are backed up, there's nothing left to resume.
	outdated := HasChangedSince(v, b)
	if outdated && hasSucceededOn(in, v) && BackupToRead(in, ResultsOf(v.ID)) != nil {
		return true
	}

	// Never delete the latest usable backup, or a damaged one that has no replacement yet.
	last := LastBackup(in, v.ID)
	if last == nil || b == last {
		return false
	}

	// From here on, b is an older backup.
	if v.Detached { // its instance was deleted, or now uses a different volume
		// If the volume is only waiting for its task of a job array to start again, b can go. Otherwise the job has
		// left the volume behind, and may have resumed from b.
		awaitsArrayTask := v.AwaitsMember
		return awaitsArrayTask
	}

	// An older backup is only worth keeping if it's part of the set that the gang would resume from.
	gangVolumes := volumesOfGang(in, instances.Get(in, "id", v.Instance))
	return !slices.Contains(findResumeSet(in, gangVolumes), b)
}

// hasSucceededOn reports whether the last run on a volume succeeded.
func hasSucceededOn(in memdb.Reader, v *model.Volume) bool {
	last := lastRunOnVolume(in, v.ID)
	return last != nil && last.Phase == model.PhaseSucceeded
}

// lastRunOnVolume returns the latest run that used a volume, or nil.
func lastRunOnVolume(in memdb.Reader, id string) *model.Run {
	if run := memdb.First(runs.ScanBackward(in, "volume", id)); run != nil {
		return run
	}
	return runs.Get(in, "id", id) // a volume has the same ID as its first run
}

// isTargetOutOfSpace reports whether a target recently rejected an instance's volume for lack of space. While that's
// the case, the backups of jobs and model services are evicted from the target. If that doesn't help after a few
// attempts, the volume is simply too large, and they're allowed back.
func isTargetOutOfSpace(in memdb.Reader, target string) bool {
	return memdb.First(backupFailures.Scan(in, "no room", target)) != nil
}

// resumeSetOf returns the set of backups that a restarting run and the rest of its gang must resume from. That's
// necessary if the run has to change nodes, but can't take its volume along. It returns nil if the run can keep its
// volume. It also returns nil if there is no set, in which case the job starts over.
func resumeSetOf(in memdb.Reader, run *model.Run) []*model.Backup {
	if run.Spec.IsService() {
		return nil // a service keeps its volume until it has a place on another node (see moveService)
	}

	// A run leaves its node if it has a reason to fail over, or if it's a rank that is waiting for a lost node.
	canLeaveNode := failoverReason(in, run) != "" || (run.Group != "" && awaitsLostNode(in, run))
	if !canLeaveNode {
		return nil
	}

	// Moving the volume is better than going back to a backup, as long as that's possible.
	v := instanceVolume(in, run)
	failedToMove := v.MoveFailure != nil && v.MoveFailure.Count >= movesBeforeFailover
	canMove := !IsOutOfReach(in, v) && !failedToMove && !isHeldByStuckRun(in, v)
	if canMove {
		return nil
	}
	return findSetOfIdleGang(in, instances.Get(in, "id", run.Instance))
}

// findSetOfIdleGang returns the set that an instance's gang can resume from. It returns nil while any of the gang's
// volumes is being moved or is used by an active run.
func findSetOfIdleGang(in memdb.Reader, inst *model.Instance) []*model.Backup {
	gangVolumes := volumesOfGang(in, inst)
	for _, v := range gangVolumes {
		if v.Incoming != nil {
			return nil
		}
		if run := runUsingVolume(in, v); run != nil && run.Phase.IsActive() {
			return nil
		}
	}
	return findResumeSet(in, gangVolumes)
}

// nextResume returns a pending run that has to resume from a backup, or nil if there is none. It also returns when the
// resume is due. That time is always in the past, so that the next Tick handles the run. The scheduler doesn't place
// the run until then.
func nextResume(in memdb.Reader) (*model.Run, time.Time) {
	for run := range runs.Scan(in, "restarting") {
		if resumeSetOf(in, run) != nil {
			return run, run.Times.Created
		}
	}
	return nil, time.Time{}
}

// resume makes a job, or all ranks of its gang, start from their backups if there's a complete set. Ranks whose nodes
// survived are rolled back too. The old volumes are kept, because they may have newer files than the backups.
func (t volumeRules) resume(run *model.Run) {
	job := instances.Get(t, "id", run.Instance)
	ranks := gangRanks(t, job)
	lostNode := nodeName(t, instanceVolume(t, run).Node)

	// The set has one backup for each rank, in the same order as ranks.
	for i, from := range findSetOfIdleGang(t, job) {
		inst := *instances.Get(t, "id", ranks[i].ID)
		old := volumes.Get(t, "id", ranks[i].Volume)
		if old.Job == "" { // the volume no longer expires with the job, and may contain someone's work
			t.setAside(&inst)
		} else {
			t.keepWithJob(old)
		}

		inst.Volume = ""
		inst.FromBackup = from.ID
		t.instances.put(&inst)
		if pending := t.latestRun(&inst); pending.Phase == model.PhasePending {
			t.runs.put(new(*pending)) // the run is unchanged, but writing it wakes the scheduler
		}

		t.addEventOf("instance.restored", &inst, "", fmt.Sprintf(
			"resuming %s from the backup taken at %s because it can't continue on node %s (old volume %s is kept)",
			inst.Name, words.Time(from.CreatedAt), lostNode, old.ID))
	}
}
