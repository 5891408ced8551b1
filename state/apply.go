package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state/billing"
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
	ahead := before.LogOffset + offset
	now := position{Index: e.Index + ahead, At: max(before.At, env.At), OutcomeCursor: before.OutcomeCursor, LogOffset: ahead, ClockResets: before.ClockResets}
	b.txn.DiscardUndo()
	tx, res := b.applyOrRefuse(cmd, func() *entryTx {
		b.txn.RollbackTo(0)
		return withRules(&entryTx{Txn: b.txn, env: env, index: now.Index, term: e.Term, at: time.UnixMicro(now.At).UTC(), position: new(now)})
	})
	if tx.fatal != nil {
		b.txn.RollbackTo(0)
		return Result{}, fmt.Errorf("apply index %d: %w", e.Index, tx.fatal)
	}
	b.exportEvents(tx.storedEvents, announceState{tx.view(), tx.deletedRows})
	meta.Put(tx, tx.position)
	b.txn, b.replacement, b.at = tx.Txn, tx.replacement, time.UnixMicro(tx.position.At).UTC()
	b.db.changes.add(tx.position.Index, tx.changedNodes)
	return res, nil
}

// finish writes what follows from the result of a command.
func (t *entryTx) finish(cmd Command, res Result) {
	if res.Err != nil {
		// The writes of a refused command are rolled back. Its result is still stored below, for retries.
		t.RollbackTo(0)
		t.events, t.openBooks, t.changedNodes = nil, nil, nil
		t.countDenial(t.deniedWorkspace, res.Err.Code)
	}
	t.storeOutcome(res)
	t.flushBooks()
	t.addAuditRecord(cmd, res)
	t.queueNotifications()
	t.storedEvents = t.storeEvents()
}

// entryTx is the transaction that applies one log entry.
type entryTx struct {
	*memdb.Txn
	rules

	// Set before the command is applied:
	env      Envelope
	index    uint64
	term     uint64
	at       time.Time
	position *position // after this entry

	auditClass auditClass // empty: the audit records of the caller have no limit

	// Collected while the command is applied, and dropped if the command is refused:
	result          Result
	events          []model.Event
	changedNodes    []string
	grown           []spaceUse     // of rows that this entry has added or made larger, for checkSpace
	openBooks       *billing.Books // cached budgets and totals; see entryTx.books
	deletedRows     []any          // instances, volumes and reservations, for the notifications about their deletion
	derivedIDs      uint64         // number of ids from derivedID
	staleDependents idQueue        // instances whose dependencies may have another state now, for dependencyRules.updateAll
	gangEndingRuns  []string       // runs whose end also ends their gangs, for stopGangs
	staleArrays     []string       // arrays that the entry has touched, for arrayRules.updateAll
	staleJobs       idQueue        // jobs and whole gangs that may have ended or started again, for retentionRules.updateAll
	staleImages     idQueue        // digests of images that have lost a user, for dropReplacedImages
	staleCards      []cardKey      // GPUs whose devices the entry has written, for cardRules.updateAll
	staleGuarantees []string       // ids of the workspaces whose guaranteed runs may change, for applyGuarantees
	staleWarnings   []string       // ids of nodes, for runRules.updatePlaceWarnings

	// Set by the command, and read after the command has returned:
	deniedWorkspace string       // in which admission has refused the command
	refusalEvent    *model.Event // is added if the command is refused and the refusal has an audit record
	skipOutcome     bool         // a retry must be decided again, though the command succeeded
	replacement     *database    // restored database that replaces the present one; nil: none
	minEventSeq     uint64       // after a restore: number of all events of the replaced database
	fatal           error        // why this server can't follow the log

	storedEvents *eventRow // set by finish; nil: the entry has no events
}

// view returns the state with the writes of this entry so far.
func (t *entryTx) view() View { return View{txn: t.Txn} }

// Result is the result of a log entry. Err is the refusal of the command, for the caller.
type Result struct {
	Index  uint64       `cbor:"1,keyasint"`
	Object string       `cbor:"2,keyasint,omitempty"` // id of the created or changed object
	Run    string       `cbor:"3,keyasint,omitempty"` // id of the created run, if any
	Err    *model.Error `cbor:"4,keyasint,omitempty"`
	Cost   int64        `cbor:"5,keyasint,omitempty"` // cost that EndStep has charged, in micro-USD
	Answer string       `cbor:"6,keyasint,omitempty"` // IdempotencyKey.Answer of the first request; only in replays
	Notice string       `cbor:"7,keyasint,omitempty"` // for model.NoticeHeader
	Replay bool         `cbor:"-"`                    // the result is that of an earlier entry for the same request
}

