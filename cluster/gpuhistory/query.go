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

// Reader describes the user who is reading a timeline, and supplies details that the history doesn't have.
type Reader struct {
	// CanSee reports whether the user may see the details of a workspace's runs and reservations.
	CanSee func(workspaceID string) bool
	// LatestEnd returns the time by which an active run will have ended, or the zero time if that's unknown.
	LatestEnd func(*model.Run) time.Time
}

// window is the period that a timeline covers.
type window struct {
	from, to, now time.Time
	stepSeconds   int64 // the time that each load value covers; a multiple of 60
}

// newWindow returns the window for q, with defaults and limits applied. laneCount is the number of lanes to show.
func newWindow(q timeline.Query, now time.Time, laneCount int) (*window, error) {
	to, err := model.StoredTime("to", cmp.Or(q.To, now))
	if err != nil {
		return nil, err
	}
	from, err := model.StoredTime("from", cmp.Or(q.From, to.Add(-defaultPeriod)))
	if err != nil {
		return nil, err
	}

	switch {
	case q.To.IsZero() && !from.Before(to):
		return nil, model.InvalidField("from", "must be in the past unless you also set an end time (got %s)",
			words.Time(from))
	case !from.Before(to):
		return nil, model.InvalidField("to", "end time (%s) must be after start time (%s)",
			words.ExactTime(to), words.ExactTime(from))
	case to.Unix() <= 0:
		return nil, model.InvalidField("to", "must be after 1970 (got %s)", words.Time(to))
	}

	// Work in seconds, because a time.Duration overflows at 292 years.
	start := max(0, from.Unix())
	seconds := to.Unix() - start

	// Use the requested step, unless that would make the response too large.
	cellsPerLane := maxLoadCells / max(1, laneCount)
	stepLimit := max(1, min(maxSteps, cellsPerLane))
	shortestStep := ceilDiv(seconds, int64(stepLimit))
	requestedStep := cmp.Or(q.StepSeconds, seconds/defaultSteps)
	step := max(1, requestedStep, shortestStep)
	step = ceilDiv(step, 60) * 60 // round up to whole minutes

	start -= start % step // align the window to a step boundary
	return &window{from: time.Unix(start, 0).UTC(), to: to, now: now.UTC(), stepSeconds: step}, nil
}

// overlaps reports whether a span overlaps the window. A span whose until is zero never ends.
func (w *window) overlaps(from, until time.Time) bool {
	return from.Before(w.to) && (until.IsZero() || until.After(w.from))
}

// builder builds the timeline that answers one query.
type builder struct {
	timeline.Query
	Reader
	*window
	store *Store
	view  state.View
	lanes laneCache
	nodes map[string]*timeline.NodeLanes // keyed by node ID
}

// Timeline answers a query from memory. q.Node and q.Instance must be IDs. An invalid period is an error with
// CodeInvalid.
func (s *Store) Timeline(view state.View, now time.Time, q timeline.Query, reader Reader) (*timeline.Timeline, error) {
	s.Observe(view, now) // bring the history up to date with view

	b := &builder{
		Query:  q,
		Reader: reader,
		store:  s,
		view:   view,
		lanes:  laneCache{view, map[string]lanes{}},
		nodes:  map[string]*timeline.NodeLanes{},
	}

	// Start with a lane for every GPU on the selected nodes. A query for one instance skips this, because it shows
	// only the lanes of the instance's runs, which addRuns adds below.
	laneCount := 0
	if q.Instance == "" {
		for n := range view.Nodes() {
			if q.Node != "" && q.Node != n.ID {
				continue
			}
			if lanes := b.lanes.of(n.ID); len(lanes) > 0 {
				laneCount += len(lanes)
				b.addLanes(n.ID, n.Name, "", slices.Collect(maps.Keys(lanes)))
			}
		}
	}

	w, err := newWindow(q, now, laneCount)
	if err != nil {
		return nil, err
	}
	b.window = w

	s.mu.RLock()
	defer s.mu.RUnlock()

	omitted := b.addRuns()
	b.addOutages()
	b.addReservations()

	result := &timeline.Timeline{
		From:        b.from,
		To:          b.to,
		Now:         b.now,
		StepSeconds: b.stepSeconds,
		OmittedRuns: omitted,
	}
	for _, nodeLanes := range b.nodes {
		b.completeLanes(nodeLanes)
		result.Nodes = append(result.Nodes, *nodeLanes)
	}
	slices.SortFunc(result.Nodes, func(x, y timeline.NodeLanes) int {
		return cmp.Or(cmp.Compare(x.Name, y.Name), cmp.Compare(x.ID, y.ID))
	})
	return result, nil
}

