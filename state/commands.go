package state

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"

	"berth/internal/gate"
	"berth/model"
	"berth/state/memdb"
)

// Type is the number of a command in the log. The meaning of a number never changes, and no
// number is used again: a command with another meaning gets a new number.
type Type uint16

// Command is a change of the state. Its struct is the body of a log entry.
type Command interface {
	// apply changes the state, or returns why the command is refused. The writes of a refused
	// command are rolled back.
	apply(tx *entryTx) error
}

// checkNewID refuses an id for a new object if another object (old) has it. The leader makes
// the ids; a repeated id would overwrite the row of the other object.
func checkNewID[T any](kind, id string, old *T) error {
	if id == "" || old != nil {
		return model.Errorf(model.CodeConflict, "%q can't be the id of a new %s, it is empty or taken: try again", id, kind)
	}
	return nil
}

// commandKind is the struct of a command type, and the rule about who may use the command.
type commandKind struct {
	body   reflect.Type
	access func(*entryTx) error
}

func forSystem(c Command) commandKind {
	return commandKind{reflect.TypeOf(c), (*entryTx).requireSystem}
}

func forAdmins(c Command) commandKind { return commandKind{reflect.TypeOf(c), (*entryTx).requireAdmin} }

// forAll is for a command that checks the caller in apply.
func forAll(c Command) commandKind {
	return commandKind{reflect.TypeOf(c), func(*entryTx) error { return nil }}
}

var commandKinds = map[Type]commandKind{
	1:  forSystem(&InitCluster{}),
	2:  forSystem(&RaiseVersion{}),
	3:  forSystem(&Sweep{}),
	4:  forAdmins(&UpdateCluster{}),
	5:  forSystem(&FoldHistory{}),
	6:  forSystem(&LoadSnapshot{}),
	7:  forAdmins(&RestoreSnapshot{}),
	8:  forSystem(&RaiseIncarnation{}),
	9:  forAdmins(&ResetClock{}),
	10: forAll(&CreateWorkspace{}),
	11: forAll(&UpdateWorkspace{}),
	12: forAll(&ArchiveWorkspace{}),
	13: forAll(&DeleteWorkspace{}),
	14: forAll(&BlockUser{}),
	15: forAll(&SetMember{}),
	16: forAll(&RemoveMember{}),
	17: forAll(&CreateProject{}),
	18: forAll(&UpdateProject{}),
	19: forAll(&DeleteProject{}),
	20: forAdmins(&PutTemplate{}),
	21: forAdmins(&DeleteTemplate{}),
	22: forSystem(&InstallTemplates{}),
	30: forAll(&CreateInstance{}),
	31: forAll(&StartInstance{}),
	32: forAll(&StopInstance{}),
	33: forAll(&RestartInstance{}),
	34: forAll(&DeleteInstance{}),
	36: forAll(&CreateGang{}),
	40: forSystem(&PlaceRuns{}),
	41: forAll(&StartExternal{}),
	42: forAll(&RenewExternal{}),
	43: forAll(&EndExternal{}),
	44: forSystem(&RenewLeases{}),
	45: forSystem(&ExpireLeases{}),
	46: forAll(&StartStep{}),
	47: forAll(&EndStep{}),
	48: forAdmins(&SetModelPrice{}),
	49: forAdmins(&RemoveModelPrice{}),
	50: forAll(&Report{}),
	51: forSystem(&SetReachable{}),
	52: forSystem(&AdmitNode{}),
	53: forSystem(&IdentifyNode{}),
	54: forAdmins(&CordonNode{}),
	55: forAdmins(&DrainNode{}),
	56: forAdmins(&FenceNode{}),
	57: forAdmins(&RemoveNode{}),
	58: forAdmins(&ReapOrphan{}),
	59: forAdmins(&AdoptOrphan{}),
	60: forAll(&RemoveVolume{}),
	61: forAll(&KeepVolume{}),
	70: forAdmins(&SetRegistry{}),
	71: forAdmins(&RemoveRegistry{}),
	72: forAdmins(&SetImageNames{}),
	80: forAdmins(&SetPrice{}),
	81: forAdmins(&RemovePrice{}),
	90: forAdmins(&CreateToken{}),
	91: forAdmins(&RevokeToken{}),
	92: forAll(&CreateKey{}),
	93: forAll(&RotateKey{}),
	94: forAll(&RevokeKey{}),
	95: forSystem(&NoteKeyUse{}),
	96: forAll(&SetSecret{}),
	97: forAll(&RemoveSecret{}),

	100: forAll(&SetWorkspaceImageNames{}),

	106: forAdmins(&ClearDevice{}),
	107: forAdmins(&ForgetDevice{}),

	112: forAll(&AddAuthorizedKey{}),
	113: forAll(&RemoveAuthorizedKey{}),

	124: forAll(&KeepInstance{}),
	125: forAdmins(&AcceptNode{}),

	131: forSystem(&EvictRuns{}),

	135: forAll(&UpdateInstance{}),
	136: forAdmins(&ResetNodeKey{}),
	137: forAll(&StoreAnswer{}),

	170: forAll(&CreateReservation{}),
	171: forAll(&DeleteReservation{}),

	210: forAll(&GiveInstance{}),
	211: forAll(&GiveVolume{}),
	215: forAll(&PruneJobs{}),

	220: forAll(&AddTarget{}),
	221: forAll(&RemoveTarget{}),
	222: forAll(&TestTarget{}),
	223: forSystem(&RecordDelivery{}),

	270: forAll(&AskOwner{}),

	450: forAll(&DrainDevice{}),
	451: forAll(&EnableDevice{}),

	460: forAdmins(&RepairDevice{}),
	461: forAdmins(&CancelRepair{}),

	500: forAdmins(&SetNodeRole{}),
	501: forSystem(&PromoteNode{}),
	502: forSystem(&DemoteNode{}),

	530: forAdmins(&UpdateNode{}),
	630: forSystem(&ChargeRuns{}),

	640: forAdmins(&RemoveUser{}),
	641: forAll(&EnterInstance{}),
}

