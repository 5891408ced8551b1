// Package state implements the replicated state machine: the cluster's tables and the commands that change them. Apply
// uses no clock, randomness or I/O, so the same log produces identical bytes on every server. All hard invariants are
// enforced here, where writes are serialized. See DESIGN.md for how an entry is applied.
//
// Start with fsm_commands.go, fsm_apply.go, fsm_transaction.go and fsm_followup.go. Stored rows are immutable, so rules
// modify a copy and write that. runs is a table, and t.runs holds its rules; for example, t.runs.put also updates the
// run's instance.
package state

import (
	"slices"
	"sync/atomic"

	"berth/state/billing"
	"berth/state/memdb"
)

// Store is the state on one server. One goroutine at a time may call Apply and Restore, any
// number may call View and Snapshot.
type Store struct {
	db atomic.Pointer[database]
	hooks
}

// hooks are the functions that a Store calls. Each may be nil.
type hooks struct {
	onEvents func(logIndex uint64, events []EventRecord)
	onPanic  PanicHandler
	// plantedBug lets tests cause a panic after a command.
	plantedBug func(View, Command)
}

// OnEvents sets a function that gets the Raft log index and the events of each applied entry. The next entry waits until
// the function returns. Call OnEvents before the first Apply.
func (s *Store) OnEvents(observe func(logIndex uint64, events []EventRecord)) { s.onEvents = observe }

// database has the tables since the last restore, and the latest changes of nodes.
type database struct {
	*memdb.DB
	changes *nodeChanges
}

func newDatabase() *database { return &database{schema.NewDB(), &nodeChanges{}} }

// New returns an empty state.
func New() *Store {
	s := &Store{}
	s.db.Store(newDatabase())
	return s
}

// position is the position of the state in the log and in time.
type position struct {
	Index         uint64 `cbor:"1,keyasint"`
	At            int64  `cbor:"2,keyasint"`           // µs since 1970; only ResetClock sets it back
	OutcomeCursor string `cbor:"3,keyasint,omitempty"` // id of the stored request result at which pruneOutcomes continues
	// LogOffset is the difference between Index and the index of the Raft log. It rises when a
	// snapshot of a longer log is restored, since indexes in the state never fall.
	LogOffset   uint64 `cbor:"4,keyasint,omitempty"`
	ClockResets uint64 `cbor:"5,keyasint,omitempty"`   // number of ResetClock commands that changed At
	UrgentIndex uint64 `cbor:"710,keyasint,omitempty"` // see View.UrgentIndex
	// SnapshotAt is the At of the latest snapshot that was stored beside the backups, or 0 if none was.
	SnapshotAt int64 `cbor:"711,keyasint,omitempty"`
	// SnapshotInBucket is that snapshot's folder, if it's in the bucket.
	SnapshotInBucket string `cbor:"712,keyasint,omitempty"`
}

func (p position) logIndex() uint64 { return p.Index - p.LogOffset }

const metaKey = "position"

var meta = memdb.NewTable("meta", func(*position) []byte { return memdb.Key(metaKey) })

func positionOf(in memdb.Reader) position {
	if p := meta.Get(in, "id", metaKey); p != nil {
		return *p
	}
	return position{}
}

// savedTables are the tables of a snapshot, in its order: a new table goes last. Snapshots
// contain the names of the tables, so a name never changes, even if the Go name of the table
// does.
var savedTables = slices.Concat([]memdb.AnyTable{
	meta, clusters, workspaces, members, templates, instances, runs, nodes, devices, events, outcomes, volumes, registries,
}, billing.Tables(), []memdb.AnyTable{
	months, denials, parts, tokens, removedNodes, reapOrders, keys, projects, audits, imageNames, auditCounts, secrets, authorizedKeys, billing.ModelPrices,
	billing.JobAccounts,
	reservations,
	targets, notificationQueue,
	billing.CommittedSums, billing.Unsettled,
	removedUsers,
	obsoleteFiles, backups, backupFailures, backupWarnings,
	withdrawnImages,
	knownUsers,
	cacheClears,
	signOuts,
})

var unsavedTables = append([]memdb.AnyTable{testCapacity}, derivedTables...)

var schema = memdb.NewSchema(savedTables, unsavedTables)

// reportEvents passes the events of a row, which may be nil, to onEvents. A panic in onEvents is caught, and the state
// keeps the events.
func (h *hooks) reportEvents(logIndex uint64, row *eventRow, s announceState) {
	if row == nil || h.onEvents == nil {
		return
	}

	_ = h.onPanic.Guard("event logging", func() error {
		h.onEvents(logIndex, row.records(s))
		return nil
	})
}