// textSize returns the number of bytes of the texts whose length a user can choose.
func (r *Result) textSize() int {
	size := len(r.Answer) + len(r.Notice)
	if r.Err != nil {
		size += len(r.Err.Message)
		for _, field := range slices.Sorted(maps.Keys(r.Err.Fields)) {
			size += len(field) + len(r.Err.Fields[field])
		}
	}
	return size
}

// PutRow writes a row and updates what is derived from the rows of its table.
func (t *entryTx) PutRow(to memdb.AnyTable, row any) (was any) {
	if row = t.fitRow(row); row == nil {
		return nil
	}
	if t.openBooks != nil && (to == workspaces || to == clusters) {
		t.openBooks.LimitsChanged()
	}
	was = t.Txn.PutRow(to, row)
	t.noteWrite(to, was, row)
	return was
}

// DeleteRow removes a row, if it exists, and updates what is derived from the rows of its
// table.
func (t *entryTx) DeleteRow(in memdb.AnyTable, row any) (was any) {
	if was = t.Txn.DeleteRow(in, row); was != nil {
		t.noteWrite(in, was, nil)
	}
	return was
}

// noteWrite updates the counts of runs, the used space and the list of changed nodes after a write.
func (t *entryTx) noteWrite(to memdb.AnyTable, was, row any) {
	// Usage and ledger entries are written when a run or a step ends, which no limit may prevent.
	if s := updateSpace(t.Txn, was, row); s.kind != "" && to != billing.UsageSums && to != billing.Ledger && !slices.Contains(t.grown, s) {
		t.grown = append(t.grown, s)
	}
	if to == runs {
		old, _ := was.(*model.Run)
		now, _ := row.(*model.Run)
		updateRunCounts(t.Txn, old, now)
	}
	if to == instances {
		old, _ := was.(*model.Instance)
		now, _ := row.(*model.Instance)
		t.dependencies.noteInstance(old, now)
		t.arrays.noteInstance(cmp.Or(now, old))
		t.noteImageUse(old, now)
		t.retention.noteInstance(cmp.Or(now, old))
	}
	if to == devices {
		old, _ := was.(*gpu.Device)
		now, _ := row.(*gpu.Device)
		t.cards.noteDevice(old, now)
	}
	t.noteGuaranteeChange(was, row)
	t.noteWarningChange(was, row)
	if row == nil && (to == instances || to == volumes || to == reservations) {
		t.deletedRows = append(t.deletedRows, was)
	}
	t.noteNodeChange(was)
	t.noteNodeChange(row)
}

func (t *entryTx) applyOnce(cmd Command) Result {
	if old, ok := t.previousResult(); ok {
		return old
	}
	t.result = Result{Index: t.index}
	if err := t.applyCommand(cmd); err != nil {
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
	if err := cmp.Or(t.keys.checkCaller(cmd), t.checkRequestSpace(), commandKinds[typeOf(cmd)].access(t)); err != nil {
		return err
	}
	if !t.env.isClusterAdmin() && t.env.Role != model.RoleNode {
		t.auditClass = t.classifyForAudit(cmd)
	}
	// The error of the command comes before that of the precondition, so that only a caller with the permission learns
	// the version of the object. In both cases the writes of the command are rolled back.
	mismatch := t.checkPrecondition(cmd)
	if err := cmp.Or(cmd.apply(t), mismatch, t.checkAuditLimit()); err != nil {
		return err
	}
	t.devices.advanceRepairs()
	t.instances.stopGangs()
	for len(t.staleArrays) > 0 || len(t.staleDependents.ids) > 0 { // arrays can be dependencies and dependents
		t.arrays.updateAll()
		t.dependencies.updateAll()
	}
	t.retention.updateAll()
	t.dropReplacedImages()
	if err := t.checkSpace(); err != nil {
		return err
	}
	t.runs.applyGuarantees()
	t.runs.updatePlaceWarnings()
	t.cards.updateAll()
	return nil
}

// The rules of the state are methods of these types, one type for each kind of object. Each has
// access to the whole transaction and to the rules of the other kinds.
type (
	runRules        struct{ *entryTx }
	placer          struct{ *entryTx } // puts runs on nodes
	restarter       struct{ *entryTx } // makes the next runs of instances
	instanceRules   struct{ *entryTx }
	dependencyRules struct{ *entryTx }
	deviceRules     struct{ *entryTx }
	volumeRules     struct{ *entryTx }
	nodeRules       struct{ *entryTx }
	orphanRules     struct{ *entryTx } // containers without a run
	keyRules        struct{ *entryTx }
	workspaceRules  struct{ *entryTx }
	restorer        struct{ *entryTx }
	arrayRules      struct{ *entryTx }
	calendarRules   struct{ *entryTx } // reservations
	cardRules       struct{ *entryTx } // histories of GPUs
	retentionRules  struct{ *entryTx } // the deletion of ended jobs
)

// rules has the rules for all kinds of objects.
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
	cards        cardRules
	retention    retentionRules
}

