package state

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"strings"
	"time"

	"berth/internal/gate"
	"berth/internal/message"
	"berth/model"
	"berth/state/billing"
	"berth/state/memdb"
)

// entryTx is the transaction that applies one Raft log entry, which holds one command. It combines the database
// transaction with everything that the command's code needs to know or collects along the way.
type entryTx struct {
	*memdb.Txn
	rules

	// These fields are set before the command is applied.
	env      Envelope  // the entry's command type and caller
	index    uint64    // the entry's index in the state, which can be ahead of its Raft index
	term     uint64    // the entry's Raft term, or 0 if unknown
	at       time.Time // the entry's time, which rules use in place of a clock
	position *position // the state's index and time after this entry

	// auditClass selects the limit on the caller's audit records. It's empty if there's no limit.
	auditClass auditClass
	// auditDetails is what the audit record says beyond the command's name and target.
	auditDetails auditDetails
	// atNewestVersion is set once the cluster is known to have this binary's Version. No command lowers the version.
	atNewestVersion bool

	// These fields are filled while the command is applied, and dropped if it's rejected.
	workLists
	result     Result
	events     []model.Event
	openBooks  *billing.Books // budgets and totals, cached by entryTx.books
	derivedIDs uint64         // how many IDs derivedID has returned
	// hasLateReport is true if the entry has given a run a phase that began in the past.
	hasLateReport bool

	// The remaining fields are read after the command has returned.

	// deniedWorkspace is the workspace whose admission checks rejected the command, if any.
	deniedWorkspace string
	// refusalEvent is added to the events if the command is rejected and the rejection gets an audit record.
	refusalEvent *model.Event
	// skipOutcome keeps the result from being stored under its idempotency key, so that a retry is applied again.
	skipOutcome bool
	// replacement is the new database if the command was a restore, and replaced is the state before it.
	replacement *database
	replaced    View
	// fatal is set if this server can't apply the entry, for example because its binary is too old, and must shut down.
	fatal error
	// storedEvents is the row that finish wrote for the entry's events, or nil if there were none.
	storedEvents *eventRow
}

// view returns the state including this entry's writes so far.
func (t *entryTx) view() View { return View{txn: t.Txn} }

// addNotice appends text to the notice that the command returns to its caller. It ignores empty or repeated text.
func (t *entryTx) addNotice(text string) {
	if strings.Contains(t.result.Notice, text) {
		return
	}
	if t.result.Notice != "" {
		t.result.Notice += "; "
	}
	t.result.Notice += text
}

// PutRow implements memdb.Writer. It writes a row, and keeps the derived tables and work lists up to date.
func (t *entryTx) PutRow(table memdb.AnyTable, row any) (oldRow any) {
	// During an upgrade, strip the fields that older servers don't know.
	row = t.fitRow(row)
	if row == nil {
		return nil // older servers don't know this table at all, so skip the write
	}

	// Budgets are set in these two tables, so the cached limits may now be out of date.
	if t.openBooks != nil && (table == workspaces || table == clusters) {
		t.openBooks.LimitsChanged()
	}

	oldRow = t.Txn.PutRow(table, row)
	t.noteWrite(table, oldRow, row)
	return oldRow
}

// DeleteRow deletes a row if it exists, and keeps the derived tables and work lists up to date.
func (t *entryTx) DeleteRow(table memdb.AnyTable, row any) (oldRow any) {
	oldRow = t.Txn.DeleteRow(table, row)
	if oldRow != nil {
		t.noteWrite(table, oldRow, nil)
	}
	return oldRow
}

