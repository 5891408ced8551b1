package state

import (
	"cmp"
	"iter"
	"maps"
	"reflect"
	"slices"
	"strings"
	"unicode"

	"berth/model"
	"berth/state/memdb"
)

// audits has a record of each command from a person, also of refused commands. An external run is a program outside of
// berth that asks for permission before each paid call, a "step". Commands about steps have a record only if they were
// refused (isStep). Changes that the cluster makes by itself are in the events.
var audits = &memdb.Table[model.AuditRecord]{
	Name:   "audits",
	IsCold: func(*model.AuditRecord) bool { return true },
	Indexes: []memdb.Index[model.AuditRecord]{{
		Name: "id",
		Key:  func(r *model.AuditRecord) []byte { return memdb.Key(r.Number) },
	}},
}

// addAuditRecord writes who asked for the command of this entry, and the result.
func (t *entryTx) addAuditRecord(cmd Command, res Result) {
	if res.Replay || t.env.Role == model.RoleSystem || t.env.Role == model.RoleNode || res.Err == nil && isStep(cmd) {
		return
	}

	n := &model.AuditRecord{
		Number:    1,
		Index:     t.index,
		At:        t.at,
		Actor:     t.env.Principal,
		Key:       t.env.Key,
		Instance:  t.env.Instance,
		Role:      t.env.Role,
		Action:    auditActions[typeOf(cmd)],
		Target:    cmp.Or(res.Object, commandTarget(cmd)),
		Result:    "ok",
		RequestID: t.env.RequestID,
	}

	if res.Err != nil {
		n.Result = string(res.Err.Code)
	}
	if c, ok := cmd.(*EnterInstance); ok && res.Err == nil {
		n.Action = "enter_" + string(c.Entrance)
	}

	// The records of other callers than cluster admins are limited. Beyond the limit, one record stands for many
	// commands.
	if !t.env.isClusterAdmin() {
		var recorded bool
		n.Count, recorded = t.countForAudit(res)
		if !recorded {
			return
		}
	}

	n.Workspace = t.targetWorkspace(n.Target)
	before := ""
	if last := audits.Last(t.Txn); last != nil {
		n.Number = last.Number + 1
		before = last.Hash
	}

	n.Hash = n.ChainHash(before)
	audits.Put(t, n)
	if e := t.refusalEvent; e != nil && res.Err != nil {
		t.addEvent(*e)
	}
}

// isStep reports whether a command is about a step of an external run. Programs make thousands of
// steps an hour, so only refused steps have audit records. The ledger has the costs of allowed steps.
func isStep(cmd Command) bool {
	switch cmd.(type) {
	case *StartStep, *EndStep:
		return true
	}
	return false
}

// targetWorkspace returns the workspace that a command was about; empty: none is known.
func (t *entryTx) targetWorkspace(target string) string {
	if len(t.events) > 0 && t.events[0].Workspace != "" {
		return t.events[0].Workspace
	}
	if inst := instances.Get(t, "id", target); inst != nil {
		return inst.Workspace
	}
	if run := runs.Get(t, "id", target); run != nil {
		return run.Workspace
	}
	if t.workspace(target) != nil {
		return target
	}
	return ""
}

// commandTarget returns the first field of a command if that is a text: the id or name of its
// object.
func commandTarget(cmd Command) string {
	v := reflect.ValueOf(cmd).Elem()
	if v.NumField() == 0 || v.Field(0).Kind() != reflect.String {
		return ""
	}
	name := v.Field(0).String()
	return strings.ToValidUTF8(name[:min(len(name), model.MaxName)], "")
}

// auditActions has the name of each command type in audit records. The names are made of the Go
// type names, which therefore can't be changed.
var auditActions = func() map[Type]string {
	names := map[Type]string{}
	for _, t := range slices.Sorted(maps.Keys(commandKinds)) {
		var name strings.Builder
		for i, c := range commandKinds[t].body.Elem().Name() {
			if unicode.IsUpper(c) && i > 0 {
				name.WriteByte('_')
			}
			name.WriteRune(unicode.ToLower(c))
		}
		names[t] = name.String()
	}
	return names
}()

// pruneAudits deletes the records up to a number, except the latest record: the checksum of the
// next record depends on it.
func (t *entryTx) pruneAudits(upTo uint64) {
	last := lastAudit(t)
	for r := range audits.Scan(t, "id") {
		if r.Number > upTo || r.Number == last {
			return
		}
		audits.Delete(t, r)
	}
}

// restoreAudits keeps the present records during a restore. If the snapshot has more records,
// this is a new cluster that replaces a lost one, and the records of the snapshot stay.
func (t restorer) restoreAudits(present View) {
	if lastAudit(present) < lastAudit(t) {
		return
	}
	audits.DeleteAll(t, "id")
	for r := range present.Audits(0) {
		audits.Put(t, r)
	}
}

func lastAudit(in memdb.Reader) uint64 {
	if last := audits.Last(in); last != nil {
		return last.Number
	}
	return 0
}

// AuditsBefore returns the audit records below a number, the latest first.
func (v View) AuditsBefore(number uint64) iter.Seq[*model.AuditRecord] {
	return memdb.ScanBelow(audits, v.txn, "id", number)
}

// CountAudits returns the number of audit records without reading them.
func (v View) CountAudits() int { return audits.Count(v.txn, "id") }

// Audits returns the audit records from a number on, the oldest first.
func (v View) Audits(from uint64) iter.Seq[*model.AuditRecord] {
	return audits.ScanFrom(v.txn, "id", from)
}
