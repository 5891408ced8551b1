package state

import (
	"fmt"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// backupWarningInterval is how often an owner is warned while backups are late.
const backupWarningInterval = 24 * time.Hour

// backupWarning is the latest warning to a user. It covers all their late backups in a workspace, so a sweep causes only one.
type backupWarning struct {
	Workspace string    `cbor:"1,keyasint"`
	Owner     string    `cbor:"2,keyasint"`
	At        time.Time `cbor:"3,keyasint"`
}

var backupWarnings = memdb.NewTable("backup_warnings", func(w *backupWarning) []byte { return memdb.Key(w.Workspace, w.Owner) })

func (w *backupWarning) isRecent(now time.Time) bool {
	return w != nil && now.Sub(w.At) < backupWarningInterval
}

// lateBackupsToWarnOf returns the LateBackups whose owners are due a warning, grouped by workspace and owner.
func (v View) lateBackupsToWarnOf(now time.Time) (groups [][]*Risk) {
	positions := map[[2]string]int{}
	for _, risk := range v.LateBackups(now) {
		w := v.Workspace(risk.Workspace)
		if w == nil || !w.DeletedAt.IsZero() || risk.Owner == "" || backupWarnings.Get(v, "id", w.ID, risk.Owner).isRecent(now) {
			continue
		}
		key := [2]string{w.ID, risk.Owner}
		if _, isListed := positions[key]; !isListed {
			positions[key], groups = len(groups), append(groups, nil)
		}
		groups[positions[key]] = append(groups[positions[key]], risk)
	}
	return groups
}

func (t *entryTx) warnOfLateBackups() {
	for old := range backupWarnings.Scan(t, "id") {
		if !old.isRecent(t.at) {
			backupWarnings.Delete(t, old)
		}
	}
	for _, late := range t.view().lateBackupsToWarnOf(t.at) {
		first := late[0]
		backupWarnings.Put(t, &backupWarning{first.Workspace, first.Owner, t.at})
		t.addEvent(model.Event{Type: "workspace.backup_late", Object: first.Workspace, Workspace: first.Workspace, Owner: first.Owner,
			Message: fmt.Sprintf("%s has %s (e.g. %s: %s)", first.Owner, words.Count(len(late), "overdue backup"), first, first.Problem)})
	}
}
