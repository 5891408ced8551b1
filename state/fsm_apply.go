package state

import (
	"fmt"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// Entry is a Raft log entry.
type Entry struct {
	Index uint64
	Term  uint64 // the term in which the entry was written, or 0 if unknown
	Data  []byte
}

// Apply applies one log entry. It fails in the same cases as ApplyBatch.
func (s *Store) Apply(index uint64, entry []byte) (Result, error) {
	return s.ApplyInTerm(index, 0, entry)
}

// ApplyInTerm applies one log entry that was written in a known term.
func (s *Store) ApplyInTerm(index, term uint64, entry []byte) (Result, error) {
	return s.applyOne(Entry{index, term, entry}, 0)
}

// applyOne applies and commits one entry. offset is 0 for an entry from the Raft log. Store.Recover applies an entry
// that isn't in the log: it passes the index of the last log entry and an offset of 1, so that the entry comes after
// that one instead of counting as already applied.
func (s *Store) applyOne(e Entry, offset uint64) (Result, error) {
	b := batch{db: s.db.Load(), hooks: s.hooks}
	b.txn = b.db.Begin()
	res, err := b.apply(e, offset)
	b.commit(s)
	return res, err
}

// ApplyBatch applies log entries and makes all their changes visible at once. Neither the results nor the state depend
// on how the log is split into batches. An entry at or below the last applied index changes nothing, and its result
// contains only that index.
//
// The batch stops early after an entry that restores a snapshot, or once stopAfter returns true for an entry's time.
// stopAfter may be nil. There's one result for each entry up to that point, and the caller must pass the remaining
// entries to another call.
//
// An error means that this server can't apply the next entry, because it's corrupt or its command is unknown. The
// daemon must then exit.
func (s *Store) ApplyBatch(entries []Entry, stopAfter func(at time.Time) bool) (results []Result, err error) {
	b := batch{db: s.db.Load(), hooks: s.hooks}
	b.txn = b.db.Begin()
	defer b.commit(s)

	for _, e := range entries {
		res, err := b.apply(e, 0)
		if err != nil {
			return results, err
		}
		results = append(results, res)

		stopRequested := stopAfter != nil && stopAfter(b.at)
		if stopRequested || b.replacement != nil {
			break
		}
	}
	return results, nil
}

// batch is a transaction that spans one or more entries.
type batch struct {
	db  *database
	txn *memdb.Txn
	// at is the time of the latest entry.
	at time.Time
	// replacement is the new database after a restore, and takes the place of db on commit. From the restore on, txn
	// is a transaction on replacement.
	replacement *database
	hooks
}

// commit makes the batch's changes visible. After a restore, it also switches s to the new database.
func (b *batch) commit(s *Store) {
	if b.replacement != nil {
		b.replacement.Commit(b.txn)
		s.db.Swap(b.replacement).Close()
	} else {
		b.db.Commit(b.txn)
	}
}

// apply applies one entry, with offset as in applyOne. If it returns an error, the entry has left no trace.
func (b *batch) apply(e Entry, offset uint64) (Result, error) {
	env, cmd, err := decodeEntry(e.Data)
	if err != nil {
		return Result{}, fmt.Errorf("apply index %d: %w", e.Index, err)
	}

	// The position is the state's record of the last applied entry: its index and its time.
	before := positionOf(b.txn)
	if e.Index+offset <= before.logIndex() { // already applied
		b.at = time.UnixMicro(before.At).UTC()
		return Result{Index: before.Index}, nil
	}

	// The state numbers an entry as its Raft index plus LogOffset. The offset starts at 0. A restore or recovery can
	// raise it, so that the state's indexes never decrease.
	logOffset := before.LogOffset + offset
	after := before
	after.Index = e.Index + logOffset
	after.At = max(before.At, env.At)
	after.LogOffset = logOffset

	// Forget the undo log of earlier entries, so that rolling back to 0 undoes only this one.
	b.txn.DiscardUndo()

	// begin discards this entry's writes so far, and returns a fresh transaction for it. applyOrRefuse calls begin
	// before it applies the command, and again to start over after a panic.
	begin := func() *entryTx {
		b.txn.RollbackTo(0)
		return withRules(&entryTx{
			Txn:      b.txn,
			env:      env,
			index:    after.Index,
			term:     e.Term,
			at:       time.UnixMicro(after.At).UTC(),
			position: new(after),
		})
	}
	tx, res := b.applyOrRefuse(cmd, begin)
	if tx.fatal != nil {
		b.txn.RollbackTo(0)
		return Result{}, fmt.Errorf("apply index %d: %w", e.Index, tx.fatal)
	}

	b.reportEvents(e.Index, tx.storedEvents, announceState{tx.view(), tx.deletedRows})
	meta.Put(tx, tx.position)

	// If the entry was a restore, tx has switched to a new database, so the batch must switch too.
	b.txn = tx.Txn
	b.replacement = tx.replacement
	b.at = time.UnixMicro(tx.position.At).UTC()
	b.db.changes.add(tx.position.Index, tx.changedNodes)
	return res, nil
}

// finish does the bookkeeping for a command, whether it succeeded or not: the stored result, billing totals, audit
// record, notifications and events.
func (t *entryTx) finish(cmd Command, res Result) {
	if res.Err != nil {
		// Roll back a rejected command's writes. Its result is still stored below, for retries.
		t.RollbackTo(0)
		t.events = nil
		t.openBooks = nil
		t.changedNodes = nil
		t.countDenial(t.deniedWorkspace, res.Err.Code)
	}

	t.storeOutcome(res)
	t.flushBooks()
	t.addAuditRecord(cmd, res)
	t.queueNotifications()
	t.storedEvents = t.storeEvents()
}

// Result is the outcome of a log entry.
type Result struct {
	Index uint64 `cbor:"1,keyasint"`
	// Object is the ID of the object that was created or changed.
	Object string `cbor:"2,keyasint,omitempty"`
	// Run is the ID of the run that was created, if any.
	Run string `cbor:"3,keyasint,omitempty"`
	// Err tells the caller why the command was rejected.
	Err *model.Error `cbor:"4,keyasint,omitempty"`
	// Cost is what an EndStep command charged for a paid call, such as to a language model, in micro-USD.
	Cost int64 `cbor:"5,keyasint,omitempty"`
	// Answer is the IdempotencyKey.Answer of the original request. It's set only in replays.
	Answer string `cbor:"6,keyasint,omitempty"`
	// Notice is a message for the caller, which the API sends in model.NoticeHeader.
	Notice string `cbor:"7,keyasint,omitempty" text:"prose"`
	// Replay is true if the request was a duplicate, and this is the result of the earlier entry.
	Replay bool `cbor:"-"`
}

// applyOnce applies a command, unless its request was already applied. In that case it returns the stored result.
func (t *entryTx) applyOnce(cmd Command) Result {
	if previous, ok := t.previousResult(); ok {
		return previous
	}

	// If the command is rejected, finish rolls back its rows. But a restore or clock reset also changes the fields
	// below, which a rollback doesn't cover, so save their values here.
	txn := t.Txn
	at := t.at
	position := *t.position

	t.result = Result{Index: t.index}
	if err := t.applyCommand(cmd); err != nil {
		t.Txn = txn
		t.replacement = nil
		t.index = position.Index
		t.at = at
		*t.position = position
		return Result{Index: t.index, Err: model.ErrorOf(err)}
	}
	return t.result
}

// applyCommand checks the caller, applies a command and works out its consequences (see followUp). Until the cluster
// exists, it rejects every command except InitCluster.
func (t *entryTx) applyCommand(cmd Command) error {
	cluster := t.cluster()
	if _, isFirst := cmd.(*InitCluster); cluster == nil && !isFirst {
		return errNotInitialized()
	}
	t.atNewestVersion = cluster != nil && cluster.Version == Version

	if t.env.AuditsChanges {
		t.auditDetails, _ = detailsForAudit(t.view(), cmd)
	}

	if err := t.keys.checkCaller(cmd); err != nil {
		return err
	}
	if err := t.checkRunCaller(cmd); err != nil {
		return err
	}
	if err := t.checkRequestSpace(); err != nil {
		return err
	}
	if err := commandKinds[typeOf(cmd)].access(t); err != nil {
		return err
	}
	if err := t.registerCaller(cmd); err != nil {
		return err
	}

	// Users other than cluster admins have daily limits on audit records, by class of command (see checkAuditLimit).
	if !t.env.isClusterAdmin() && t.env.Role != model.RoleNode {
		t.auditClass = t.classifyForAudit(cmd)
	}

	// The precondition must be checked before the command changes the object. But its error reveals the object's
	// version, so it's returned only after the command has confirmed that the caller has permission.
	preconditionErr := t.checkPrecondition(cmd)
	if err := cmd.apply(t); err != nil {
		return err
	}
	if preconditionErr != nil {
		return preconditionErr
	}
	if err := t.checkAuditLimit(); err != nil {
		return err
	}

	// Ask for a snapshot right away, so that restoring the latest one wouldn't bring back access that was just revoked.
	if mayNarrowAccess(cmd, t.env.Role) {
		t.position.UrgentIndex = t.index
	}

	return t.followUp()
}
