// Package gpuhistory records who used which GPU and when, along with utilization, idle time and outages. Each server
// keeps its own copy in memory and on disk. The history is informational and isn't part of the replicated state.
package gpuhistory

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/model/timeline"
	"berth/state"
)

// Retention is the age at which items of the history are deleted.
const Retention = 35 * 24 * time.Hour

// Run is a run with GPUs. The fields of LaneRun that depend on the query or on the caller are empty.
type Run struct {
	timeline.LaneRun
	Node     string `json:"node"`
	NodeName string `json:"node_name,omitempty"` // for the time after the removal of the node
	GPUType  string `json:"gpu_type,omitempty"`
}

// Idle is a time in which a run didn't use one of its GPUs. Until is never zero: the recorder extends the span with
// each measurement.
type Idle struct {
	Run   string    `json:"run"`
	GPU   int       `json:"gpu"`
	From  time.Time `json:"from"`
	Until time.Time `json:"until"`
}

// Outage is a period in which a node, or some of its GPUs, took no new runs.
type Outage struct {
	timeline.Outage
	Node string `json:"node"`
	Rate int64  `json:"rate,omitempty"` // price of all GPUs of the outage, in micro-USD an hour
}

// outageKey is the same for outages that can't overlap.
type outageKey struct {
	node string
	kind timeline.OutageKind
	gpu  int // -1: all GPUs of the node
}

func (o *Outage) key() outageKey {
	if len(o.GPUs) == 1 {
		return outageKey{o.Node, o.Kind, o.GPUs[0]}
	}
	return outageKey{o.Node, o.Kind, -1}
}

// record is a line of the file, and the unit in which servers copy history. Exactly one field is set.
type record struct {
	Run    *Run    `json:"run,omitempty"`
	Idle   *Idle   `json:"idle,omitempty"`
	Outage *Outage `json:"outage,omitempty"`
	Load   *Load   `json:"load,omitempty"`
}

// Store has the history. All methods are safe for concurrent use, and only Save waits for the disk. Adding the same
// item twice changes nothing.
type Store struct {
	limits limits
	file   *file // nil: the history is only in memory

	mu         sync.RWMutex
	runs       map[string]*Run                  // by id; the values never change
	idle       map[string][]Idle                // by run, in order of start
	outages    map[outageKey][]Outage           // ended outages
	current    map[outageKey]Outage             // outages that go on
	loads      map[laneKey]map[model.Day][]cell // see Load
	samples    map[string]*sample               // latest measurement, by node
	observed   state.View                       // the latest view that Observe has read
	observedAt gpu.Epoch                        // of observed
	unsaved    []record                         // changes that the file doesn't have yet
}

// New returns an empty Store without a file.
func New() *Store {
	return &Store{
		limits:  defaultLimits,
		runs:    map[string]*Run{},
		idle:    map[string][]Idle{},
		outages: map[outageKey][]Outage{},
		current: map[outageKey]Outage{},
		loads:   map[laneKey]map[model.Day][]cell{},
		samples: map[string]*sample{},
	}
}

// AddRun adds or replaces a run. Observe adds the runs of the state by itself.
func (s *Store) AddRun(r Run) { s.addAll(record{Run: &r}) }

// AddIdle adds idle time to a run.
func (s *Store) AddIdle(i Idle) { s.addAll(record{Idle: &i}) }

// AddOutage adds an outage that has ended.
func (s *Store) AddOutage(o Outage) { s.addAll(record{Outage: &o}) }

// AddLoad fills in unknown load. Known values don't change.
func (s *Store) AddLoad(l Load) { s.addAll(record{Load: &l}) }

func (s *Store) addAll(records ...record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range records {
		s.add(r)
	}
}

// add merges a record into the history, and keeps a change for the next Save. The caller holds s.mu.
func (s *Store) add(r record) {
	if s.merge(r) && s.file != nil {
		s.unsaved = append(s.unsaved, r)
	}
}

// merge reports whether the record has changed the history.
func (s *Store) merge(r record) bool {
	switch {
	case r.Run != nil:
		return s.mergeRun(r.Run)
	case r.Idle != nil:
		return s.mergeIdle(*r.Idle)
	case r.Outage != nil:
		return s.mergeOutage(*r.Outage)
	case r.Load != nil:
		return s.mergeLoad(r.Load)
	}
	return false
}