// The state's rules are methods on these types, one for each kind of object. Each can reach the whole transaction,
// including the rules for the other kinds.
type (
	runRules        struct{ *entryTx }
	placer          struct{ *entryTx } // puts runs on nodes
	restarter       struct{ *entryTx } // creates an instance's next run
	instanceRules   struct{ *entryTx }
	dependencyRules struct{ *entryTx }
	deviceRules     struct{ *entryTx }
	volumeRules     struct{ *entryTx }
	nodeRules       struct{ *entryTx }
	orphanRules     struct{ *entryTx } // handles containers that have no run
	keyRules        struct{ *entryTx }
	workspaceRules  struct{ *entryTx }
	restorer        struct{ *entryTx }
	arrayRules      struct{ *entryTx }
	calendarRules   struct{ *entryTx } // handles reservations
	retentionRules  struct{ *entryTx } // deletes finished jobs
)

// rules is embedded in entryTx, so that code can write t.runs.put or t.nodes.put.
type rules struct {
	runs         runRules
	placer       placer
	restarter    restarter
	instances    instanceRules
	dependencies dependencyRules
	devices      deviceRules
	volumes      volumeRules
	nodes        nodeRules
	orphans      orphanRules
	keys         keyRules
	workspaces   workspaceRules
	restorer     restorer
	arrays       arrayRules
	calendar     calendarRules
	retention    retentionRules
}

// withRules initializes t.rules and returns t.
func withRules(t *entryTx) *entryTx {
	t.rules = rules{
		runRules{t}, placer{t}, restarter{t}, instanceRules{t}, dependencyRules{t}, deviceRules{t}, volumeRules{t},
		nodeRules{t}, orphanRules{t}, keyRules{t}, workspaceRules{t}, restorer{t}, arrayRules{t}, calendarRules{t},
		retentionRules{t},
	}
	return t
}

// withSavepoint calls do and returns its results. do returns an empty reason if it succeeds. If the reason isn't empty,
// the writes and events that do made are rolled back.
func (t *entryTx) withSavepoint(do func() (string, message.Text)) (reason string, why message.Text) {
	t.flushBooks() // write the cached billing totals, so that earlier changes survive a rollback
	savepoint := t.Savepoint()
	numEvents := len(t.events)
	numNodes := len(t.changedNodes)
	numEndingRuns := len(t.gangEndingRuns)

	reason, why = do()
	if reason != "" {
		t.RollbackTo(savepoint)
		t.openBooks = nil
		t.events = t.events[:numEvents]
		t.changedNodes = t.changedNodes[:numNodes]
		t.gangEndingRuns = t.gangEndingRuns[:numEndingRuns]
	}
	return reason, why
}

// derivedID returns an ID for a run that wasn't created by a request, such as a restart. All servers derive the same
// ID. It's a UUIDv8 (RFC 9562 §5.8) that starts with the entry's time, so that it sorts among the leader's UUIDv7s. The
// rest is a hash of the cluster ID, the incarnation, the entry's index and the number of IDs derived so far.
func (t *entryTx) derivedID() string {
	c := t.cluster()
	sum := sha256.Sum256(memdb.Key(c.ID, c.Incarnation, t.index, t.derivedIDs))
	t.derivedIDs++

	// The first 6 bytes are the time in milliseconds, and the other 10 come from the hash.
	var id [16]byte
	ms := uint64(max(0, t.at.UnixMilli())) // #nosec G115 -- not negative
	binary.BigEndian.PutUint64(id[:], ms<<16)
	copy(id[6:], sum[:])
	id[6] = id[6]&0x0f | 0x80 // version 8
	id[8] = id[8]&0x3f | 0x80 // RFC 9562 variant

	return fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:])
}

// forkAt returns a scratch transaction for trying out the next entry. Its writes are never committed.
func (v View) forkAt(now time.Time) *entryTx {
	t := &entryTx{Txn: v.txn.Fork(), at: v.effectiveTime(now), index: v.Index() + 1}
	if cluster := v.Cluster(); cluster != nil {
		t.env.Caller, _ = gate.Remove(Caller{IgnoresProse: true}, cluster.Version) // as FitToVersion would
	}
	return withRules(t)
}
