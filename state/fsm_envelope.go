package state

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"time"

	"github.com/fxamacker/cbor/v2"

	"berth/internal/gate"
	"berth/model"
	"berth/state/memdb"
)

// Envelope is the content of a log entry: a command, its time and its caller.
type Envelope struct {
	Type Type  `cbor:"1,keyasint"`
	At   int64 `cbor:"2,keyasint"` // Unix microseconds, by the leader's clock
	Caller
	Body cbor.RawMessage `cbor:"8,keyasint"`
}

// Caller identifies who sent a command, as established by the server that authenticated them.
type Caller struct {
	RequestID      string          `cbor:"3,keyasint,omitempty"`
	Principal      string          `cbor:"4,keyasint,omitempty"` // a user name or node ID
	Key            string          `cbor:"5,keyasint,omitempty"` // the API key's ID
	Role           model.Role      `cbor:"6,keyasint"`
	IdempotencyKey *IdempotencyKey `cbor:"7,keyasint,omitempty"`
	// Workspace is the ID of the only workspace that the caller may use, or empty if there's no such restriction.
	Workspace    string        `cbor:"9,keyasint,omitempty"`
	Precondition *Precondition `cbor:"20,keyasint,omitempty"`
	// GrantsUntil applies to a user who logged in through an identity provider. Credentials that the user creates must
	// expire by then. Zero means no limit. For a caller with an API key, that key's expiry applies instead.
	GrantsUntil time.Time `cbor:"10,keyasint,omitzero"`
	// Run and Instance are set if the caller is a program that used its run's token. If the run is one part of a
	// larger job, such as an array's task, Instance is the whole job.
	Run      string `cbor:"1014,keyasint,omitempty"`
	Instance string `cbor:"1015,keyasint,omitempty"`
	// IgnoresProse selects the rules whose outcomes don't depend on wording (see fsm_prose.go). FitToVersion sets it on
	// every entry from cluster version 2 on.
	IgnoresProse bool `cbor:"11,keyasint,omitempty" since:"2,optional"`
	// ChecksNames selects the rules for new user names (see user_names.go), and AuditsChanges the audit records that say
	// which way a change went (see event_audit_changes.go). FitToVersion sets both for users' entries.
	ChecksNames   bool `cbor:"643,keyasint,omitempty" since:"2,optional"`
	AuditsChanges bool `cbor:"644,keyasint,omitempty" since:"2,optional"`
}

// SecretProposer proposes a command that creates a secret, and returns the secret that took effect. For a repeated
// request, that's the secret from the original request.
type SecretProposer func(cmd Command, secret string) (Result, string, error)

// Encode returns the log entry for a command. It fails with CodeInvalid if the command can't be encoded, or
// decoded again: such an entry would stop every server once it was in the log.
func Encode(cmd Command, by Caller, at time.Time) ([]byte, error) {
	return encodeEntry(typeOf(cmd), cmd, by, at)
}

// encodeEntry implements Encode for an explicit command type.
func encodeEntry(t Type, cmd any, by Caller, at time.Time) ([]byte, error) {
	body, err := memdb.Marshal(cmd)
	if err != nil {
		return nil, unencodable(err)
	}

	payload, err := memdb.Marshal(Envelope{Type: t, At: at.UnixMicro(), Caller: by, Body: body})
	if err != nil {
		return nil, fmt.Errorf("encode %T envelope: %w", cmd, err)
	}

	entry := encodeFrame(payload)
	if _, _, err := decodeEntry(entry); err != nil {
		// decodeEntry blames a newer berthd for what it can't decode. This binary just wrote the entry, so report only
		// the underlying cause.
		if newer, ok := errors.AsType[*gate.NewerDataError](err); ok {
			err = newer.Cause
		}
		return nil, unencodable(err)
	}
	return entry, nil
}

// unencodable is the error for a command with a value that the log can't hold, such as a year after 9999.
func unencodable(cause error) error {
	return model.Errorf(model.CodeInvalid, "can't encode the request for the Raft log: %v", cause)
}

// Decode returns an entry's command and caller. Servers also use this encoding to forward commands to each other.
func Decode(entry []byte) (Command, Caller, error) {
	env, cmd, err := decodeEntry(entry)
	if err != nil {
		return nil, Caller{}, model.Errorf(model.CodeInvalid, "can't decode command: %v", err)
	}
	return cmd, env.Caller, nil
}

// decodeEntry decodes a log entry. If an entry from the log fails to decode, the daemon must exit: skipping an entry
// that other servers apply would make their states diverge.
func decodeEntry(entry []byte) (Envelope, Command, error) {
	var env Envelope
	payload, err := decodeFrame(entry)
	if err != nil {
		return env, nil, err
	}
	if err := memdb.Unmarshal(payload, &env); err != nil {
		return env, nil, newerEntryError(fmt.Errorf("envelope: %w", err))
	}

	cmd := newCommand(env.Type)
	if cmd == nil {
		return env, nil, newerEntryError(fmt.Errorf("unknown command type %d", env.Type))
	}
	if err := memdb.Unmarshal(env.Body, cmd); err != nil {
		return env, nil, newerEntryError(fmt.Errorf("%T: %w", cmd, err))
	}
	return env, cmd, nil
}

// newerEntryError returns the error for an entry that's intact but that this binary can't decode, which means that a
// newer berthd wrote it.
func newerEntryError(cause error) error {
	return &gate.NewerDataError{Data: "the log entry", Cause: cause}
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err) // a programming error, which any test would hit
	}
	return v
}

// frameVersion is the first byte of every entry. It's followed by the payload's CRC-32C, so that a corrupt entry is
// never applied (docs/internals/rules/invariants.md, I12).
const frameVersion = 1

// frameHeaderSize is the size of the version byte and the checksum.
const frameHeaderSize = 1 + crc32.Size

// encodeFrame prefixes payload with the version byte and the checksum.
func encodeFrame(payload []byte) []byte {
	out := make([]byte, frameHeaderSize, frameHeaderSize+len(payload))
	out[0] = frameVersion
	binary.BigEndian.PutUint32(out[1:], crc32.Checksum(payload, castagnoli))
	return append(out, payload...)
}

// decodeFrame verifies an entry's version byte and checksum, and returns its payload.
func decodeFrame(entry []byte) ([]byte, error) {
	if len(entry) < frameHeaderSize {
		return nil, fmt.Errorf("log entry is truncated (%d bytes)", len(entry))
	}
	if entry[0] != frameVersion {
		return nil, newerEntryError(fmt.Errorf("unknown frame version %d", entry[0]))
	}

	payload := entry[frameHeaderSize:]
	want := binary.BigEndian.Uint32(entry[1:])
	got := crc32.Checksum(payload, castagnoli)
	if want != got {
		return nil, fmt.Errorf("log entry is corrupt: checksum mismatch (want %08x, got %08x)", want, got)
	}
	return payload, nil
}
