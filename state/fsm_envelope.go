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

// Envelope is a log entry: a command, the time, and who asks for the command.
type Envelope struct {
	Type Type  `cbor:"1,keyasint"`
	At   int64 `cbor:"2,keyasint"` // µs since 1970 on the leader's clock
	Caller
	Body cbor.RawMessage `cbor:"8,keyasint"`
}

// Caller is who asks for a command, as found by the server that authenticated the caller.
type Caller struct {
	RequestID      string          `cbor:"3,keyasint,omitempty"`
	Principal      string          `cbor:"4,keyasint,omitempty"` // name of the user, or id of the node
	Key            string          `cbor:"5,keyasint,omitempty"` // id of the API key
	Role           model.Role      `cbor:"6,keyasint"`
	IdempotencyKey *IdempotencyKey `cbor:"7,keyasint,omitempty"`
	Workspace      string          `cbor:"9,keyasint,omitempty"` // id of the only workspace that the caller may use; empty: no such limit
	Precondition   *Precondition   `cbor:"20,keyasint,omitempty"`
	// GrantsUntil is the latest expiry of the credentials that a user of the identity provider creates; zero: no limit.
	// For a caller with an API key, the expiry of that key applies instead.
	GrantsUntil time.Time `cbor:"10,keyasint,omitzero"`
	// Run and Instance are set for a run token. For a task or a rank, Instance is the whole job.
	Run      string `cbor:"1014,keyasint,omitempty"`
	Instance string `cbor:"1015,keyasint,omitempty"`
}

// SecretProposer proposes a command that creates a secret, and returns the secret that is valid: for a repeated
// request, the secret of the first request.
type SecretProposer func(cmd Command, secret string) (Result, string, error)

// Encode returns the log entry of a command. If the entry couldn't be decoded again, the error
// is CodeInvalid: in the log such an entry would stop every server.
func Encode(cmd Command, by Caller, at time.Time) ([]byte, error) {
	return encodeEntry(typeOf(cmd), cmd, by, at)
}

func encodeEntry(t Type, cmd any, by Caller, at time.Time) ([]byte, error) {
	body, err := memdb.Marshal(cmd)
	if err != nil {
		return nil, fmt.Errorf("encode %T: %w", cmd, err)
	}

	payload, err := memdb.Marshal(Envelope{Type: t, At: at.UnixMicro(), Caller: by, Body: body})
	if err != nil {
		return nil, fmt.Errorf("encode %T envelope: %w", cmd, err)
	}

	entry := encodeFrame(payload)
	if _, _, err := decodeEntry(entry); err != nil {
		if newer, ok := errors.AsType[*gate.NewerDataError](err); ok { // this binary has just written the entry
			err = newer.Cause
		}
		return nil, model.Errorf(model.CodeInvalid, "can't encode the request for the Raft log: %v", err)
	}
	return entry, nil
}

// Decode returns the command and the caller of an entry. Servers send each other commands in
// this form.
func Decode(entry []byte) (Command, Caller, error) {
	env, cmd, err := decodeEntry(entry)
	if err != nil {
		return nil, Caller{}, model.Errorf(model.CodeInvalid, "can't decode command: %v", err)
	}
	return cmd, env.Caller, nil
}

// decodeEntry decodes a log entry. After an error the daemon must end: to skip an entry that
// other servers apply would make the states differ.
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

// newerEntryError is the error for an entry that this binary can't decode although it isn't damaged: a newer version of
// berthd has written it.
func newerEntryError(cause error) error {
	return &gate.NewerDataError{Data: "the log entry", Cause: cause}
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err) // only with a wrong constant or type, which every test would show
	}
	return v
}

// frameVersion is the first byte of every entry. The CRC-32C of the content follows, so that a damaged entry is never
// applied (docs/internals/rules/invariants.md, I12).
const frameVersion = 1

const frameHeader = 5

func encodeFrame(payload []byte) []byte {
	out := make([]byte, frameHeader, frameHeader+len(payload))
	out[0] = frameVersion
	binary.BigEndian.PutUint32(out[1:], crc32.Checksum(payload, castagnoli))
	return append(out, payload...)
}

func decodeFrame(entry []byte) ([]byte, error) {
	if len(entry) < frameHeader {
		return nil, fmt.Errorf("log entry is truncated (%d bytes)", len(entry))
	}
	if entry[0] != frameVersion {
		return nil, newerEntryError(fmt.Errorf("unknown frame version %d", entry[0]))
	}

	payload := entry[frameHeader:]
	want := binary.BigEndian.Uint32(entry[1:])
	got := crc32.Checksum(payload, castagnoli)
	if want != got {
		return nil, fmt.Errorf("log entry is corrupt: checksum mismatch (want %08x, got %08x)", want, got)
	}
	return payload, nil
}
