package state

import (
	"strconv"
	"strings"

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
// deleted, so slightly fewer than MaxEvents events may remain.
func (t *entryTx) storeEvents() {
	if len(t.events) == 0 {
		return
	}
	row := &eventRow{Index: t.index, Events: t.events}
	if last := events.Last(t.Txn); last != nil {
		row.Seq = last.nextSeq()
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
		{readByAll, "device", "cleared conflict forgotten healthy missing moved replaced slice_failed slicing unhealthy"},
		{readByAll, "image", "named unnamed"},
		{readByAll, "kill_switch", "off on"},
		{readByAll, "node", "cordoned drained draining fenced identified not_ready reachable ready rebooted removed"},
		{readByAll, "node", "disk_freed disk_low faster_interface uncordoned undrained unreachable"},
		{readByAll, "price", "removed set"},
		{readByAll, "template", "deleted installed kept updated"},
		{readByMembers, "array", "ended"},
		{readByMembers, "instance", "asked created deleted ends_soon extended given gone in_the_way never_starts updated"},
		{readByMembers, "member", "added blocked changed removed unblocked"},
		{readByMembers, "project", "created deleted updated"},
		{readByMembers, "reservation", "created deleted ended incomplete moved started"},
		{readByMembers, "run", "assigned ends_soon failed gpu_faulty lost pending program_error pulling renewed"},
		{readByMembers, "run", "restarts_exhausted results_deleted running starting stop_requested stopped stopping"},
		{readByMembers, "run", "shortage shortage_ended succeeded volume_replaced waiting"},
		{readByMembers, "secret", "removed set"},
		{readByMembers, "volume", "attached created detached given lost purge_soon purge_waits purged purging retained"},
		{readByMembers, "workspace", "archived created deleted updated"},
		{readByManagers, "key", "created revoked rotated"},
		{readByManagers, "run", "cost_refused"},
		// The messages name runs of all workspaces, quarantined containers, shares, logins or join tokens.
		{readByAdmins, "device", "released stuck"},
		{readByAdmins, "node", "adopted hardware_accepted hardware_waiting joined reaped reaping"},
		{readByAdmins, "registry", "removed set"},
		{readByAdmins, "token", "created revoked"},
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
