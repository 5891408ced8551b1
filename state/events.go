package state

import (
	"cmp"
	"iter"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"berth/gpu"
	"berth/model"
	"berth/state/memdb"
)

// eventRow has the events of one log entry.
type eventRow struct {
	Index  uint64        `cbor:"1,keyasint"`
	Seq    uint64        `cbor:"2,keyasint"` // number of all events before these, also deleted ones
	Events []model.Event `cbor:"3,keyasint"`
}

var events = memdb.NewTable("events", func(e *eventRow) []byte { return memdb.Key(e.Index) })

// addEvent adds an event to the entry.
func (t *entryTx) addEvent(e model.Event) {
	e.ID = strconv.FormatUint(t.index, 10) + "." + strconv.Itoa(len(t.events))
	e.At = t.at
	e.Principal = t.env.Principal
	t.events = append(t.events, e)
}

// addEventOf adds an event about a row.
func (t *entryTx) addEventOf(kind string, row any, reason, message string) {
	e := model.Event{Type: kind, Reason: reason, Message: message}
	switch r := row.(type) {
	case *model.Run:
		e.Object, e.Workspace, e.Instance, e.Run, e.Node = r.ID, r.Workspace, r.Instance, r.ID, r.Node
		e.Array = r.Array
	case *model.Instance:
		e.Object, e.Workspace, e.Instance, e.Array = r.ID, r.Workspace, r.ID, r.Array
	case *model.Volume:
		if r.Array != "" && !r.IsLost() { // users don't manage the volumes of an array's members
			return
		}
		e.Object, e.Workspace, e.Instance, e.Node = r.ID, r.Workspace, r.Instance, r.Node
	case *model.Node:
		e.Object, e.Node = r.ID, r.ID
	case *gpu.Device:
		e.Object, e.Node = r.UUID, r.Node
	case *model.Workspace:
		e.Object, e.Workspace = r.ID, r.ID
	case *model.Key:
		e.Object, e.Workspace = r.ID, r.Workspace
	case *model.Project:
		e.Object, e.Workspace = r.ID, r.Workspace
	case *model.Cluster:
		e.Object = r.ID
	case *model.JoinToken:
		e.Object = r.ID
	}
	t.addEvent(e)
}

// storeEvents writes the events of the entry, and deletes the oldest rows beyond MaxEvents. Only whole rows are
// deleted, so slightly fewer than MaxEvents events may remain. storeEvents returns the new row; nil: no events.
func (t *entryTx) storeEvents() *eventRow {
	if len(t.events) == 0 {
		return nil
	}
	row := &eventRow{Index: t.index, Seq: t.minEventSeq, Events: t.events}
	if last := events.Last(t.Txn); last != nil {
		row.Seq = max(row.Seq, last.nextSeq())
	}
	var old []*eventRow
	for first := range events.ScanFrom(t, "id") {
		if row.nextSeq()-first.Seq <= MaxEvents {
			break
		}
		old = append(old, first)
	}
	events.Put(t, row)
	for _, e := range old {
		events.Delete(t, e)
	}
	return row
}

// EventRecord is an event with its number and the names of its objects, for readers outside the cluster.
type EventRecord struct {
	Seq uint64 `json:"seq"` // counts the events of the cluster, from 1
	model.Event
	WorkspaceName string `json:"workspace_name,omitempty"`
	InstanceName  string `json:"instance_name,omitempty"`
	NodeName      string `json:"node_name,omitempty"`
	User          string `json:"user,omitempty"`      // of the run, otherwise the owner of the instance
	ExitCode      *int   `json:"exit_code,omitempty"` // only in the event that ends a run
	OOM           bool   `json:"oom_killed,omitempty"`
}

// records returns the events of the row with the names that their objects have in a state.
func (e *eventRow) records(s announceState) []EventRecord {
	all := make([]EventRecord, 0, len(e.Events))
	for _, event := range e.Events {
		r := EventRecord{Seq: e.Seq + uint64(len(all)) + 1, Event: event}
		if w := workspaces.Get(s.txn, "id", r.Workspace); w != nil {
			r.WorkspaceName = w.Slug
		}
		if n := s.Node(r.Node); n != nil {
			r.NodeName = n.Name
		}
		if inst := s.Instance(r.Instance); inst != nil {
			r.InstanceName, r.User = inst.Name, inst.Owner
		}
		if run := s.Run(r.Run); run != nil {
			r.User = run.User
			if run.Phase.IsTerminal() && r.Type == "run."+string(run.Phase) {
				r.ExitCode, r.OOM = run.ExitCode, run.OOM
			}
		}
		all = append(all, r)
	}
	return all
}

