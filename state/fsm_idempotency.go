package state

import (
	"maps"
	"slices"
	"strings"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// A request can reach the log twice, for example when it's retried after a leader change. To carry it out only once,
// the state stores its result, called an outcome, and returns that for the duplicate, which is called a replay.
// Outcomes are stored briefly under the request ID, and for a day under the client's Idempotency-Key, if it sent one.

// IdempotencyKey identifies a request that a client may send several times but wants carried out only once.
type IdempotencyKey struct {
	// Scope is a hash of the principal, method, path and key.
	Scope string `cbor:"1,keyasint"`
	// Body is a hash of the request body.
	Body string `cbor:"2,keyasint"`
	// Answer is a part of the response that isn't otherwise in the state, such as a new API key's secret. The server
	// encrypts it. A repeated request gets it back in Result.Answer.
	Answer string `cbor:"3,keyasint,omitempty"`
}

const (
	// requestRetention is how long an outcome is kept under its request ID, and idempotencyRetention how long under
	// its idempotency key (docs/internals/rules/reports.md).
	requestRetention     = 10 * time.Minute
	idempotencyRetention = 24 * time.Hour

	// outcomesScannedPerEntry is how many outcomes each log entry checks for expiry. It must exceed the two outcomes
	// that an entry can add.
	outcomesScannedPerEntry = 8

	// maxStoredProse is the length in bytes of each text in a result that counts toward a quota.
	maxStoredProse = 1 << 10
)

// outcome is the stored result of a request. A retry gets the same result, and the command isn't applied again.
type outcome struct {
	// ID is the request ID, or "key:" followed by an idempotency key's scope.
	ID string `cbor:"1,keyasint"`
	// Until is when the outcome expires, in Unix microseconds.
	Until int64 `cbor:"2,keyasint"`
	// Body is the request's IdempotencyKey.Body, which detects a key that's reused for a different request.
	Body   string `cbor:"3,keyasint,omitempty"`
	Result Result `cbor:"4,keyasint"`
	// User is the user whose metadata quota the outcome counts toward, or empty if it isn't counted.
	User string `cbor:"5,keyasint,omitempty"`
	// Workspace is set if the caller's API key is limited to a workspace, and the outcome then counts toward that
	// workspace's quota. Each service key acts as its own user, so with only per-user quotas, an admin could gain more
	// quota by adding keys.
	Workspace string `cbor:"6,keyasint,omitempty"`
}

var outcomes = memdb.NewTable("outcomes", func(o *outcome) []byte { return memdb.Key(o.ID) })

// previousResult returns the stored result if this entry repeats an earlier request.
func (t *entryTx) previousResult() (Result, bool) {
	if o := outcomes.Get(t, "id", t.env.RequestID); o != nil { // an empty ID matches nothing
		return o.replay(), true
	}
	if t.env.IdempotencyKey == nil {
		return Result{}, false
	}
	return idempotentResult(t, *t.env.IdempotencyKey, t.index, t.at)
}

// Outcome returns the stored result for an idempotency key, which is what a new request with that key would receive.
func (v View) Outcome(idem IdempotencyKey) (Result, bool) {
	return idempotentResult(v.txn, idem, v.Index(), v.At())
}

// idempotentResult returns the result stored for an idempotency key, unless it has expired by the given time. If the
// key was used for a different request, the result is an error with the given index.
func idempotentResult(in memdb.Reader, idem IdempotencyKey, index uint64, at time.Time) (Result, bool) {
	o := outcomes.Get(in, "id", "key:"+idem.Scope)
	if o == nil || o.Until < at.UnixMicro() {
		return Result{}, false
	}

	if o.Body != idem.Body {
		err := model.Errorf(model.CodeIdempotencyKeyReused,
			"this Idempotency-Key was already used for a different request in the last 24h").
			Advise("Use a new key")
		return Result{Index: index, Replay: true, Err: err}, true
	}
	return o.replay(), true
}

// replay returns the stored result, marked as the answer to a duplicate request.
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

	// Under an idempotency key, only final results are stored: a success or an invalid request. Any other error, such
	// as a reached limit, may go away, so a retry is applied again.
	idem := t.env.IdempotencyKey
	final := r.Err == nil || r.Err.Code == model.CodeInvalid
	if idem == nil || t.skipOutcome || !final {
		return
	}

	o := &outcome{
		ID:     "key:" + idem.Scope,
		Body:   idem.Body,
		Until:  t.at.Add(idempotencyRetention).UnixMicro(),
		Result: r,
	}
	if r.Err == nil {
		o.Result.Answer = idem.Answer
	}
	if t.env.Role.IsMember() { // only ordinary users have a quota
		o.User = t.env.Principal
		o.Workspace = t.env.Workspace
		if t.env.IgnoresProse {
			o.Result = o.Result.withShortProse()
		}
	}
	outcomes.Put(t, o)
}

// space returns what a stored result counts toward a quota, in addition to outcomeSpace. An error counts as if each of
// its texts had the maximum length, so that the wording doesn't matter. A notice isn't counted, so that any command can
// gain one. It can at most triple the size of an outcome.
func (r Result) space() int {
	size := len(r.Answer)
	if r.Err == nil {
		return size
	}

	const textsPerError = 4 // the fields of message.Text
	size += textsPerError * maxStoredProse
	for _, field := range slices.Sorted(maps.Keys(r.Err.Fields)) {
		size += len(field) + maxStoredProse
	}
	return size
}

// withShortProse returns the result with each text cut to maxStoredProse. Errors quote the request, so a user can make
// them long.
func (r Result) withShortProse() Result {
	shorten := func(text string) string {
		if len(text) <= maxStoredProse {
			return text
		}
		// The concatenation makes a copy, so that the long text can be freed.
		return strings.ToValidUTF8(text[:maxStoredProse-len("…")], "") + "…"
	}

	r.Notice = shorten(r.Notice)
	if r.Err == nil {
		return r
	}

	r.Err = &model.Error{Code: r.Err.Code, Text: r.Err.Map(shorten), Fields: maps.Clone(r.Err.Fields)}
	for _, field := range slices.Sorted(maps.Keys(r.Err.Fields)) {
		r.Err.Fields[field] = shorten(r.Err.Fields[field])
	}
	return r
}

// pruneOutcomes checks the next few outcomes and deletes those that have expired, wrapping around at the end of the
// table. Each entry checks more outcomes than it adds, so all of them are reached eventually, without an index by time.
func (t *entryTx) pruneOutcomes() {
	var expired []*outcome
	checked := 0
	nextCursor := "" // stays empty at the end of the table, so that the next scan starts over
	for o := range outcomes.ScanFrom(t, "id", t.position.OutcomeCursor) {
		if checked == outcomesScannedPerEntry {
			nextCursor = o.ID
			break
		}
		checked++
		if o.Until < t.at.UnixMicro() {
			expired = append(expired, o)
		}
	}

	t.position.OutcomeCursor = nextCursor
	for _, o := range expired {
		outcomes.Delete(t, o)
	}
}

// StoreAnswer is a command that changes nothing. Some API requests do their work without writing to the log. They
// propose this command afterward, so that a result is still stored under their idempotency key.
type StoreAnswer struct{}

func (*StoreAnswer) apply(*entryTx) error { return nil }
