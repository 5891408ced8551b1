package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// Entry is an entry of the Raft log.
type Entry struct {
	Index uint64
	Term  uint64 // of the leader that wrote the entry; 0: unknown
	Data  []byte
}

// Apply applies one log entry. Errors are those of ApplyBatch.
func (s *Store) Apply(index uint64, entry []byte) (Result, error) {
	return s.ApplyInTerm(index, 0, entry)
}

// ApplyInTerm applies one log entry that was written in a known term.
func (s *Store) ApplyInTerm(index, term uint64, entry []byte) (Result, error) {
	return s.applyOne(Entry{index, term, entry}, 0)
}

// applyOne applies one entry. offset is 0 for entries of the Raft log. Store.Recover applies an entry that isn't in the
// log: it passes the index of the last log entry, and the offset 1.
func (s *Store) applyOne(e Entry, offset uint64) (Result, error) {
	b := batch{db: s.db.Load(), hooks: s.hooks}
	b.txn = b.db.Begin()
	res, err := b.apply(e, offset)
	b.commit(s)
	return res, err
}

// ApplyBatch applies log entries and shows all their changes to readers at once. Results and
// state don't depend on how the log is divided into batches. An entry at or below the last
// applied index changes nothing, and its result has only that index.
//
// The batch ends early after an entry that replaced the whole state, and after an entry for
// whose time stopAfter returns true (stopAfter may be nil). There is one result for each entry
// up to there; the caller must pass the other entries again.
//
// An error means that this server can't apply the next entry, because the entry is damaged or
// its command is unknown. The daemon must end then.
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
		if stopAfter != nil && stopAfter(b.at) || b.replacement != nil {
			break
		}
	}
	return results, nil
}

// batch is a transaction with several entries.
type batch struct {
	db          *database
	txn         *memdb.Txn
	at          time.Time // time of the latest entry
	replacement *database // database that a restore puts in the place of db; txn belongs to it
	hooks
}

func (b *batch) commit(s *Store) {
	if b.replacement != nil {
		b.replacement.Commit(b.txn)
		s.db.Swap(b.replacement).Close()
	} else {
		b.db.Commit(b.txn)
	}
}

// apply applies an entry; see applyOne for the offset. After an error nothing of the entry is
// left.
func (b *batch) apply(e Entry, offset uint64) (Result, error) {
	env, cmd, err := decodeEntry(e.Data)
	if err != nil {
		return Result{}, fmt.Errorf("apply index %d: %w", e.Index, err)
	}

	before := positionOf(b.txn)
	if e.Index+offset <= before.logIndex() {
		b.at = time.UnixMicro(before.At).UTC()
		return Result{Index: before.Index}, nil
	}

	// Indexes in the state never fall, so after a restore or a recovery they can be ahead of the Raft log's indexes.
	ahead := before.LogOffset + offset
	now := before
	now.Index = e.Index + ahead
	now.At = max(before.At, env.At)
	now.LogOffset = ahead
	b.txn.DiscardUndo()
	tx, res := b.applyOrRefuse(cmd, func() *entryTx {
		b.txn.RollbackTo(0)
		return withRules(&entryTx{
			Txn:      b.txn,
			env:      env,
			index:    now.Index,
			term:     e.Term,
			at:       time.UnixMicro(now.At).UTC(),
			position: new(now),
		})
	})

	if tx.fatal != nil {
		b.txn.RollbackTo(0)
		return Result{}, fmt.Errorf("apply index %d: %w", e.Index, tx.fatal)
	}

	b.reportEvents(e.Index, tx.storedEvents, announceState{tx.view(), tx.deletedRows})
	meta.Put(tx, tx.position)
	b.txn = tx.Txn
	b.replacement = tx.replacement
	b.at = time.UnixMicro(tx.position.At).UTC()
	b.db.changes.add(tx.position.Index, tx.changedNodes)
	return res, nil
}

// finish writes what follows from the result of a command.
func (t *entryTx) finish(cmd Command, res Result) {
	if res.Err != nil {
		// The writes of a refused command are rolled back. Its result is still stored below, for retries.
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

// Result is the result of a log entry. Err is the refusal of the command, for the caller.
type Result struct {
	Index  uint64       `cbor:"1,keyasint"`
	Object string       `cbor:"2,keyasint,omitempty"` // id of the created or changed object
	Run    string       `cbor:"3,keyasint,omitempty"` // id of the created run, if any
	Err    *model.Error `cbor:"4,keyasint,omitempty"`
	Cost   int64        `cbor:"5,keyasint,omitempty"` // micro-USD that the command EndStep has charged
	Answer string       `cbor:"6,keyasint,omitempty"` // IdempotencyKey.Answer of the first request; only in replays
	Notice string       `cbor:"7,keyasint,omitempty"` // for model.NoticeHeader
	Replay bool         `cbor:"-"`                    // the result is that of an earlier entry for the same request
}

// textSize returns the number of bytes of the texts whose length a user can choose.
func (r *Result) textSize() int {
	size := len(r.Answer) + len(r.Notice)
	if r.Err != nil {
		size += len(r.Err.Message) + len(r.Err.Cause) + len(r.Err.Advice) + len(r.Err.Command)
		for _, field := range slices.Sorted(maps.Keys(r.Err.Fields)) {
			size += len(field) + len(r.Err.Fields[field])
		}
	}
	return size
}

func (t *entryTx) applyOnce(cmd Command) Result {
	if old, ok := t.previousResult(); ok {
		return old
	}

	t.result = Result{Index: t.index}
	txn := t.Txn
	at := t.at
	position := *t.position
	if err := t.applyCommand(cmd); err != nil {
		// finish rolls back the rows. A restore and a reset of the clock have changed more.
		t.Txn = txn
		t.replacement = nil
		t.index = position.Index
		t.at = at
		*t.position = position
		return Result{Index: t.index, Err: model.ErrorOf(err)}
	}
	return t.result
}

// applyCommand applies a command after checking the caller. Before InitCluster, all other commands
// are refused.
func (t *entryTx) applyCommand(cmd Command) error {
	if _, isFirst := cmd.(*InitCluster); t.cluster() == nil && !isFirst {
		return errNotInitialised()
	}
	if err := cmp.Or(t.keys.checkCaller(cmd), t.checkRunCaller(cmd), t.checkRequestSpace(), commandKinds[typeOf(cmd)].access(t)); err != nil {
		return err
	}

	if !t.env.isClusterAdmin() && t.env.Role != model.RoleNode {
		t.auditClass = t.classifyForAudit(cmd)
	}

	// The error of the command comes before that of the precondition (the version of the object that the caller expects),
	// so that only a caller with the permission learns the version of the object. In both cases the writes of the command
	// are rolled back.
	mismatch := t.checkPrecondition(cmd)
	if err := cmp.Or(cmd.apply(t), mismatch, t.checkAuditLimit()); err != nil {
		return err
	}

	if mayNarrowAccess(cmd, t.env.Role) {
		t.position.UrgentIndex = t.index
	}

	return t.followUp()
}