// nextSeq returns the number of the first event after this row.
func (e *eventRow) nextSeq() uint64 { return e.Seq + uint64(len(e.Events)) }

// parseEventID returns the position of the event after the one with this id: the index of its
// row and its number in the row.
func parseEventID(after string) (index, n uint64, err error) {
	if after == "" {
		return 0, 0, nil
	}
	head, rest, _ := strings.Cut(after, ".")
	index, err = strconv.ParseUint(head, 10, 64)
	if err == nil {
		n, err = strconv.ParseUint(rest, 10, 63)
	}
	if err != nil {
		return 0, 0, model.InvalidField("after", "%q is not an event's id such as 120.0", after)
	}
	return index, n + 1, nil
}

// HasDeletedEvents reports whether events after the one with this id may have been deleted. With an empty or malformed
// id, the result is false.
func HasDeletedEvents(v View, after string) bool {
	index, n, _ := parseEventID(after)
	oldest := memdb.First(events.Scan(v.txn, "id"))
	return n > 0 && oldest != nil && oldest.Seq > 0 && index < oldest.Index
}

// eventReaders says who may read events of a type.
type eventReaders int

const (
	readByAdmins   eventReaders = iota // cluster admins
	readByManagers                     // owners and admins of the event's workspace
	readByMembers                      // members of the event's workspace
	readByAll                          // everybody; if the event has a workspace, its members
)

// readersOf says who may read each event type. A caller may read an event only if the caller may also list the changed
// object and all other objects that the message names. Events of other types are for cluster admins.
var readersOf = func() map[string]eventReaders {
	all := map[string]eventReaders{}
	for _, row := range []struct {
		readers        eventReaders
		object, events string
	}{
		{readByAll, "cluster", "clock_reset recovered restored updated"},
		{readByAll, "device", "cleared conflict drained enabled forgotten healthy missing moved notice replaced slice_failed slicing unhealthy"},
		{readByAll, "device", "repair_canceled repair_failed repair_started repaired"},
		{readByAll, "image", "named unnamed"},
		{readByAll, "kill_switch", "off on"},
		{readByAll, "node", "cordoned drained draining fenced identified not_ready reachable ready rebooted rebooting removed"},
		{readByAll, "node", "disk_freed disk_low faster_interface uncordoned undrained unreachable updated"},
		{readByAll, "price", "removed set"},
		{readByAll, "template", "deleted installed kept updated"},
		{readByMembers, "array", "ended"},
		{readByMembers, "instance", "asked created deleted ends_soon entered expires_soon extended given gone in_the_way never_starts updated"},
		{readByMembers, "member", "added blocked changed removed unblocked"},
		{readByMembers, "project", "created deleted updated"},
		{readByMembers, "reservation", "created deleted ended incomplete moved started"},
		{readByMembers, "run", "assigned ends_soon failed gpu_faulty lost pending program_error pulling renewed"},
		{readByMembers, "run", "restarts_exhausted running starting stop_requested stopped stopping"},
		{readByMembers, "run", "shortage shortage_ended succeeded volume_replaced waiting"},
		{readByMembers, "secret", "removed set"},
		{readByMembers, "volume", "attached created detached given lost purge_soon purge_waits purged purging retained"},
		{readByMembers, "workspace", "archived created deleted updated"},
		{readByManagers, "key", "created revoked rotated"},
		{readByManagers, "run", "cost_refused"},
		// The messages name runs of all workspaces, quarantined containers, shares, logins or join tokens.
		{readByAdmins, "device", "released stuck"},
		{readByAdmins, "node", "adopted hardware_accepted hardware_waiting joined role_changed role_ordered reaped reaping"},
		{readByAdmins, "registry", "removed set"},
		{readByAdmins, "token", "created revoked"},
		{readByAdmins, "user", "removed"},
	} {
		for event := range strings.FieldsSeq(row.events) {
			all[row.object+"."+event] = row.readers
		}
	}
	return all
}()

// MayRead reports whether a caller may read an event.
func (v View) MayRead(by Caller, e *model.Event) bool {
	role := v.RoleOf(by, e.Workspace)
	switch readersOf[e.Type] {
	case readByAll:
		return e.Workspace == "" || role != ""
	case readByMembers:
		return role != ""
	case readByManagers:
		return role.IsManager()
	}
	return role == model.RoleClusterAdmin
}

// audits has a record of each command from a person, also of refused commands. Commands about steps (paid calls) of
// external runs have a record only if they were refused (isStep). Changes that the cluster makes by itself are in the
// events.
var audits = memdb.NewTable("audits", func(r *model.AuditRecord) []byte { return memdb.Key(r.Number) })

