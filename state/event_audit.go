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

// audits is the audit log. It records the commands that users send, including rejected ones. Changes that the cluster
// makes on its own appear only as events.
var audits = &memdb.Table[model.AuditRecord]{
	Name:   "audits",
	IsCold: func(*model.AuditRecord) bool { return true }, // records are rarely read
	Indexes: []memdb.Index[model.AuditRecord]{{
		Name: "id",
		Key:  func(r *model.AuditRecord) []byte { return memdb.Key(r.Number) },
	}},
}

// addAuditRecord records who sent this entry's command, and how it turned out.
func (t *entryTx) addAuditRecord(cmd Command, res Result) {
	// Three things aren't audited: retries of a request that was already applied, the cluster's own commands, and
	// accepted steps (paid calls by outside programs; see isStep).
	fromCluster := t.env.Role == model.RoleSystem || t.env.Role == model.RoleNode
	allowedStep := res.Err == nil && isStep(cmd)
	if res.Replay || fromCluster || allowedStep {
		return
	}

	record := &model.AuditRecord{
		Number:    1,
		Index:     t.index,
		At:        t.at,
		Actor:     t.env.Principal,
		Key:       t.env.Key,
		Instance:  t.env.Instance,
		Role:      t.env.Role,
		Action:    cmp.Or(t.auditDetails.action, auditActions[typeOf(cmd)]),
		Target:    cmp.Or(res.Object, commandTarget(cmd)),
		Result:    "ok",
		RequestID: t.env.RequestID,
	}

	// A rejected command about a member has the workspace as its target. Otherwise there's no need to name the user twice.
	for _, c := range t.auditDetails.changes {
		if c != (model.AuditChange{Field: "user", To: record.Target}) {
			record.Changes = append(record.Changes, c)
		}
	}

	if res.Err != nil {
		record.Result = string(res.Err.Code)
	}
	if c, ok := cmd.(*EnterInstance); ok && res.Err == nil { // record how the user got into the instance
		record.Action = "enter_" + string(c.Entrance)
	}

	// Everyone but cluster admins has a daily limit on audit records. Past the limit, only some commands are recorded,
	// and Count says how many commands the record represents.
	if !t.env.isClusterAdmin() {
		var recorded bool
		record.Count, recorded = t.countForAudit(res)
		if !recorded {
			return
		}
	}

	record.Workspace = t.targetWorkspace(record.Target)
	if c, ok := cmd.(*RecordDenial); ok && t.workspace(c.Workspace) != nil {
		record.Workspace = c.Workspace
	}

	// Each record's hash covers the hash of the one before it, so that changing or removing a record can be detected.
	previousHash := ""
	if last := audits.Last(t.Txn); last != nil {
		record.Number = last.Number + 1
		previousHash = last.Hash
	}
	record.Hash = record.ChainHash(previousHash)
	audits.Put(t, record)

	// A rejected command's event is added only along with its audit record, so the same daily limit applies to both.
	if e := t.refusalEvent; e != nil && res.Err != nil {
		t.addEvent(*e)
	}
}

// isStep reports whether a command starts or ends a step, which is one paid call by a program that runs outside berth.
// Such programs take thousands of steps an hour, so only rejected steps are audited. The billing ledger has the rest.
func isStep(cmd Command) bool {
	switch cmd.(type) {
	case *StartStep, *EndStep:
		return true
	}
	return false
}

// targetWorkspace returns the workspace that a command was about, or "" if that isn't known.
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

// commandTarget returns the ID or name of the object that a command acts on. By convention that's the command's first
// field. If that field isn't a string, the result is empty.
func commandTarget(cmd Command) string {
	v := reflect.ValueOf(cmd).Elem()
	if v.NumField() == 0 || v.Field(0).Kind() != reflect.String {
		return ""
	}

	// The caller can send a name of any length, so truncate it. That may split a UTF-8 sequence.
	name := v.Field(0).String()
	name = name[:min(len(name), model.MaxName)]
	return strings.ToValidUTF8(name, "")
}

// auditActions maps each command type to its name in audit records, such as "stop_instance". The names are derived from
// the Go type names, so command types must not be renamed.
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

// pruneAudits deletes the records up to and including number upTo. It always keeps the latest record, because the next
// record's hash depends on it.
func (t *entryTx) pruneAudits(upTo uint64) {
	last := lastAudit(t)
	for r := range audits.Scan(t, "id") {
		if r.Number > upTo || r.Number == last {
			return
		}
		audits.Delete(t, r)
	}
}

// restoreAudits carries the current audit log over into a restored state, so that a restore can't erase it. If the
// snapshot has more records, this is a new cluster that replaces a lost one, and the snapshot's records stay.
func (t restorer) restoreAudits(present View) {
	if lastAudit(present) < lastAudit(t) {
		return
	}

	audits.DeleteAll(t, "id")
	for r := range present.Audits(0) {
		audits.Put(t, r)
	}
}

// lastAudit returns the number of the latest audit record, or 0 if there is none.
func lastAudit(in memdb.Reader) uint64 {
	if last := audits.Last(in); last != nil {
		return last.Number
	}
	return 0
}

// AuditsBefore returns the audit records with numbers below the given one, newest first.
func (v View) AuditsBefore(number uint64) iter.Seq[*model.AuditRecord] {
	return memdb.ScanBelow(audits, v.txn, "id", number)
}

// CountAudits returns the number of audit records without reading them.
func (v View) CountAudits() int { return audits.Count(v.txn, "id") }

// Audits returns the audit records starting at number from, oldest first.
func (v View) Audits(from uint64) iter.Seq[*model.AuditRecord] {
	return audits.ScanFrom(v.txn, "id", from)
}
