package state

import (
	"fmt"
	"slices"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// backupWarningInterval is how often an owner is warned while backups are late.
const backupWarningInterval = 24 * time.Hour

// backupWarning records the daily warning to a user about late backups. One warning covers all of their backups in a
// workspace, so a job array causes only one. A second warning comes on the same day only if the backup of an instance's
// volume becomes late, and the user hasn't been warned about that volume yet.
type backupWarning struct {
	Workspace string    `cbor:"1,keyasint"`
	Owner     string    `cbor:"2,keyasint"`
	At        time.Time `cbor:"3,keyasint"`
	// Volumes lists the IDs of the instance volumes that the user has been warned about since At.
	Volumes []string `cbor:"4,keyasint,omitempty"`
}

var backupWarnings = memdb.NewTable("backup_warnings", func(w *backupWarning) []byte {
	return memdb.Key(w.Workspace, w.Owner)
})

func (w *backupWarning) isRecent(now time.Time) bool {
	return w != nil && now.Sub(w.At) < backupWarningInterval
}

// isInstanceVolume reports whether a late backup is for an instance's volume. Those are tracked individually, unlike
// the backups of jobs, which can number in the thousands.
func isInstanceVolume(in memdb.Reader, risk *Risk) bool {
	return risk.IsDisk() && volumes.Get(in, "id", risk.ID).Job == ""
}

// needsBackupWarning reports whether the owner of a late backup should be warned about it now.
func needsBackupWarning(in memdb.Reader, risk *Risk, now time.Time) bool {
	last := backupWarnings.Get(in, "id", risk.Workspace, risk.Owner)
	if !last.isRecent(now) {
		return true
	}
	return isInstanceVolume(in, risk) && !slices.Contains(last.Volumes, risk.ID)
}

// lateBackupsToWarnOf returns the late backups whose owners should be warned now, grouped by workspace and owner.
func (v View) lateBackupsToWarnOf(now time.Time) (groups [][]*Risk) {
	type recipient struct{ workspace, owner string }
	groupIndex := map[recipient]int{}

	for _, risk := range v.LateBackups(now) {
		w := v.Workspace(risk.Workspace)
		if w == nil || !w.DeletedAt.IsZero() || risk.Owner == "" || !needsBackupWarning(v, risk, now) {
			continue
		}

		to := recipient{w.ID, risk.Owner}
		i, ok := groupIndex[to]
		if !ok {
			i = len(groups)
			groupIndex[to] = i
			groups = append(groups, nil)
		}
		groups[i] = append(groups[i], risk)
	}
	return groups
}

// warnOfLateBackups adds an event for each user who should be warned now, and records the warnings.
func (t *entryTx) warnOfLateBackups() {
	// Forget the warnings that are more than a day old.
	for old := range backupWarnings.Scan(t, "id") {
		if !old.isRecent(t.at) {
			backupWarnings.Delete(t, old)
		}
	}

	for _, late := range t.view().lateBackupsToWarnOf(t.at) {
		first := late[0] // all risks in a group have the same workspace and owner
		warning := backupWarning{Workspace: first.Workspace, Owner: first.Owner, At: t.at}
		noun := "overdue backup"

		// If the user was already warned today, extend that warning.
		if recent := backupWarnings.Get(t, "id", first.Workspace, first.Owner); recent != nil {
			warning.At = recent.At
			warning.Volumes = slices.Clone(recent.Volumes)
			noun = "more overdue backup"
		}
		for _, risk := range late {
			if isInstanceVolume(t, risk) {
				warning.Volumes = append(warning.Volumes, risk.ID)
			}
		}
		backupWarnings.Put(t, &warning)

		t.addEvent(model.Event{
			Type:      "workspace.backup_late",
			Object:    first.Workspace,
			Workspace: first.Workspace,
			Owner:     first.Owner,
			Message: fmt.Sprintf("%s has %s (e.g. %s: %s)",
				first.Owner, words.Count(len(late), noun), first, first.Problem),
		})
	}
}