// addAuditRecord writes who asked for the command of this entry, and the result.
func (t *entryTx) addAuditRecord(cmd Command, res Result) {
	if res.Replay || t.env.Role == model.RoleSystem || t.env.Role == model.RoleNode || res.Err == nil && isStep(cmd) {
		return
	}
	n := &model.AuditRecord{Number: 1, Index: t.index, At: t.at, Actor: t.env.Principal, Key: t.env.Key, Role: t.env.Role,
		Action: auditActions[typeOf(cmd)], Target: cmp.Or(res.Object, commandTarget(cmd)), Result: "ok", RequestID: t.env.RequestID}
	if res.Err != nil {
		n.Result = string(res.Err.Code)
	}
	if c, ok := cmd.(*EnterInstance); ok && res.Err == nil {
		n.Action = "enter_" + string(c.Entrance)
	}
	if !t.env.isClusterAdmin() {
		var isRecorded bool
		if n.Count, isRecorded = t.countForAudit(res); !isRecorded {
			return
		}
	}
	n.Workspace = t.targetWorkspace(n.Target)
	before := ""
	if last := audits.Last(t.Txn); last != nil {
		n.Number, before = last.Number+1, last.Hash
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

// LatestAudits returns the audit records, the latest first.
func (v View) LatestAudits() iter.Seq[*model.AuditRecord] {
	return audits.ScanReverse(v.txn)
}

// Audits returns the audit records from a number on, the oldest first.
func (v View) Audits(from uint64) iter.Seq[*model.AuditRecord] {
	return audits.ScanFrom(v.txn, "id", from)
}

// isFoldable reports whether FoldHistory may delete a run: the run has ended, its node has released the devices and
// deleted the log, and no Sweep will delete the run.
func isFoldable(r *model.Run) bool {
	return r.Phase.IsTerminal() && !r.Unreleased && r.ExpiresAt.IsZero() &&
		(r.Log == "" || r.Log == model.LogDeleted)
}

// FoldHistory deletes ended runs with their ledger entries, and old audit records. The leader
// exports both before it proposes the command. The daily sums of usage stay. Counts of denials
// are added up over the days.
type FoldHistory struct {
	Before int64    `cbor:"1,keyasint"` // µs since 1970: runs that ended later stay
	Runs   []string `cbor:"2,keyasint"`
	Audits uint64   `cbor:"3,keyasint,omitempty"` // number of the last audit record to delete
	Excess []string `cbor:"4,keyasint,omitempty"` // runs that ended later than Before, see View.ExcessRuns
}

// minHistory is for how long an ended run is stored at least.
const minHistory = 24 * time.Hour

func (c *FoldHistory) apply(t *entryTx) error {
	latest := t.at.Add(-minHistory).UnixMicro()
	before := min(c.Before, latest)
	t.runs.foldAll(c.Runs, before)
	t.runs.foldAll(c.Excess, latest)
	t.pruneAudits(c.Audits)
	t.foldDenials(model.DayOf(time.UnixMicro(before)))
	return nil
}

// foldDenials adds up the counts of denials before a day. The sum for each workspace and code
// is in the row of day 0.
func (t *entryTx) foldDenials(before model.Day) {
	for old := range denials.Scan(t, "id") {
		if old.Day == 0 || old.Day >= before {
			continue
		}
		sum := denialCount{Workspace: old.Workspace, Code: old.Code, Count: old.Count}
		if all := denials.Get(t, "id", old.Workspace, uint64(0), string(old.Code)); all != nil {
			sum.Count += all.Count
		}
		denials.Delete(t, old)
		denials.Put(t, &sum)
	}
}

// foldAll deletes the runs with these ids that ended before a time, in µs since 1970.
func (t runRules) foldAll(ids []string, before int64) {
	for _, id := range ids {
		r := runs.Get(t, "id", id)
		// The status of an instance depends on its latest run, so this run stays.
		if r != nil && isFoldable(r) && r.Times.Ended.UnixMicro() < before && instanceOfLatest(t, r) == nil {
			t.books().DeleteEntries(r.ID)
			runs.Delete(t, r)
		}
	}
}

// FoldableRuns returns the ended runs that FoldHistory may delete, in the order of their ends.
// The latest run of each instance isn't among them.
func (v View) FoldableRuns(before time.Time) iter.Seq[*model.Run] {
	old := takeWhile(runs.Scan(v.txn, "ended"), func(r *model.Run) bool { return r.Times.Ended.Before(before) })
	return memdb.Filter(old, func(r *model.Run) bool { return instanceOfLatest(v.txn, r) == nil })
}
