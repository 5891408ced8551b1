package state

import "berth/state/memdb"

// Capacity holds the size limits that tests lower, because reaching the real values would take too long. They aren't
// configurable in production, because all servers must agree on them.
type Capacity struct {
	// Events is the number of events that are stored.
	Events uint64
	// HeldLogs is how many attempts of one job keep their logs. There's a limit because a job can restart forever.
	HeldLogs int

	// These limit how much memory one workspace's or user's rows may take, for each spaceKind (see fsm_quota.go).
	ObjectBytes, ProjectBytes, RunBytes, HistoryBytes, RequestBytes int64
}

// testCapacity has a row only after SetTestCapacity. It's a table so that every view and transaction can read it.
var testCapacity = memdb.NewTable("test_capacity", func(*Capacity) []byte { return memdb.Key(metaKey) })

// capacityOf returns the limits that a test has set, or else the production values.
func capacityOf(in memdb.Reader) Capacity {
	if c := testCapacity.Get(in, "id", metaKey); c != nil {
		return *c
	}

	return Capacity{
		Events:       10_000,
		HeldLogs:     100,
		ObjectBytes:  64 << 20,
		ProjectBytes: 16 << 20,
		RunBytes:     256 << 20,
		HistoryBytes: 1 << 30,
		RequestBytes: 128 << 20,
	}
}

// SetTestCapacity changes the capacity of this store until it restores a snapshot. Only tests may call it (test/rules
// checks this), and not concurrently with Apply.
func (s *Store) SetTestCapacity(change func(*Capacity)) {
	db := s.db.Load()
	txn := db.Begin()
	c := capacityOf(txn)
	change(&c)
	testCapacity.Put(txn, &c)
	db.Commit(txn)
}
