// Package state implements the replicated state machine: the cluster's tables and the commands that change them. Apply
// uses no clock, randomness or I/O, so the same log produces identical bytes on every server. All hard invariants are
// enforced here, where writes are serialized. See DESIGN.md for how an entry is applied.
//
// Start with fsm_commands.go, fsm_apply.go, fsm_transaction.go and fsm_followup.go. Two conventions apply throughout:
//   - Stored rows are immutable, so code modifies a copy and writes that.
//   - Most tables have a set of higher-level methods, called their rules, in a transaction field of the same name. For
//     example, runs.Put only writes a row, whereas t.runs.put also updates what depends on the run, like its instance.
package state

import (
	"slices"
	"sync/atomic"

	"berth/state/billing"
	"berth/state/memdb"
)

// Store is one server's copy of the state. Only one goroutine at a time may call Apply or Restore. View and Snapshot
// are safe for concurrent use.
type Store struct {
	db atomic.Pointer[database]
	hooks
}

// hooks holds a Store's callbacks. Any of them may be nil.
type hooks struct {
	onEvents func(logIndex uint64, events []EventRecord)
	onPanic  PanicHandler
	// plantedBug is a test hook that runs after each accepted command and may panic (see Store.PlantBug).
	plantedBug func(View, Command)
}

// OnEvents registers a function that receives the Raft log index and events of each applied entry. The next entry waits
// until it returns. Call OnEvents before the first Apply.
func (s *Store) OnEvents(observe func(logIndex uint64, events []EventRecord)) { s.onEvents = observe }

// database holds the tables and a record of which nodes changed recently. A restore replaces it with a new one.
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

// position records how far the state has advanced, in the log and in time.
type position struct {
	Index uint64 `cbor:"1,keyasint"`
	// At is the time of the last entry in Unix microseconds. Only ResetClock moves it backward.
	At int64 `cbor:"2,keyasint"`
	// OutcomeCursor is where pruneOutcomes resumes its search for expired outcomes (stored request results).
	OutcomeCursor string `cbor:"3,keyasint,omitempty"`
	// LogOffset is how far Index is ahead of the Raft log's index. Index must never decrease, so the offset grows when
	// a restored snapshot comes from a longer log.
	LogOffset uint64 `cbor:"4,keyasint,omitempty"`
	// ClockResets counts the ResetClock commands that have changed At.
	ClockResets uint64 `cbor:"5,keyasint,omitempty"`
	// UrgentIndex is the index of the latest command after which a snapshot should be backed up right away.
	UrgentIndex uint64 `cbor:"710,keyasint,omitempty"`
	// SnapshotAt is the value of At in the latest snapshot that was backed up, or 0 if none has been.
	SnapshotAt int64 `cbor:"711,keyasint,omitempty"`
	// SnapshotInBucket is that snapshot's directory in the backup bucket, or empty if it was stored elsewhere.
	SnapshotInBucket string `cbor:"712,keyasint,omitempty"`
}

// logIndex returns the Raft log's index of the last applied entry.
func (p position) logIndex() uint64 { return p.Index - p.LogOffset }

const metaKey = "position"

// meta holds a single row, the state's position.
var meta = memdb.NewTable("meta", func(*position) []byte { return memdb.Key(metaKey) })

func positionOf(in memdb.Reader) position {
	if p := meta.Get(in, "id", metaKey); p != nil {
		return *p
	}
	return position{}
}

// savedTables lists the tables in a snapshot, in the order they're written. Add new tables at the end. Snapshots
// contain each table's Name, so that must never change, even if the Go variable is renamed.
var savedTables = slices.Concat([]memdb.AnyTable{
	meta, clusters, workspaces, members, templates, instances, runs, nodes, devices, events, outcomes, volumes,
	registries,
}, billing.Tables(), []memdb.AnyTable{
	months, denials, parts, tokens, removedNodes, reapRequests, keys, projects, audits, imageNames, auditCounts, secrets,
	authorizedKeys, billing.ModelPrices,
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
	knownCallers, providerRoles,
	deletedProjects,
})

// unsavedTables lists the tables that snapshots leave out.
var unsavedTables = append([]memdb.AnyTable{testCapacity}, derivedTables...)

var schema = memdb.NewSchema(savedTables, unsavedTables)

// reportEvents passes the events in row to the onEvents callback. row is nil if the entry had no events.
func (h *hooks) reportEvents(logIndex uint64, row *eventRow, s announceState) {
	if row == nil || h.onEvents == nil {
		return
	}

	// A panic in the observer must not undo the entry. Guard has already reported it, so the error can be dropped.
	_ = h.onPanic.Guard("event logging", func() error {
		h.onEvents(logIndex, row.records(s))
		return nil
	})
}