// mergeRun stores a run. The state forgets the name of a deleted instance and the GPU of a destroyed MIG slice, so these
// fields come from the earlier version of the run.
func (s *Store) mergeRun(r *Run) bool {
	old := s.runs[r.Run]
	if old != nil {
		if r.Phase == model.PhaseLost && !old.Until.IsZero() && r.Until.After(old.Until) { // another server has guessed the end
			return false
		}

		r.GPUs = old.GPUs
		r.FractionMilli = old.FractionMilli
		r.Slice = old.Slice
		r.GPUType = old.GPUType
		r.NodeName = cmp.Or(r.NodeName, old.NodeName)
		if old.Name != "" && (r.Name == "" || !old.Until.IsZero()) { // an ended run keeps its name and owner
			r.Name = old.Name
			r.Owner = old.Owner
			r.Array = old.Array
			r.Project = old.Project
			r.WorkspaceSlug = old.WorkspaceSlug
		}
	}

	if len(r.GPUs) == 0 || reflect.DeepEqual(r, old) {
		return false
	}

	s.runs[r.Run] = r
	return true
}

// mergeIdle joins a span with the spans of the same run and GPU that the span overlaps.
func (s *Store) mergeIdle(span Idle) bool {
	spans := s.idle[span.Run]
	covered := slices.ContainsFunc(spans, func(old Idle) bool {
		return old.GPU == span.GPU && !old.From.After(span.From) && !old.Until.Before(span.Until)
	})

	if covered || !span.Until.After(span.From) {
		return false
	}

	spans = slices.DeleteFunc(spans, func(old Idle) bool {
		if old.GPU != span.GPU || !old.From.Before(span.Until) || !span.From.Before(old.Until) {
			return false
		}
		span.From, span.Until = earlier(span.From, old.From), later(span.Until, old.Until)
		return true
	})

	at, _ := slices.BinarySearchFunc(spans, span, func(a, b Idle) int { return cmp.Or(a.From.Compare(b.From), cmp.Compare(a.GPU, b.GPU)) })
	s.idle[span.Run] = slices.Insert(spans, at, span)
	return true
}

// shortestDowntime is the shortest time for which a host is remembered as down. A restart of berthd takes less.
const shortestDowntime = time.Minute

// mergeOutage stores an outage. Of two ended outages that overlap, the earlier start and the earlier end are right,
// because a server that was off notices both too late.
func (s *Store) mergeOutage(o Outage) bool {
	key := o.key()
	current, hasCurrent := s.current[key]
	if o.Until.IsZero() {
		s.current[key] = o
		return !reflect.DeepEqual(o, current)
	}

	endsCurrent := hasCurrent && current.From.Equal(o.From)
	if endsCurrent {
		delete(s.current, key)
	}
	if !o.Until.After(o.From) || o.Kind == timeline.Down && o.Until.Sub(o.From) < shortestDowntime {
		return endsCurrent
	}

	for i := range s.outages[key] {
		if old := &s.outages[key][i]; old.From.Before(o.Until) && o.From.Before(old.Until) {
			changed := endsCurrent || o.From.Before(old.From) || o.Until.Before(old.Until)
			old.From, old.Until = earlier(old.From, o.From), earlier(old.Until, o.Until)
			return changed
		}
	}

	s.outages[key] = append(s.outages[key], o)
	return true
}

// records returns copies of the items whose day is selected. The day of a span is the day of its end; spans that go on
// have the day 0. The caller holds s.mu.
func (s *Store) records(isSelected func(model.Day) bool) (all []record) {
	endsOnDay := func(until time.Time) bool { return isSelected(max(0, model.DayOf(until))) }
	for _, r := range s.runs {
		if endsOnDay(r.Until) {
			all = append(all, record{Run: r})
		}
	}

	for spans := range maps.Values(s.idle) {
		for _, i := range spans {
			if endsOnDay(i.Until) {
				all = append(all, record{Idle: &i})
			}
		}
	}

	for _, o := range s.allOutages() {
		if endsOnDay(o.Until) {
			all = append(all, record{Outage: &o})
		}
	}

	for lane, days := range s.loads {
		for day, cells := range days {
			if isSelected(day) {
				all = append(all, record{Load: newLoad(lane, day.Start(), cells)})
			}
		}
	}
	return all
}

// allOutages returns the ended outages, and then the outages that go on.
func (s *Store) allOutages() []Outage {
	return slices.AppendSeq(slices.Concat(slices.Collect(maps.Values(s.outages))...), maps.Values(s.current))
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
