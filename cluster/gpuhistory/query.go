package gpuhistory

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
	"berth/model/timeline"
	"berth/state"
	"berth/state/billing"
)

// The timeline shows who used which GPU and when. Each GPU gets a row, called a lane, with its runs, outages and
// reservations, and its load in each time step.

// Defaults and limits for a timeline.
const (
	defaultPeriod = 24 * time.Hour
	defaultSteps  = 200
	maxSteps      = 1500
	maxLoadCells  = 1 << 20 // across all lanes
	maxRuns       = 10_000
	maxIdleSpans  = 10_000
)

// Reader says what the caller of a query may see.
type Reader struct {
	CanSee func(workspaceID string) bool
	// LatestEnd returns the time by which an active run will have ended, or the zero time if that's unknown.
	LatestEnd func(*model.Run) time.Time
}

// window is the period that a timeline covers.
type window struct {
	from, to, now time.Time
	stepSeconds   int64
}

// newWindow returns the window for q, with defaults and limits applied. lanes is the number of lanes to show.
func newWindow(q timeline.Query, now time.Time, lanes int) (*window, error) {
	to, toErr := model.StoredTime("to", cmp.Or(q.To, now))
	from, fromErr := model.StoredTime("from", cmp.Or(q.From, to.Add(-defaultPeriod)))
	switch err := cmp.Or(toErr, fromErr); {
	case err != nil:
		return nil, err
	case q.To.IsZero() && !from.Before(to):
		return nil, model.InvalidField("from", "must be in the past unless you also set an end time (got %s)", words.Time(from))
	case !from.Before(to):
		return nil, model.InvalidField("to", "end time (%s) must be after start time (%s)", words.ExactTime(to), words.ExactTime(from))
	case to.Unix() <= 0:
		return nil, model.InvalidField("to", "must be after 1970 (got %s)", words.Time(to))
	}

	// Work in seconds, because a time.Duration overflows at 292 years.
	first := max(0, from.Unix())
	seconds := to.Unix() - first
	steps := int64(max(1, min(maxSteps, maxLoadCells/max(1, lanes))))
	step := max(1, cmp.Or(q.StepSeconds, seconds/defaultSteps), (seconds+steps-1)/steps)
	step = (step + 59) / 60 * 60 // whole minutes
	return &window{from: time.Unix(first-first%step, 0).UTC(), to: to, now: now.UTC(), stepSeconds: step}, nil
}

// overlaps reports whether a span overlaps the window. A span whose until is zero never ends.
func (w *window) overlaps(from, until time.Time) bool {
	return from.Before(w.to) && (until.IsZero() || until.After(w.from))
}

// query builds one timeline.
type query struct {
	timeline.Query
	Reader
	*window
	store *Store
	view  state.View
	lanes laneCache
	hosts map[string]*timeline.NodeLanes // keyed by node ID
}

// Timeline answers a query from memory. q.Node and q.Instance must be IDs. An invalid period is an error with
// CodeInvalid.
func (s *Store) Timeline(view state.View, now time.Time, q timeline.Query, reader Reader) (*timeline.Timeline, error) {
	s.Observe(view, now)

	b := &query{
		Query:  q,
		Reader: reader,
		store:  s,
		view:   view,
		lanes:  laneCache{view, map[string]lanes{}},
		hosts:  map[string]*timeline.NodeLanes{},
	}

	count := 0
	for n := range view.Nodes() {
		// A query for one instance gets only the lanes of its runs, which addRuns adds.
		if q.Instance == "" && (q.Node == "" || q.Node == n.ID) && len(b.lanes.of(n.ID)) > 0 {
			count += len(b.lanes.of(n.ID))
			b.addLanes(n.ID, n.Name, "", slices.Collect(maps.Keys(b.lanes.of(n.ID))))
		}
	}

	var err error
	if b.window, err = newWindow(q, now, count); err != nil {
		return nil, err
	}

	s.mu.RLock()
	defer s.mu.RUnlock()

	answer := &timeline.Timeline{
		From:        b.from,
		To:          b.to,
		Now:         b.now,
		StepSeconds: b.stepSeconds,
		OmittedRuns: b.addRuns(),
	}

	b.addOutages()
	b.addReservations()
	for _, h := range b.hosts {
		b.completeLanes(h)
		answer.Hosts = append(answer.Hosts, *h)
	}

	slices.SortFunc(answer.Hosts, func(x, y timeline.NodeLanes) int { return cmp.Or(cmp.Compare(x.Name, y.Name), cmp.Compare(x.ID, y.ID)) })
	return answer, nil
}

