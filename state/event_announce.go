package state

import (
	"cmp"
	"iter"
	"time"

	"berth/model"
)

// announceState implements announce.State, the lookups that package announce needs to turn events into notifications.
// Unlike View, it also finds the rows that the current log entry has deleted, so that a notification about a deletion
// can name the object.
type announceState struct {
	View
	deleted []any // rows that the current entry has deleted
}

func (s announceState) Instance(id string) *model.Instance {
	return orDeleted(s.View.Instance(id), s.deleted, func(i *model.Instance) bool { return i.ID == id })
}

func (s announceState) Volume(id string) *model.Volume {
	return orDeleted(s.View.Volume(id), s.deleted, func(v *model.Volume) bool { return v.ID == id })
}

func (s announceState) Reservation(id string) *model.Reservation {
	return cmp.Or(reservations.Get(s.txn, "id", id), s.FormerReservation(id))
}

// FormerReservation returns a reservation that the entry has deleted, or nil if it didn't delete one with this ID.
func (s announceState) FormerReservation(id string) *model.Reservation {
	return orDeleted(nil, s.deleted, func(r *model.Reservation) bool { return r.ID == id })
}

// orDeleted returns row if it's not nil. Otherwise it returns the first matching row of type T in deleted, or nil.
func orDeleted[T any](row *T, deleted []any, matches func(*T) bool) *T {
	if row != nil {
		return row
	}
	for _, d := range deleted {
		if old, ok := d.(*T); ok && matches(old) {
			return old
		}
	}
	return nil
}

// GangRanks returns the instances that make up a multi-node job (a gang), which are called its ranks.
func (s announceState) GangRanks(inst *model.Instance) []*model.Instance {
	return gangRanks(s.txn, inst)
}

// EventsSince returns the stored events from the given time on, starting with those of the newest log entry.
func (s announceState) EventsSince(at time.Time) iter.Seq[*model.Event] {
	return func(yield func(*model.Event) bool) {
		for row := range events.ScanBackward(s.txn, "id") {
			for i := range row.Events {
				if row.Events[i].At.Before(at) || !yield(&row.Events[i]) {
					return
				}
			}
		}
	}
}

// WorkspaceFlag returns the value for the -w (workspace) flag in the berth commands that a notification suggests. It
// returns "" if the cluster has no other workspace, since the flag isn't needed then.
func (s announceState) WorkspaceFlag(id string) string {
	w := s.Workspace(id)
	if w == nil {
		return ""
	}

	for other := range s.Workspaces("") {
		if other.ID != id {
			return w.Slug
		}
	}
	return ""
}

// WithUniqueName rewrites text to refer to the instance with the given ID by an unambiguous name.
func (s announceState) WithUniqueName(instance, text string) string {
	return withUniqueName(s.View, s.Instance(instance), text)
}
