package state

import (
	"cmp"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state/memdb"
)

// An event records something that happened, such as a run starting or a node becoming unreachable. Its ID is the index
// of the log entry that caused it and its position among that entry's events, as in "120.0".

// eventRow holds the events of one log entry.
type eventRow struct {
	Index uint64 `cbor:"1,keyasint"`
	// Seq is the number of events that came before these, including deleted ones.
	Seq    uint64        `cbor:"2,keyasint"`
	Events []model.Event `cbor:"3,keyasint"`
}

var events = memdb.NewTable("events", func(e *eventRow) []byte { return memdb.Key(e.Index) })

// addEvent adds an event to the entry, filling in its ID, time and caller, and the names of its objects.
func (t *entryTx) addEvent(e model.Event) {
	e.ID = strconv.FormatUint(t.index, 10) + "." + strconv.Itoa(len(t.events))
	e.At = t.at
	e.Principal = t.env.Principal
	e.Message = withHardwareNames(t, e.Message)
	if inst := instances.Get(t, "id", e.Instance); inst != nil {
		e.InstanceName = inst.Name
		e.Owner = inst.Owner
		e.Message = withUniqueName(t, inst, e.Message)
	}
	t.events = append(t.events, e)
}

// addEventOf adds an event about a row. kind is the event's type, such as "run.settled".
func (t *entryTx) addEventOf(kind string, row any, reason, message string) {
	// Users don't manage the volumes of a job array's tasks, so skip events about those unless the volume is lost.
	if v, ok := row.(*model.Volume); ok && v.Array != "" && !v.IsLost() {
		return
	}
	t.addEvent(t.eventOf(kind, row, reason, message))
}

// eventOf returns an event about a row, for callers that set more fields before addEvent.
func (t *entryTx) eventOf(kind string, row any, reason, message string) model.Event {
	e := model.Event{Type: kind, Reason: reason, Message: message}
	switch r := row.(type) {
	case *model.Run:
		e.Object = r.ID
		e.Workspace = r.Workspace
		e.Instance = r.Instance
		e.Run = r.ID
		e.Node = r.Node
		e.Job = cmp.Or(r.Array, r.Group)
	case *model.Instance:
		e.Object = r.ID
		e.Workspace = r.Workspace
		e.Instance = r.ID
		e.Job = cmp.Or(r.Array, r.Group)
		e.InstanceName = r.Name
		e.Owner = r.Owner
	case *model.Volume:
		e.Object = r.ID
		e.Workspace = r.Workspace
		e.Instance = r.Instance
		e.Node = r.Node
		e.InstanceName = r.Name
		e.Owner = r.Owner
	case *model.Node:
		e.Object = r.ID
		e.Node = r.ID
	case *gpu.Device:
		e.Object = r.UUID
		e.Node = r.Node
		e.Serials = t.devices.serials(r)
	case *model.Workspace:
		e.Object = r.ID
		e.Workspace = r.ID
	case *model.Key:
		e.Object = r.ID
		e.Workspace = r.Workspace
	case *model.Project:
		e.Object = r.ID
		e.Workspace = r.Workspace
	case *model.Cluster:
		e.Object = r.ID
	case *model.JoinToken:
		e.Object = r.ID
	}
	return e
}

// storeEvents writes the entry's events and returns their row, or nil if there are none. It also deletes the oldest
// events beyond Capacity.Events. It deletes only whole rows, so slightly fewer may remain.
func (t *entryTx) storeEvents() *eventRow {
	if len(t.events) == 0 {
		return nil
	}

	row := &eventRow{Index: t.index, Events: t.events}
	if last := events.Last(t.Txn); last != nil {
		row.Seq = last.nextSeq()
	}

	// Find the oldest rows that no longer fit.
	var evicted []*eventRow
	for oldest := range events.ScanFrom(t, "id") {
		countIfKept := row.nextSeq() - oldest.Seq // all events from this row through the new one
		if countIfKept <= capacityOf(t).Events {
			break
		}
		evicted = append(evicted, oldest)
	}

	events.Put(t, row)
	for _, old := range evicted {
		events.Delete(t, old)
	}
	return row
}