// addLanes adds a node and the given lanes to the timeline, unless they're already there. name and gpuType are
// fallbacks for a node or GPU that's no longer in the state.
func (b *builder) addLanes(node, name, gpuType string, indexes []int) *timeline.NodeLanes {
	nodeLanes := b.nodes[node]
	if nodeLanes == nil {
		nodeLanes = &timeline.NodeLanes{ID: node, Name: name, IsRemoved: true}
		if n := b.view.Node(node); n != nil {
			nodeLanes.Name = n.Name
			nodeLanes.IsRemoved = false
		}
		b.nodes[node] = nodeLanes
	}

	for _, index := range indexes {
		if at, found := findLane(nodeLanes, index); !found {
			nodeLanes.Lanes = slices.Insert(nodeLanes.Lanes, at, timeline.Lane{Index: index, Type: gpuType})
		}
	}
	return nodeLanes
}

// findLane returns the position of a lane in the node's sorted list, or the position at which to insert it.
func findLane(nodeLanes *timeline.NodeLanes, index int) (at int, found bool) {
	return slices.BinarySearchFunc(nodeLanes.Lanes, index, func(l timeline.Lane, index int) int {
		return cmp.Compare(l.Index, index)
	})
}

// shownLanes filters indexes down to the lanes that the timeline shows for a node. It returns nil if nodeLanes is nil.
func shownLanes(nodeLanes *timeline.NodeLanes, indexes []int) (shown []int) {
	if nodeLanes == nil {
		return nil
	}
	for _, index := range indexes {
		if _, found := findLane(nodeLanes, index); found {
			shown = append(shown, index)
		}
	}
	return shown
}

// completeLanes fills in the load of each of a node's lanes, and the current details of their GPUs.
func (b *builder) completeLanes(nodeLanes *timeline.NodeLanes) {
	latest := b.store.samples[nodeLanes.ID]
	n := b.view.Node(nodeLanes.ID)
	for i := range nodeLanes.Lanes {
		lane := &nodeLanes.Lanes[i]
		cells := b.store.loadOf(laneKey{nodeLanes.ID, lane.Index}, b.window)
		lane.Load, lane.LoadMin, lane.LoadMax = splitCells(cells)
		if latest.isFresh(b.now) {
			if percent, ok := latest.percent[lane.Index]; ok {
				lane.LoadNow = new(int(percent))
			}
		}

		if d := b.lanes.of(nodeLanes.ID)[lane.Index]; d != nil && n != nil {
			lane.UUID = d.UUID
			lane.Type = d.Type
			lane.Rate, _ = billing.FindGPUPrice(b.view, d) // zero if the GPU has no price
			nodeAcceptsRuns := outageOfNode(b.view, n).Kind == noOutage
			lane.IsFree = nodeAcceptsRuns && state.WithReservation(b.view, d).State == gpu.Free
		}
	}
}

// addOutages adds the outages that overlap the window to the lanes already in the timeline.
func (b *builder) addOutages() {
	outages := b.store.allOutages()
	slices.SortFunc(outages, func(x, y Outage) int {
		return cmp.Or(x.From.Compare(y.From), slices.Compare(x.GPUs, y.GPUs))
	})

	for _, o := range outages {
		nodeLanes := b.nodes[o.Node]
		shown := shownLanes(nodeLanes, o.GPUs)
		if shown == nil || !b.overlaps(o.From, o.Until) {
			continue
		}

		// o.Rate covers all of the outage's GPUs, but the cost counts only those that the timeline shows.
		rate := o.Rate * int64(len(shown)) / int64(len(o.GPUs))
		until := cmp.Or(o.Until, b.now)
		o.Cost = model.Cost(rate, until.Sub(o.From).Milliseconds())
		o.GPUs = shown
		nodeLanes.Outages = append(nodeLanes.Outages, o.Outage)
	}
}

// addReservations adds reservations to the lanes already in the timeline. It says who a reservation is for only if the
// reader can see its workspace.
func (b *builder) addReservations() {
	for r := range state.Reservations(b.view) {
		for _, part := range r.Nodes {
			var indexes []int
			for _, uuid := range part.GPUs {
				device := b.view.Device(uuid)
				if index, ok := b.lanes.of(part.Node).indexOf(device); ok {
					indexes = append(indexes, index)
				}
			}
			slices.Sort(indexes)
			indexes = slices.Compact(indexes)

			nodeLanes := b.nodes[part.Node]
			shown := timeline.LaneReservation{
				ID:    r.ID,
				Name:  r.Name,
				GPUs:  shownLanes(nodeLanes, indexes),
				From:  r.From,
				Until: r.Until,
			}
			if b.CanSee(r.Workspace) {
				shown.User = r.User
				shown.Workspace = r.Workspace
			}

			if shown.GPUs != nil {
				nodeLanes.Reservations = append(nodeLanes.Reservations, shown)
			}
		}
	}
}
