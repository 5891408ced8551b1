package state

import (
	"time"

	"berth/gpu"
	"berth/state/memdb"
)

// View is the read-only state at one log index. A view needs no lock and never changes. The returned rows are shared:
// don't change them. A method for one row returns nil if there is none.
type View struct {
	txn *memdb.Txn
	db  *database
}

// View returns the present state.
func (s *Store) View() View {
	db := s.db.Load()
	return View{txn: db.Read(), db: db}
}

// Tables makes a View a memdb.Reader.
func (v View) Tables() *memdb.Txn { return v.txn }

// Index returns the index of the last entry.
func (v View) Index() uint64 { return positionOf(v.txn).Index }

// At returns the time of the last entry. Only ResetClock sets it back.
func (v View) At() time.Time {
	if at := positionOf(v.txn).At; at != 0 {
		return time.UnixMicro(at).UTC()
	}
	return time.Time{}
}

// WithTime returns a view whose time has advanced to now. In a quiet cluster, the last entry can be hours old.
func (v View) WithTime(now time.Time) View {
	p := positionOf(v.txn)
	txn := v.txn.Fork()
	p.At = v.effectiveTime(now).UnixMicro()
	meta.Put(txn, &p)
	return View{txn: txn, db: v.db}
}

// Epoch returns the index of the last entry with the incarnation, a number that rises with each restore or recovery of
// the cluster.
func (v View) Epoch() gpu.Epoch {
	e := gpu.Epoch{Index: v.Index()}
	if c := v.Cluster(); c != nil {
		e.Incarnation = c.Incarnation
	}
	return e
}

// LogIndex returns the index of the last entry in the Raft log. View.Index is higher after a
// snapshot of a longer log was restored.
func (v View) LogIndex() uint64 { return positionOf(v.txn).logIndex() }

// TryCommands returns the first refusal that commands would get if they were the next log entries; nil: none. Nothing changes.
// The commands need their ids.
func (v View) TryCommands(by Caller, now time.Time, commands ...Command) error {
	t := v.forkAt(now)
	t.env, t.position = Envelope{Caller: by}, new(positionOf(v))
	for _, cmd := range commands {
		t.env.Type = typeOf(cmd)
		if err := t.applyCommand(cmd); err != nil {
			return err
		}
	}
	return nil
}