// addLanes adds a node and the given lanes to the timeline, unless they're already there. name and gpuType are
// fallbacks for a node or GPU that's no longer in the state.
func (b *query) addLanes(node, name, gpuType string, indexes []int) *timeline.NodeLanes {
	h := b.hosts[node]
	if h == nil {
		h = &timeline.NodeLanes{ID: node, Name: name, IsRemoved: true}
		if n := b.view.Node(node); n != nil {
			h.Name = n.Name
			h.IsRemoved = false
		}
		b.hosts[node] = h
	}

	for _, index := range indexes {
		if at, found := findLane(h, index); !found {
			h.Lanes = slices.Insert(h.Lanes, at, timeline.Lane{Index: index, Type: gpuType})
		}
	}
	return h
}

func findLane(h *timeline.NodeLanes, index int) (at int, found bool) {
	return slices.BinarySearchFunc(h.Lanes, index, func(l timeline.Lane, index int) int { return cmp.Compare(l.Index, index) })
}

// onLanes returns those of indexes that are among the node's lanes in the timeline. h may be nil.
func onLanes(h *timeline.NodeLanes, indexes []int) (shown []int) {
	if h == nil {
		return nil
	}
	for _, index := range indexes {
		if _, found := findLane(h, index); found {
			shown = append(shown, index)
		}
	}
	return shown
}

// completeLanes fills in the load of each of a node's lanes, and the current details of their GPUs.
func (b *query) completeLanes(h *timeline.NodeLanes) {
	latest, n := b.store.samples[h.ID], b.view.Node(h.ID)
	for i := range h.Lanes {
		lane := &h.Lanes[i]
		lane.Load, lane.LoadMin, lane.LoadMax = splitCells(b.store.loadOf(laneKey{h.ID, lane.Index}, b.window))
		if latest.isFresh(b.now) {
			if percent, ok := latest.percent[lane.Index]; ok {
				lane.LoadNow = new(int(percent))
			}
		}

		if d := b.lanes.of(h.ID)[lane.Index]; d != nil && n != nil {
			lane.UUID = d.UUID
			lane.Type = d.Type
			lane.Rate, _ = billing.FindGPUPrice(b.view, d)
			lane.IsFree = outageOfNode(b.view, n).Kind == "" && state.WithReservation(b.view, d).State == gpu.Free
		}
	}
}

func (b *query) addOutages() {
	all := b.store.allOutages()
	slices.SortFunc(all, func(x, y Outage) int { return cmp.Or(x.From.Compare(y.From), slices.Compare(x.GPUs, y.GPUs)) })
	for _, o := range all {
		if shown := onLanes(b.hosts[o.Node], o.GPUs); shown != nil && b.overlaps(o.From, o.Until) {
			// o.Rate is the price of all GPUs of the outage. The cost counts only the GPUs that the answer shows.
			o.Cost = model.Cost(o.Rate*int64(len(shown))/int64(len(o.GPUs)), cmp.Or(o.Until, b.now).Sub(o.From).Milliseconds())
			o.GPUs = shown
			b.hosts[o.Node].Outages = append(b.hosts[o.Node].Outages, o.Outage)
		}
	}
}

func (b *query) addReservations() {
	for r := range state.Reservations(b.view) {
		for _, part := range r.Hosts {
			var indexes []int
			for _, uuid := range part.GPUs {
				if index, ok := b.lanes.of(part.Node).indexOf(b.view.Device(uuid)); ok {
					indexes = append(indexes, index)
				}
			}

			slices.Sort(indexes)
			shown := timeline.LaneReservation{
				ID:    r.ID,
				Name:  r.Name,
				GPUs:  onLanes(b.hosts[part.Node], slices.Compact(indexes)),
				From:  r.From,
				Until: r.Until,
			}
			if b.CanSee(r.Workspace) {
				shown.User = r.User
				shown.Workspace = r.Workspace
			}

			if h := b.hosts[part.Node]; shown.GPUs != nil {
				h.Reservations = append(h.Reservations, shown)
			}
		}
	}
}
