// Package gpuhistory records who used which GPU and when, along with utilization, idle time and outages. Each server
// keeps its own copy in memory and on disk. The history is informational and isn't part of the replicated state.
//
// The history is shown as a timeline with one row, called a lane, for each GPU. A GPU is identified by its node and its
// lane index, and its utilization is called its load.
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

// Retention is how long history is kept.
const Retention = 35 * 24 * time.Hour

// Run is one execution of an instance that used GPUs. The LaneRun fields that depend on the query or the caller are
// left empty.
type Run struct {
	timeline.LaneRun
	Node     string `json:"node"`
	NodeName string `json:"node_name,omitempty"` // shown once the node has been removed
	GPUType  string `json:"gpu_type,omitempty"`
}

// Idle is a period in which a run didn't use one of its GPUs. Until is never zero: the recorder extends the span with
// each sample.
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
	Rate int64  `json:"rate,omitempty"` // combined price of the affected GPUs, in micro-USD per hour
}

// outageKey identifies a series of outages that can't overlap each other.
type outageKey struct {
	node string
	kind timeline.OutageKind
	gpu  int // a lane index, or allGPUs
}

// allGPUs is the outageKey.gpu for an outage of a whole node.
const allGPUs = -1

func (o *Outage) key() outageKey {
	if len(o.GPUs) == 1 {
		return outageKey{o.Node, o.Kind, o.GPUs[0]}
	}
	return outageKey{o.Node, o.Kind, allGPUs}
}

// record is one item of history. It's stored as a line of the file, and servers copy history as lists of records.
// Exactly one field is set.
type record struct {
	Run    *Run    `json:"run,omitempty"`
	Idle   *Idle   `json:"idle,omitempty"`
	Outage *Outage `json:"outage,omitempty"`
	Load   *Load   `json:"load,omitempty"`
}

// Store holds the history. All methods are safe for concurrent use, and only Save waits for the disk. Adding the same
// item twice has no effect.
type Store struct {
	limits limits
	file   *file // nil if the history is kept only in memory

	mu         sync.RWMutex
	runs       map[string]*Run                  // keyed by run ID; a stored Run is never modified
	idle       map[string][]Idle                // keyed by run ID and sorted by start time
	outages    map[outageKey][]Outage           // outages that have ended
	ongoing    map[outageKey]Outage             // outages that haven't ended yet
	loads      map[laneKey]map[model.Day][]cell // each GPU's utilization, day by day
	samples    map[string]*sample               // the latest sample, keyed by node ID
	observed   state.View                       // the latest view of the replicated state that Observe has read
	observedAt gpu.Epoch                        // the position of that view, to recognize older ones
	unsaved    []record                         // changes not yet written to the file
}

// New returns an empty Store without a file.
func New() *Store {
	return &Store{
		limits:  defaultLimits,
		runs:    map[string]*Run{},
		idle:    map[string][]Idle{},
		outages: map[outageKey][]Outage{},
		ongoing: map[outageKey]Outage{},
		loads:   map[laneKey]map[model.Day][]cell{},
		samples: map[string]*sample{},
	}
}

// AddRun adds or replaces a run. Runs in the state don't need it, because Observe adds those.
func (s *Store) AddRun(r Run) { s.addAll(record{Run: &r}) }

// AddIdle adds idle time to a run.
func (s *Store) AddIdle(i Idle) { s.addAll(record{Idle: &i}) }

// AddOutage adds an outage that has ended.
func (s *Store) AddOutage(o Outage) { s.addAll(record{Outage: &o}) }

// AddLoad records load for the minutes that have none yet. It never overwrites a known value.
func (s *Store) AddLoad(l Load) { s.addAll(record{Load: &l}) }

func (s *Store) addAll(records ...record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range records {
		s.add(r)
	}
}

// add merges a record into the history and, if that changed anything, queues it for the next Save. The caller must
// hold s.mu.
func (s *Store) add(r record) {
	changed := s.merge(r)
	if changed && s.file != nil {
		s.unsaved = append(s.unsaved, r)
	}
}

// merge applies a record to the history, and reports whether that changed anything.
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

