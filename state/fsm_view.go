package state

import (
	"time"

	"berth/gpu"
	"berth/state/memdb"
)

// View is the read-only state at one log index. It never changes and needs no lock. The rows that it returns are
// shared, so don't modify them. Methods that look up a single row return nil if it doesn't exist.
type View struct {
	txn *memdb.Txn
	db  *database
}

// View returns the current state.
func (s *Store) View() View {
	db := s.db.Load()
	return View{txn: db.Read(), db: db}
}

// Tables implements memdb.Reader.
func (v View) Tables() *memdb.Txn { return v.txn }

// Index returns the index of the last entry.
func (v View) Index() uint64 { return positionOf(v.txn).Index }

// At returns the time of the last entry. Only ResetClock moves it backward.
func (v View) At() time.Time {
	if at := positionOf(v.txn).At; at != 0 {
		return time.UnixMicro(at).UTC()
	}
	return time.Time{}
}

// WithTime returns a view whose time has advanced to now. Use it where the current time matters, because in a quiet
// cluster the last entry, and so View.At, can be hours old.
func (v View) WithTime(now time.Time) View {
	p := positionOf(v.txn)
	p.At = v.effectiveTime(now).UnixMicro()

	txn := v.txn.Fork()
	meta.Put(txn, &p)
	return View{txn: txn, db: v.db}
}

// Epoch returns a value that identifies the last entry, even across restores. It combines the entry's index with the
// cluster's incarnation, a counter that increases with each restore or recovery.
func (v View) Epoch() gpu.Epoch {
	e := gpu.Epoch{Index: v.Index()}
	if c := v.Cluster(); c != nil {
		e.Incarnation = c.Incarnation
	}
	return e
}

// LogIndex returns the Raft log index of the last entry. It's lower than View.Index if the cluster was restored from a
// snapshot with a higher index than the log had reached.
func (v View) LogIndex() uint64 { return positionOf(v.txn).logIndex() }

// TryCommands does a dry run of commands as if they were the next log entries, and returns the first rejection, if any.
// The caller must fill in any IDs that the commands need.
func (v View) TryCommands(by Caller, now time.Time, commands ...Command) error {
	_, err := v.afterCommands(by, now, commands)
	return err
}

// afterCommands is like TryCommands, but also returns the state that the commands would lead to.
func (v View) afterCommands(by Caller, now time.Time, commands []Command) (View, error) {
	t := v.forkAt(now)
	t.env = Envelope{Caller: by}
	t.position = new(positionOf(v))

	for _, cmd := range commands {
		t.env.Type = typeOf(cmd)
		if err := t.applyCommand(cmd); err != nil {
			return View{}, err
		}
	}
	return t.view(), nil
}