// withRules gives a transaction its rules.
func withRules(t *entryTx) *entryTx {
	t.rules = rules{
		runRules{t}, placer{t}, restarter{t}, instanceRules{t}, dependencyRules{t}, deviceRules{t}, volumeRules{t},
		nodeRules{t}, orphanRules{t}, keyRules{t}, workspaceRules{t}, restorer{t}, arrayRules{t}, calendarRules{t},
		cardRules{t}, retentionRules{t},
	}
	return t
}

// How long outcomes are stored (docs/domain.md, idempotency).
const (
	requestRetention     = 10 * time.Minute
	idempotencyRetention = 24 * time.Hour
	// outcomesScannedPerEntry is how many outcomes each entry checks for expiry. An entry adds
	// at most two.
	outcomesScannedPerEntry = 8
)

// outcome is the stored result of a request. A retry gets the same result, and the command
// isn't applied again.
type outcome struct {
	ID     string `cbor:"1,keyasint"` // request id, or "key:" and the scope of an idempotency key
	Until  int64  `cbor:"2,keyasint"` // µs since 1970
	Body   string `cbor:"3,keyasint,omitempty"`
	Result Result `cbor:"4,keyasint"`
	User   string `cbor:"5,keyasint,omitempty"` // whose storage quota the outcome uses; empty: no quota
	// Workspace is set if the caller's API key is limited to a workspace, whose quota the outcome then uses. Otherwise
	// an admin of the workspace would get a further quota with each service key.
	Workspace string `cbor:"6,keyasint,omitempty"`
}

var outcomes = memdb.NewTable("outcomes", func(o *outcome) []byte { return memdb.Key(o.ID) })

// previousResult returns the result of a request that the log already has.
func (t *entryTx) previousResult() (Result, bool) {
	if o := outcomes.Get(t, "id", t.env.RequestID); o != nil { // no outcome has an empty id
		return o.replay(), true
	}
	if t.env.IdempotencyKey == nil {
		return Result{}, false
	}
	return idempotentResult(t, *t.env.IdempotencyKey, t.index, t.at)
}

// Outcome returns the stored result for an idempotency key. The next entry with this key would
// get the same result.
func (v View) Outcome(idem IdempotencyKey) (Result, bool) {
	return idempotentResult(v.txn, idem, v.Index(), v.At())
}

// idempotentResult returns the stored result for an idempotency key at an index and time.
func idempotentResult(in memdb.Reader, idem IdempotencyKey, index uint64, at time.Time) (Result, bool) {
	o := outcomes.Get(in, "id", "key:"+idem.Scope)
	switch {
	case o == nil || o.Until < at.UnixMicro():
		return Result{}, false
	case o.Body != idem.Body:
		return Result{Index: index, Replay: true, Err: model.Errorf(model.CodeIdempotencyKeyReused,
			"this Idempotency-Key was used in the last 24 h with another request: use a new key")}, true
	}
	return o.replay(), true
}

func (o *outcome) replay() Result {
	r := o.Result
	r.Replay = true
	return r
}

// storeOutcome stores the result of this entry's request.
func (t *entryTx) storeOutcome(r Result) {
	t.pruneOutcomes()
	if r.Replay {
		return
	}
	if id := t.env.RequestID; id != "" {
		outcomes.Put(t, &outcome{ID: id, Until: t.at.Add(requestRetention).UnixMicro(), Result: r})
	}
	// With an idempotency key only final results are stored. A retry after a denial is decided
	// again.
	if idem := t.env.IdempotencyKey; idem != nil && !t.skipOutcome && (r.Err == nil || r.Err.Code == model.CodeInvalid) {
		o := &outcome{ID: "key:" + idem.Scope, Body: idem.Body, Until: t.at.Add(idempotencyRetention).UnixMicro(), Result: r}
		if r.Err == nil {
			o.Result.Answer = idem.Answer
		}
		if t.env.Role.IsMember() {
			o.User, o.Workspace = t.env.Principal, t.env.Workspace
		}
		outcomes.Put(t, o)
	}
}

// pruneOutcomes checks the next few outcomes and deletes the expired ones. After the last outcome the search begins
// again. So no index by time is needed, and since an entry checks more outcomes than it adds, every outcome is checked
// in the end.
func (t *entryTx) pruneOutcomes() {
	var old []*outcome
	checked, next := 0, ""
	for o := range outcomes.ScanFrom(t, "id", t.position.OutcomeCursor) {
		if checked == outcomesScannedPerEntry {
			next = o.ID
			break
		}
		if checked++; o.Until < t.at.UnixMicro() {
			old = append(old, o)
		}
	}
	t.position.OutcomeCursor = next
	for _, o := range old {
		outcomes.Delete(t, o)
	}
}
