package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"pgregory.net/rapid"

	"berth/model"
)

// keepOrPrune marks a job, removes the mark, or deletes the job with its files.
func (m *modelRun) keepOrPrune(t *rapid.T) {
	id, workspace := oneOf(t, m.instanceIDs()), oneOf(t, m.workspaceIDs())
	if job := m.view().Instance(id); job != nil && !rarely(t, "another workspace") {
		workspace = job.Workspace
	}
	var cmd Command = &PruneJobs{Workspace: workspace, Jobs: []string{id}}
	if rapid.Bool().Draw(t, "change the mark") {
		cmd = one(t, []Command{&UpdateInstance{ID: id, Keep: new(true)}, &UpdateInstance{ID: id, Keep: new(false)}, &KeepInstance{ID: id},
			&KeepInstance{ID: id, Undo: true}, &KeepInstance{ID: id, Until: unixMicro(m.now + 48*3600e6)}}, "keep")
	}
	m.do(t, cmd, m.caller(t, model.RoleClusterAdmin))
}

// savedFilesReturn checks I41: a new run waits for the volume of its instance or member, unless a user has asked for a
// fresh volume or a backup. volumesReplacedOpenly checks the placement.
func savedFilesReturn(before, after View, cmd Command) error {
	_, isRestore := cmd.(*RestoreVolume)
	if start, ok := cmd.(*StartInstance); cmd == nil || isRestore || ok && start.FreshVolume {
		return nil
	}
	for old, run := range changes(before, after, runs) {
		if old != nil || run.Phase != model.PhasePending || InstanceOrTask(before, run.Instance) == nil {
			continue
		}
		had := after.Volume(InstanceOrTask(before, run.Instance).Volume)
		if had != nil && !had.Purging && after.Instance(run.Instance).Volume != had.ID {
			return fmt.Errorf("I41: run %s doesn't get the volume of the run before: %+v", run.ID, had)
		}
	}
	for old, m := range changes(before, after, instances) {
		if m != nil || old.Array == "" || after.Instance(old.Array) == nil || after.Instance(old.Array).Desired == model.DesiredDeleted {
			continue
		}
		if v := after.Volume(old.Volume); v != nil && !v.Purging && InstanceOrTask(after, old.ID).Volume != v.ID {
			return fmt.Errorf("I41: member %s has ended, and has lost its volume: %+v", old.ID, v)
		}
	}
	return nil
}

// expectedRetention returns the workspace's retention period, or at most a day for a setup.
func expectedRetention(v View, job *model.Instance) model.Retention {
	period := v.Workspace(job.Workspace).Retention
	if job.IsSetup() && period.Duration().Hours() > 24 {
		return model.Retention{Unit: model.RetentionHours, Value: 24}
	}
	return period
}

// deletionsAnnounced checks I42: files are deleted only at the request of a user, or after a warning that has left time.
func deletionsAnnounced(before, after View, cmd Command) error {
	switch cmd.(type) {
	case nil, *DeleteInstance, *PruneJobs, *DeleteWorkspace, *RemoveVolume, *RemoveBackup:
		return nil
	}
	for old, job := range changes(before, after, instances) {
		warned := old != nil && job != nil && !old.ExpiresSoon() && job.ExpiresSoon()
		if warned && job.ExpiresAt.Sub(after.At()) < expectedRetention(after, job).WarningTime() {
			return fmt.Errorf("I42: job %s is warned at %s, and expires at %s", job.ID, after.At(), job.ExpiresAt)
		}
	}
	for old, v := range changes(before, after, volumes) {
		if old != nil && v != nil && old.OnDisk && !old.Purging && v.Purging && !mayPurge(before, after, old, cmd) {
			return fmt.Errorf("I42: %T deletes a volume without notice: %+v", cmd, old)
		}
	}
	return nil
}

