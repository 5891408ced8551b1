package format0

import (
	"slices"
	"strings"

	"berth/model"
	"berth/state/billing"
)

// Convert returns the state of format 1 for an encoded state of format 0.
func Convert(state []byte) ([]byte, error) {
	t, err := decodeTables(state)
	if err != nil {
		return nil, err
	}

	// All steps but the first fill in fields that format 0 lacks, and whose zero value would be wrong for an old row.
	steps := []func(*tables) error{
		convertDevices,
		convertServiceNames,
		convertSetupJobs,
		convertRunSecrets,
		convertBackups,
		convertImageNames,
		convertSteps,
	}
	for _, step := range steps {
		if err := step(t); err != nil {
			return nil, err
		}
	}
	return t.encode()
}

// convertServiceNames keeps /services/NAME leading to the same service. In format 0, the path went with the hostname.
// Since then, it's given and reserved separately.
func convertServiceNames(t *tables) error {
	err := editRows(t, "instances", func(inst *model.Instance) {
		inst.HasSharedName = inst.Spec.IsService() && inst.IsShared() && !inst.IsNamesake
	})
	if err != nil {
		return err
	}

	return editRows(t, "workspaces", func(w *model.Workspace) {
		var reserved []model.ReservedName
		for _, r := range w.ReservedNames {
			reserved = append(reserved, r)
			if name, ok := strings.CutPrefix(r.Key, "address "); ok {
				r.Key = "path " + name
				reserved = append(reserved, r)
			}
		}
		w.ReservedNames = reserved
	})
}

// convertSetupJobs ends the setup jobs whose commands have succeeded. In format 0, the client then saved the image and
// deleted the job. Such a job is a leftover of an interrupted client, and today it would count as being saved.
func convertSetupJobs(t *tables) error {
	succeeded := map[string]bool{}
	err := scanRows(t, "runs", func(run *model.Run) {
		if run.Phase == model.PhaseSucceeded {
			succeeded[run.ID] = true
		}
	})
	if err != nil {
		return err
	}

	return editRows(t, "instances", func(job *model.Instance) {
		if !job.IsSetup() || job.Desired == model.DesiredDeleted || !succeeded[job.Run] {
			return
		}
		job.SaveFailure = "interrupted by an upgrade"
		job.Status = model.StatusFailed
		job.Reason = model.ReasonSaveFailed
		job.Message = "image wasn't saved: " + job.SaveFailure
	})
}

// convertRunSecrets records which secrets each placed run took from its workspace. Format 0 assumed that of every
// secret for which the owner has no value. Without the record, colleagues could no longer read the run's log.
func convertRunSecrets(t *tables) error {
	type user struct{ workspace, name string }
	ownSecrets := map[user][]string{}
	err := scanRows(t, "secrets", func(s *model.NamedSecret) {
		owner := user{s.Workspace, s.Owner}
		ownSecrets[owner] = append(ownSecrets[owner], s.Name)
	})
	if err != nil {
		return err
	}

	owners := map[string]user{} // by instance ID
	err = scanRows(t, "instances", func(inst *model.Instance) { owners[inst.ID] = user{inst.Workspace, inst.Owner} })
	if err != nil {
		return err
	}

	return editRows(t, "runs", func(run *model.Run) {
		owner, exists := owners[run.Instance]
		if !exists || run.Node == "" {
			return
		}
		for _, secret := range run.Spec.Secrets {
			if !slices.Contains(ownSecrets[owner], secret.Name) {
				run.SharedSecrets = append(run.SharedSecrets, secret.Name)
			}
		}
	})
}

// convertBackups fills in when each backup was captured, and whose it is after a transfer of its volume.
func convertBackups(t *tables) error {
	volumes := map[string]*model.Volume{}
	err := scanRows(t, "volumes", func(v *model.Volume) { volumes[v.ID] = v })
	if err != nil {
		return err
	}

	return editRows(t, "backups", func(b *model.Backup) {
		// A backup had the files of a moment shortly before its end. Without a time, the backups of a gang's ranks
		// would form a set however far apart they are.
		if b.Subject.IsDisk() {
			b.CapturedAt = b.CompletedAt
		}

		v := volumes[b.Subject.ID]
		switch {
		case v == nil:
			// The subject is a log, an upload or an image, or the volume is gone.
		case !b.IsWithdrawn:
			// A transfer left the previous owner's name on the backups that went to the new owner.
			b.Owner = v.Owner
		case b.Subject.IsDisk():
			// Nobody could read a withdrawn backup, and now its Owner can. But a copy to another store got the name of
			// the volume's new owner, who must not see the files that the previous owner has deleted.
			b.VolumeName = v.Name
			if b.Owner == v.Owner {
				b.Owner = model.FormerUserPrefix + strings.TrimPrefix(b.Owner, model.FormerUserPrefix)
			}
		}
	})
}

// convertImageNames lets an instance go on replacing the images that it has saved. In format 0, the scope of its names
// was always its own ID.
func convertImageNames(t *tables) error {
	return editRows(t, "image_names", func(name *model.ImageName) { name.SavedInScope = name.SavedBy })
}

// convertSteps dates the open steps of external runs, so that a call in progress doesn't count as abandoned. Only a
// step that has money reserved tells when it started.
func convertSteps(t *tables) error {
	return editRows(t, "meters", func(m *billing.Meter) {
		for i := range m.Steps {
			step := &m.Steps[i]
			if !step.ExpiresAt.IsZero() {
				step.StartedAt = step.ExpiresAt.Add(-model.StepReservation)
			}
		}
	})
}