// mergeRun stores a run, and reports whether the history changed. It first fills in r from the stored version of the
// run, because the state forgets a deleted instance's name and a destroyed MIG slice's GPU.
func (s *Store) mergeRun(r *Run) bool {
	stored := s.runs[r.Run]
	if stored != nil {
		// The end of a lost run may be another server's guess, so an earlier end that's already stored wins.
		if r.Phase == model.PhaseLost && !stored.Until.IsZero() && r.Until.After(stored.Until) {
			return false
		}

		r.GPUs = stored.GPUs
		r.FractionMilli = stored.FractionMilli
		r.Slice = stored.Slice
		r.GPUType = stored.GPUType
		r.NodeName = cmp.Or(r.NodeName, stored.NodeName)

		// A finished run keeps its name and owner, and so does a run whose name the state has forgotten.
		keepNames := r.Name == "" || !stored.Until.IsZero()
		if keepNames && stored.Name != "" {
			r.Name = stored.Name
			r.Owner = stored.Owner
			r.Array = stored.Array
			r.Project = stored.Project
			r.WorkspaceSlug = stored.WorkspaceSlug
		}
	}

	if len(r.GPUs) == 0 || reflect.DeepEqual(r, stored) {
		return false
	}

	s.runs[r.Run] = r
	return true
}

// mergeIdle stores a span, merging it with any overlapping spans for the same run and GPU.
func (s *Store) mergeIdle(span Idle) bool {
	spans := s.idle[span.Run]
	covered := slices.ContainsFunc(spans, func(stored Idle) bool {
		return stored.GPU == span.GPU && !stored.From.After(span.From) && !stored.Until.Before(span.Until)
	})
	if covered || !span.Until.After(span.From) {
		return false
	}

	// Remove the spans that overlap, and widen the new span to cover them.
	spans = slices.DeleteFunc(spans, func(stored Idle) bool {
		overlaps := stored.GPU == span.GPU && stored.From.Before(span.Until) && span.From.Before(stored.Until)
		if overlaps {
			span.From = earlier(span.From, stored.From)
			span.Until = later(span.Until, stored.Until)
		}
		return overlaps
	})

	at, _ := slices.BinarySearchFunc(spans, span, func(a, b Idle) int {
		return cmp.Or(a.From.Compare(b.From), cmp.Compare(a.GPU, b.GPU))
	})
	s.idle[span.Run] = slices.Insert(spans, at, span)
	return true
}

// shortestDowntime is how long a node must be down for the outage to be kept. Restarting berthd takes less.
const shortestDowntime = time.Minute

// mergeOutage stores an outage, which is ongoing if its Until is zero.
func (s *Store) mergeOutage(o Outage) bool {
	key := o.key()
	ongoing, hasOngoing := s.ongoing[key]
	// An ongoing outage replaces the previous version of itself.
	if o.Until.IsZero() {
		s.ongoing[key] = o
		return !reflect.DeepEqual(o, ongoing)
	}

	endsOngoing := hasOngoing && ongoing.From.Equal(o.From)
	if endsOngoing {
		delete(s.ongoing, key)
	}

	changedFinished := s.mergeFinishedOutage(key, o)
	return endsOngoing || changedFinished
}

// mergeFinishedOutage adds an outage to s.outages, unless it's too short to keep. If it overlaps a stored outage, the
// earlier start and the earlier end win, because a server that was down notices both too late.
func (s *Store) mergeFinishedOutage(key outageKey, o Outage) bool {
	briefDowntime := o.Kind == timeline.Down && o.Until.Sub(o.From) < shortestDowntime
	if briefDowntime || !o.Until.After(o.From) {
		return false
	}

	for i := range s.outages[key] {
		stored := &s.outages[key][i]
		overlaps := stored.From.Before(o.Until) && o.From.Before(stored.Until)
		if overlaps {
			changed := o.From.Before(stored.From) || o.Until.Before(stored.Until)
			stored.From = earlier(stored.From, o.From)
			stored.Until = earlier(stored.Until, o.Until)
			return changed
		}
	}

	s.outages[key] = append(s.outages[key], o)
	return true
}

// records returns the history of the selected days. A run, idle span or outage belongs to the day on which it ended,
// or to day 0 if it hasn't ended. The caller must hold s.mu.
func (s *Store) records(isSelected func(model.Day) bool) (all []record) {
	endsOnDay := func(until time.Time) bool {
		day := max(0, model.DayOf(until)) // the zero time is before day 0
		return isSelected(day)
	}

	for _, r := range s.runs {
		if endsOnDay(r.Until) {
			all = append(all, record{Run: r})
		}
	}

	for _, spans := range s.idle {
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

// allOutages returns the finished outages, followed by the ongoing ones.
func (s *Store) allOutages() []Outage {
	finished := concatValues(s.outages)
	return slices.AppendSeq(finished, maps.Values(s.ongoing))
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