// newCommand returns an empty command; nil if the type is unknown.
func newCommand(t Type) Command {
	if kind, ok := commandKinds[t]; ok {
		return reflect.New(kind.body.Elem()).Interface().(Command)
	}
	return nil
}

var commandTypes = func() map[reflect.Type]Type {
	types := map[reflect.Type]Type{}
	for _, t := range slices.Sorted(maps.Keys(commandKinds)) {
		types[commandKinds[t].body] = t
	}
	return types
}()

// typeOf returns the number of a command in the log.
func typeOf(cmd Command) Type { return commandTypes[reflect.TypeOf(cmd)] }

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
	// For a caller with an API key, the bounds of the key apply.
	GrantsUntil time.Time `cbor:"10,keyasint,omitzero"`
}

// IdempotencyKey marks requests that a client sends more than once but wants carried out once.
// Scope is a hash of principal, method, path and key. Body is a hash of the request's body.
type IdempotencyKey struct {
	Scope string `cbor:"1,keyasint"`
	Body  string `cbor:"2,keyasint"`
	// Answer is a part of the response that the state doesn't have otherwise, such as the secret of a new API key. The
	// server has encrypted Answer. A repeated request gets Answer in its Result.
	Answer string `cbor:"3,keyasint,omitempty"`
}

// StoreAnswer changes nothing. A request whose effect isn't a command proposes StoreAnswer afterwards, so that the state
// has a result for the idempotency key of the request.
type StoreAnswer struct{}

func (*StoreAnswer) apply(*entryTx) error { return nil }

// Precondition makes a command depend on the modify index of its object, as If-Match and If-None-Match do in HTTP.
type Precondition struct {
	Match     *IndexSet `cbor:"1,keyasint,omitempty"` // the object must be in the set
	NoneMatch *IndexSet `cbor:"2,keyasint,omitempty"` // the object must not be in the set
}

// IndexSet is a set of versions of an object. A missing object is in no set.
type IndexSet struct {
	Any     bool     `cbor:"1,keyasint,omitempty"`
	Indexes []uint64 `cbor:"2,keyasint,omitempty"`
}

func (s *IndexSet) contains(index uint64) bool {
	return index != 0 && (s.Any || slices.Contains(s.Indexes, index))
}

// Check returns an error with CodeVersionMismatch if the precondition is false for an object with this modify index.
// The index of a missing object is 0.
func (p *Precondition) Check(index uint64) error {
	switch {
	case p.Match != nil && index == 0:
		return model.Errorf(model.CodeVersionMismatch, "If-Match: the object doesn't exist: send the request without If-Match to create the object")
	case p.Match != nil && !p.Match.contains(index):
		return model.Errorf(model.CodeVersionMismatch, `If-Match: the object has changed since you read it, and its ETag is "%d" now: read it again`, index)
	case p.NoneMatch != nil && p.NoneMatch.contains(index):
		return model.Errorf(model.CodeVersionMismatch, `If-None-Match: the object exists, and its ETag is "%d"`, index)
	}
	return nil
}

