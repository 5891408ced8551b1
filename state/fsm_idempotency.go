package state

import (
	"time"

	"berth/model"
	"berth/state/memdb"
)

// IdempotencyKey marks requests that a client sends more than once but wants carried out once.
// Scope is a hash of principal, method, path and key. Body is a hash of the request's body.
type IdempotencyKey struct {
	Scope string `cbor:"1,keyasint"`
	Body  string `cbor:"2,keyasint"`
	// Answer is a part of the response that the state doesn't have otherwise, such as the secret of a new API key. The
	// server has encrypted Answer. A repeated request gets Answer in its Result.
	Answer string `cbor:"3,keyasint,omitempty"`
}

// How long outcomes are stored (docs/internals/rules/reports.md).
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
	User   string `cbor:"5,keyasint,omitempty"` // whose state quota the outcome uses; empty: no quota
	// Workspace is set if the caller's API key is limited to a workspace, whose quota the outcome then uses. Otherwise
	// an admin of the workspace would get a further quota with each API key for a program, because each such key has its
	// own user.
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
		return Result{
			Index:  index,
			Replay: true,
			Err: model.Errorf(model.CodeIdempotencyKeyReused,
				"this Idempotency-Key was already used for a different request in the last 24h").Advise("Use a new key"),
		}, true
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

	// With an idempotency key only final results are stored: a success, or an invalid request. After any other error,
	// such as a reached limit, a retry is decided again.
	if idem := t.env.IdempotencyKey; idem != nil && !t.skipOutcome && (r.Err == nil || r.Err.Code == model.CodeInvalid) {
		o := &outcome{
			ID:     "key:" + idem.Scope,
			Body:   idem.Body,
			Until:  t.at.Add(idempotencyRetention).UnixMicro(),
			Result: r,
		}

		if r.Err == nil {
			o.Result.Answer = idem.Answer
		}

		if t.env.Role.IsMember() {
			o.User = t.env.Principal
			o.Workspace = t.env.Workspace
		}
		outcomes.Put(t, o)
	}
}

// pruneOutcomes checks the next few outcomes and deletes the expired ones. After the last outcome the search begins
// again. So no index by time is needed, and since an entry checks more outcomes than it adds, every outcome is checked
// in the end.
func (t *entryTx) pruneOutcomes() {
	var old []*outcome
	checked := 0
	next := ""
	for o := range outcomes.ScanFrom(t, "id", t.position.OutcomeCursor) {
		if checked == outcomesScannedPerEntry {
			next = o.ID
			break
		}
		checked++
		if o.Until < t.at.UnixMicro() {
			old = append(old, o)
		}
	}

	t.position.OutcomeCursor = next
	for _, o := range old {
		outcomes.Delete(t, o)
	}
}

// StoreAnswer changes nothing. A request whose effect isn't a command proposes StoreAnswer afterwards, so that the state
// has a result for the idempotency key of the request.
type StoreAnswer struct{}

func (*StoreAnswer) apply(*entryTx) error { return nil }
