package model

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strconv"
	"time"
)

// AuditRecord describes one action that a user took or wasn't allowed to take. Hash covers the record and the previous
// record's hash, so changing, removing or inserting a record breaks the hashes of all later ones.
type AuditRecord struct {
	Number    uint64    `json:"number" cbor:"1,keyasint" doc:"cluster-wide sequence number, starting at 1"`
	Index     uint64    `json:"index" cbor:"2,keyasint" doc:"Raft log index"`
	At        time.Time `json:"at" cbor:"3,keyasint"`
	Actor     string    `json:"actor" cbor:"4,keyasint" doc:"user who sent the request"`
	Key       string    `json:"key,omitempty" cbor:"5,keyasint,omitempty" doc:"ID of the API key used"`
	Instance  string    `json:"instance,omitempty" cbor:"1013,keyasint,omitempty" doc:"ID of the instance whose run token was used"`
	Role      Role      `json:"role" cbor:"6,keyasint"`
	Action    string    `json:"action" cbor:"7,keyasint" doc:"requested action, e.g. create_instance"`
	Target    string    `json:"target,omitempty" cbor:"8,keyasint,omitempty" doc:"ID of the affected object"`
	Workspace string    `json:"workspace,omitempty" cbor:"9,keyasint,omitempty" doc:"workspace ID"`
	Result    string    `json:"result" cbor:"10,keyasint" doc:"ok, or the error code if the request was rejected"`
	RequestID string    `json:"request_id,omitempty" cbor:"11,keyasint,omitempty"`
	Count     uint64    `json:"count,omitempty" cbor:"13,keyasint,omitempty" doc:"number of similar requests by this actor on the same day (UTC), including those that weren't logged individually"`
	Hash      string    `json:"hash" cbor:"12,keyasint" doc:"SHA-256 over this record and the previous record's hash"`

	Changes []AuditChange `json:"changes,omitempty" cbor:"14,keyasint,omitempty" since:"2" doc:"settings that the request asked to change, and its options"`
}

// AuditChange is a setting that a request asked to change, or one of the request's options.
type AuditChange struct {
	Field string `json:"field" cbor:"1,keyasint" doc:"name of the setting or option, e.g. role"`
	From  string `json:"from,omitempty" cbor:"2,keyasint,omitempty" doc:"value before the request, or none if it wasn't set; omitted for an option"`
	To    string `json:"to,omitempty" cbor:"3,keyasint,omitempty" doc:"requested value, or none to remove it; omitted for private or long values, such as environment variables"`
}

// ChainHash computes the hash that the record must have, given the hash of the previous record.
func (r *AuditRecord) ChainHash(previousHash string) string {
	parts := []string{
		previousHash,
		strconv.FormatUint(r.Number, 10),
		strconv.FormatUint(r.Index, 10),
		strconv.FormatInt(r.At.UnixMicro(), 10),
		r.Actor, r.Key, string(r.Role), r.Action, r.Target, r.Workspace, r.Result, r.RequestID,
	}
	if r.Count != 0 {
		parts = append(parts, strconv.FormatUint(r.Count, 10))
	}
	if r.Instance != "" {
		parts = append(parts, "instance "+r.Instance)
	}
	for _, c := range r.Changes {
		parts = append(parts, "change "+c.Field, c.From, c.To)
	}

	// Prefix each part with its length, so that the boundaries between parts are unambiguous.
	text := make([]byte, 0, 512)
	for _, part := range parts {
		text = strconv.AppendInt(text, int64(len(part)), 10)
		text = append(text, ':')
		text = append(text, part...)
	}

	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:])
}

// AuditVerifier checks a sequence of audit records. The zero value is ready to use, and the sequence can start at any
// record. Records may repeat, because retrying an interrupted export writes them again.
type AuditVerifier struct {
	first, latest *AuditRecord
	digests       [][sha256.Size]byte // one for each accepted record, starting with first
}

// Verify checks the next record in the sequence. It returns an error if the record was modified after it was written,
// or if it neither follows the latest record nor repeats an earlier one.
func (v *AuditVerifier) Verify(r *AuditRecord) error {
	// Chaining the record to its own hash gives a digest that covers every field, including Hash.
	digest := sha256.Sum256([]byte(r.ChainHash(r.Hash)))

	if r.Number == 0 {
		return fmt.Errorf("audit record has no sequence number: it was inserted or modified")
	}

	switch {
	case v.first == nil:
		// The first record's hash can only be checked if it's the start of the chain.
		if r.Number == 1 && r.Hash != r.ChainHash("") {
			return fmt.Errorf("audit record 1 was modified after it was written")
		}
		v.first = r
	case r.Number <= v.latest.Number:
		return v.checkRepeat(r, digest) // a repeat isn't counted again
	default:
		if err := v.checkFollowsLatest(r); err != nil {
			return err
		}
	}

	v.latest = r
	v.digests = append(v.digests, digest)
	return nil
}

// checkRepeat checks that r, whose number isn't past the latest, is identical to a record that was accepted before.
func (v *AuditVerifier) checkRepeat(r *AuditRecord, digest [sha256.Size]byte) error {
	if r.Number < v.first.Number {
		return fmt.Errorf("audit record %d follows record %d: it was inserted, or earlier records were removed",
			r.Number, v.latest.Number)
	}
	if digest != v.digests[r.Number-v.first.Number] {
		return fmt.Errorf("two different audit records are numbered %d: one was inserted or modified", r.Number)
	}
	return nil
}

// checkFollowsLatest checks that r continues the chain from the latest record.
func (v *AuditVerifier) checkFollowsLatest(r *AuditRecord) error {
	if r.Number != v.latest.Number+1 {
		return fmt.Errorf("audit records are missing between %d and %d", v.latest.Number, r.Number)
	}
	if r.Hash != r.ChainHash(v.latest.Hash) {
		return fmt.Errorf("audit record %d or the one before it was modified after it was written", r.Number)
	}
	return nil
}

// Verified returns how many distinct records Verify has accepted, and the sequence number of the latest one.
func (v *AuditVerifier) Verified() (count int, latest uint64) {
	if v.latest == nil {
		return 0, 0
	}
	return len(v.digests), v.latest.Number
}