// checkPrecondition checks the precondition of the entry, before the command is applied.
func (t *entryTx) checkPrecondition(cmd Command) error {
	if t.env.Precondition == nil {
		return nil
	}
	row := reflect.ValueOf(t.rowOf(cmd))
	switch {
	case !row.IsValid():
		return model.Errorf(model.CodeVersionMismatch, "%s changes no object with an ETag: send the request without If-Match and If-None-Match", auditActions[typeOf(cmd)])
	case row.IsNil():
		return t.env.Precondition.Check(0)
	}
	return t.env.Precondition.Check(row.Elem().FieldByName("ModifyIndex").Uint())
}

// rowOf returns the row with a modify index that a command changes: a nil pointer if the row is missing, and nil if
// the command has no such row. The first field of most commands is the key of the row (commandTarget).
func (t *entryTx) rowOf(cmd Command) any {
	id := commandTarget(cmd)
	secret := func(workspace string, isShared bool) *model.NamedSecret {
		if isShared {
			return secrets.Get(t, "id", workspace, "", id)
		}
		return secrets.Get(t, "id", workspace, t.env.Principal, id)
	}
	switch c := cmd.(type) {
	case *UpdateCluster:
		return t.cluster()
	case *UpdateWorkspace, *ArchiveWorkspace, *DeleteWorkspace:
		return workspaces.Get(t, "id", id)
	case *UpdateProject, *DeleteProject:
		return projects.Get(t, "id", id)
	case *StartInstance, *StopInstance, *RestartInstance, *UpdateInstance, *KeepInstance, *AskOwner, *GiveInstance, *DeleteInstance:
		return instanceOrGang(t, id)
	case *KeepVolume, *GiveVolume, *RemoveVolume:
		return volumes.Get(t, "id", id)
	case *UpdateNode, *AcceptNode, *CordonNode, *DrainNode, *FenceNode, *ResetNodeKey, *SetNodeRole, *RemoveNode, *ReapOrphan, *AdoptOrphan:
		return nodes.Get(t, "id", id)
	case *RotateKey, *RevokeKey:
		return keys.Get(t, "id", id)
	case *DeleteReservation:
		return reservations.Get(t, "id", id)
	case *RemoveTarget, *TestTarget:
		return targets.Get(t, "id", id)
	case *RevokeToken:
		return tokens.Get(t, "id", id)
	case *PutTemplate:
		return templates.Get(t, "id", c.Template.Name)
	case *DeleteTemplate:
		return templates.Get(t, "id", id)
	case *SetRegistry, *RemoveRegistry:
		return t.view().Registry(id)
	case *SetSecret:
		return secret(c.Workspace, c.Shared)
	case *RemoveSecret:
		return secret(c.Workspace, c.Shared)
	}
	return nil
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
		return nil, fmt.Errorf("encode the envelope of %T: %w", cmd, err)
	}
	entry := encodeFrame(payload)
	if _, _, err := decodeEntry(entry); err != nil {
		if newer, ok := errors.AsType[*gate.NewerDataError](err); ok { // this binary has just written the entry
			err = newer.Cause
		}
		return nil, model.Errorf(model.CodeInvalid, "the request can't be stored in the log: %v", err)
	}
	return entry, nil
}

// Decode returns the command and the caller of an entry. Servers send each other commands in
// this form.
func Decode(entry []byte) (Command, Caller, error) {
	env, cmd, err := decodeEntry(entry)
	if err != nil {
		return nil, Caller{}, model.Errorf(model.CodeInvalid, "the command can't be read: %v", err)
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

// newerEntryError is the error for an entry that is as its writer has meant it, and that this binary can't decode.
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

// frameVersion is the first byte of every entry. The CRC-32C of the content follows: the log
// store doesn't detect a flipped bit, so each entry has its own checksum (docs/domain.md, I12).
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
		return nil, fmt.Errorf("log entry of %d bytes is shorter than its frame", len(entry))
	}
	if entry[0] != frameVersion {
		return nil, newerEntryError(fmt.Errorf("unknown frame version %d", entry[0]))
	}
	payload := entry[frameHeader:]
	want, got := binary.BigEndian.Uint32(entry[1:]), crc32.Checksum(payload, castagnoli)
	if want != got {
		return nil, fmt.Errorf("log entry's checksum is %08x, its content gives %08x: the log is damaged", want, got)
	}
	return payload, nil
}