// HasRunStartedSince reports whether any run on a node has entered the running phase since the given time. It finds
// finished runs only as long as their events are stored.
func (v View) HasRunStartedSince(node string, since time.Time) bool {
	startedSince := func(r *model.Run) bool { return r.Times.Running.After(since) }
	if memdb.Count(v.NodeRuns(node), startedSince) > 0 {
		return true
	}

	isStart := func(e model.Event) bool { return e.Node == node && e.Type == "run."+string(model.PhaseRunning) }
	for row := range events.ScanBackward(v, "id") {
		if row.Events[0].At.Before(since) {
			break
		}
		if slices.ContainsFunc(row.Events, isStart) {
			return true
		}
	}
	return false
}

// EventRecord is an event with the names of its objects, for readers outside the cluster.
type EventRecord struct {
	model.Event
	WorkspaceName string
	NodeName      string
	User          string // the run's user, or else the instance's owner
	ExitCode      *int   // set only on the event that reports a run's end
	OOM           bool
}

// records returns the row's events as EventRecords, looking up the names of their objects in s.
func (e *eventRow) records(s announceState) []EventRecord {
	records := make([]EventRecord, 0, len(e.Events))
	for _, event := range e.Events {
		r := EventRecord{Event: event}
		if w := workspaces.Get(s.txn, "id", r.Workspace); w != nil {
			r.WorkspaceName = w.Slug
		}
		if n := s.Node(r.Node); n != nil {
			r.NodeName = n.Name
		}

		if inst := s.Instance(r.Instance); inst != nil {
			r.InstanceName = inst.Name
			r.User = inst.Owner
		}

		if run := s.Run(r.Run); run != nil {
			r.User = run.User
			if run.Phase.IsTerminal() && r.Type == "run."+string(run.Phase) {
				r.ExitCode = run.ExitCode
				r.OOM = run.OOM
			}
		}
		records = append(records, r)
	}
	return records
}

// nextSeq returns the Seq of the row that follows this one.
func (e *eventRow) nextSeq() uint64 { return e.Seq + uint64(len(e.Events)) }

// parseEventID returns the position that follows the event with the given ID: the log index of its row, and the next
// offset within that row. The empty ID stands for the very beginning.
func parseEventID(after string) (index, nextOffset uint64, err error) {
	if after == "" {
		return 0, 0, nil
	}

	indexText, offsetText, _ := strings.Cut(after, ".")
	index, indexErr := strconv.ParseUint(indexText, 10, 64)
	offset, offsetErr := strconv.ParseUint(offsetText, 10, 63)
	if indexErr != nil || offsetErr != nil {
		return 0, 0, model.InvalidField("after", "must be an event ID, e.g. 120.0 (got %q)", after)
	}
	return index, offset + 1, nil
}

// HasDeletedEvents reports whether any events after the given ID may have been deleted. It returns false for an empty
// or malformed ID.
func (v View) HasDeletedEvents(after string) bool {
	index, _, err := parseEventID(after)
	if after == "" || err != nil {
		return false
	}

	oldest := memdb.First(events.Scan(v.txn, "id"))
	anyDeleted := oldest != nil && oldest.Seq > 0
	return anyDeleted && index < oldest.Index
}

// Events returns the events after the given ID, oldest first. If the ID is empty or its event has been deleted, it
// returns all stored events. A malformed ID is an error with CodeInvalid.
func (v View) Events(after string) (iter.Seq[*model.Event], error) {
	index, nextOffset, err := parseEventID(after)
	if err != nil {
		return nil, err
	}

	return func(yield func(*model.Event) bool) {
		for row := range events.ScanFrom(v.txn, "id", index) {
			rest := row.Events
			if row.Index == index {
				rest = rest[min(nextOffset, uint64(len(rest))):]
			}
			for i := range rest {
				if !yield(&rest[i]) {
					return
				}
			}
		}
	}, nil
}