func mayPurge(before, after View, v *model.Volume, cmd Command) bool {
	owner := JobOf(before, before.Instance(cmp.Or(v.Array, v.Instance)))
	switch c := cmd.(type) {
	case *Tick:
		if v.PurgeAnnounced && !v.PurgeAt.After(after.At()) {
			return true
		}
		if owner != nil && (owner.ExpiresSoon() || owner.Warning != nil) && !owner.DeletionTime().After(after.At()) {
			return true
		}
	case *StartInstance:
		return c.FreshVolume && owner.StoragePolicy == "delete"
	case *Report:
		if slices.ContainsFunc(c.Volumes, func(r model.VolumeReport) bool { return r.ID == v.ID && r.IsEmpty }) {
			return true
		}
		if owner != nil && owner.JobArray != nil { // a user may have deleted the task while it was running
			if position, _ := owner.JobArray.Layout().Position(v.Instance); owner.JobArray.IsDeleted(position) {
				return true
			}
		}
	}
	first := after.Run(v.ID)
	return owner != nil && owner.Desired == model.DesiredDeleted || first != nil && first.Phase.IsTerminal() && !hasStarted(first) && first.ExitCode == nil
}

// oneClockHolds checks I43: a job has a clock exactly if the whole job has ended and nobody has exempted it, the clock
// gives the whole retention, and no log expires before its job or stays without it.
func oneClockHolds(_, v View, _ Command) error {
	for job := range v.undeletedInstances() {
		live := slices.ContainsFunc(gangRanks(v, job), func(m *model.Instance) bool {
			return m.Desired != model.DesiredDeleted && (m.JobArray != nil && !m.JobArray.HasEnded() || m.Run != "" && !v.Run(m.Run).Phase.IsTerminal())
		})
		if run := v.Run(job.Run); job.IsSetup() && run != nil && run.Phase == model.PhaseSucceeded {
			live = job.SaveFailure == "" // a setup isn't over until its image is saved
		}
		if run := v.Run(job.Run); len(job.Setup.Steps) > 0 && run != nil && run.Phase == model.PhaseFailed {
			// Nor is a failed incremental one, unless it was told to stop.
			live = run.Reason == model.ReasonExited && !job.Setup.FailureHandled && job.Desired == model.DesiredRunning
		}
		hasEnded := job.Kind == model.KindJob && !live && (job.Run != "" || job.JobArray != nil)
		awaitsTransfer := strings.HasPrefix(job.Owner, model.FormerUserPrefix) && !job.IsSetup()
		hasClock := hasEnded && !job.IsPart() && !job.Keep && job.ToBeDeletedAt.IsZero() && !awaitsTransfer
		if v.Workspace(job.Workspace).KeepsJobFiles && !job.IsSetup() {
			// Only a job that is known to have no files may have a clock.
			hasClock = hasClock && !job.ExpiresAt.IsZero() && hasOnlyEmptyVolumes(v, job)
		}
		if hasEnded == job.EndedAt.IsZero() || hasClock == job.ExpiresAt.IsZero() ||
			hasClock && job.ExpiresAt.Sub(job.Since) < expectedRetention(v, job).Duration() {
			return fmt.Errorf("I43: %s is %s since %s, and has the clock %+v", job.ID, job.Status, job.Since, job.Expiry)
		}
	}
	for run := range v.AllRuns() {
		job := v.Instance(cmp.Or(run.Array, run.Instance))
		hasJob := job != nil && job.Kind == model.KindJob && job.Desired != model.DesiredDeleted
		held := run.Log == model.LogKept && run.LogExpiresAt.IsZero()
		if held && (job == nil || job.Desired == model.DesiredDeleted) || hasJob && job.Run == run.ID && run.Log != "" && !held {
			return fmt.Errorf("I43: the log of run %s is %s until %s, and its job is %+v", run.ID, run.Log, run.LogExpiresAt, job)
		}
	}
	return nil
}

// hasOnlyEmptyVolumes reports whether each volume of a job or its parts is being deleted, or is known to be empty.
func hasOnlyEmptyVolumes(v View, job *model.Instance) bool {
	for volume := range volumes.Scan(v, "id") {
		inst := v.Instance(cmp.Or(volume.Job, volume.Instance))
		belongs := inst != nil && inst.JobID() == job.ID && (volume.Job != "" || !volume.Detached)
		if belongs && !volume.Purging && !volume.Outputs.HasNoFiles {
			return false
		}
	}
	return true
}
