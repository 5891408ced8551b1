package scheduler

import (
	"cmp"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/scheduler/queue"
	"berth/scheduler/score"
	"berth/state"
	"berth/state/fit"
)

// Planner suggests a node and GPUs for each pending run. The state checks each suggestion again.
type Planner struct {
	mu       sync.Mutex
	cache    hostCache
	scores   score.Scorer
	mixIndex uint64 // log index at which scores.Mix (the statistics of requests) was computed
	waits    waitCache

	latestOutlook atomic.Pointer[outlook] // of Queue; never changed, and without a reader
}

func NewPlanner() *Planner { return &Planner{} }

// Suggest returns suggestions for the waiting runs, in the order of the queue. It stops after maxRoundPlacements placed
// runs. The view of the next call must include the log entries with these suggestions; otherwise that call suggests the
// same nodes and GPUs again. The planner is locked during the iteration, so the loop's body must not wait for a log
// entry.
func (p *Planner) Suggest(view state.View, now time.Time, waiting []*model.Run) iter.Seq2[*model.Run, state.Suggestion] {
	return func(yield func(*model.Run, state.Suggestion) bool) {
		if len(waiting) == 0 {
			return
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		p.cache.update(view, &p.scores)
		p.updateMix(view)
		r := newRound(view, now, p.cache.hosts, &p.scores)
		defer p.resetHosts(r)
		r.holdKeptPlaces()
		r.placeHolders(waiting)
		placed := 0
		for i, run := range waiting {
			if placed >= maxRoundPlacements && (run.Group == "" || run.Group != waiting[i-1].Group) {
				return
			}
			request := RequestForRun(view, run)
			d := r.placeNext(&request)
			if d.Node != "" {
				placed++
			}
			s := newSuggestion(d)
			s.Blockers = r.blockersToTell(run, &request, &d)
			if !yield(run, s) {
				return
			}
		}
	}
}

// resetHosts marks the hosts that a round has changed as stale, so that the next update of the cache drops the round's
// placements and reserved places.
func (p *Planner) resetHosts(r *round) {
	for _, node := range r.changedNodes {
		p.cache.stale[node] = true
	}
}

// updateMix counts the requests of all runs again, once the log has grown by about as many
// entries as there are requests.
func (p *Planner) updateMix(view state.View) {
	index := view.Index()
	if len(p.cache.hosts) < 2 || p.scores.Mix != nil && index >= p.mixIndex && index-p.mixIndex < uint64(score.MinRequests+p.scores.Mix.Total()) {
		return
	}
	p.scores.Mix, p.mixIndex = countRequests(view), index
}

func newSuggestion(d Decision) state.Suggestion {
	if d.Reason == nil {
		return state.Suggestion{Node: d.Node, Devices: d.Devices, IsBackfill: d.IsBackfill}
	}
	s := d.Preparation
	s.Reason, s.Message = string(d.Reason.Code), cmp.Or(d.Reason.Summary, d.Reason.Message)
	s.Impossible, s.PlaceReserved = d.Reason.Final() && d.Reason.Code != CodeNoMatchingNode, d.HasReservation
	return s
}

func nodeInfoFromState(view state.View, n *model.Node) NodeInfo {
	var devices []gpu.Device
	for d := range view.NodeDevices(n.ID) {
		devices = append(devices, *d)
	}
	node := newNodeInfo(n, devices, state.UsedCapacity(view, n.ID))
	node.Runs = state.CountNodeRuns(view, n.ID)
	node.calendar = hostCalendar{Calendar: state.CalendarOf(view, n), now: view.At()}
	for v := range view.NodeVolumes(n.ID) {
		if v.Detached && !v.IsLost() {
			node.DetachedVolumesMiB += v.PromisedMiB()
		}
	}
	return node
}

// countRequests counts the resource requests of all active and pending runs. Long runs are counted more often than
// short runs, which matches their use of the hosts.
func countRequests(view state.View) *score.Mix {
	m := &score.Mix{}
	for n := range view.Nodes() {
		for r := range view.NodeRuns(n.ID) {
			if r.Phase.IsActive() {
				m.Add(r.Resources)
			}
		}
	}
	for r := range view.PendingRuns() {
		m.Add(r.Resources)
	}
	return m
}

// DryRun returns where up to count equal runs would be placed now, behind all waiting runs.
// Nodes with an id in without are ignored. The result ends with the first run that gets no
// place, since the next runs would wait for the same reason. Nothing is reserved.
func (p *Planner) DryRun(view state.View, request Request, count int, without []string) (decisions []Decision) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cache.update(view, &p.scores)
	p.updateMix(view)
	hosts, scores := p.cache.hosts, &p.scores
	if len(without) > 0 {
		ignored := make(map[string]bool, len(without))
		for _, node := range without {
			ignored[node] = true
		}
		hosts = slices.DeleteFunc(slices.Clone(hosts), func(h host) bool { return ignored[h.node.ID] })
		if len(hosts) == 0 {
			return []Decision{{Run: request.Run, Reason: &Reason{Code: CodeWaitingForNode, Message: "no node would be left"}}}
		}
		sortHosts(hosts)
		scores = scores.ForOtherHosts()
	}
	r := newRound(view, view.At(), hosts, scores)
	defer p.resetHosts(r)
	r.holdKeptPlaces()
	run := &model.Run{ID: request.Run, Workspace: request.Workspace, User: request.User, Priority: request.Priority, Resources: request.Resources}
	r.placeRunsAhead(queue.Eligible(view, view.At(), nil), run)
	for range count {
		d := r.place(&request)
		decisions = append(decisions, d)
		if d.Reason != nil {
			break
		}
	}
	return decisions
}

// placeRunsAhead places the runs that are before a run in the queue. eligible is the queue; the run itself may be
// missing there.
func (r *round) placeRunsAhead(eligible []*model.Run, run *model.Run) {
	if len(r.calendar.hosts) > 0 {
		r.placeHolders(queue.Sort(r.view, slices.Clone(eligible)))
	}
	for _, earlier := range queue.Ahead(r.view, eligible, run) {
		request := RequestForRun(r.view, earlier)
		r.placeNext(&request)
	}
}

// Explain returns where a run would be placed now, or why it waits. A run without an id is a
// dry run of a new run.
func Explain(view state.View, run *model.Run) Decision {
	if run.NotBefore.After(view.At()) {
		return Decision{Run: run.ID, Reason: &Reason{Code: model.ReasonRestartBackoff, Message: run.Message}}
	}
	var reason *Reason
	eligible := queue.Eligible(view, view.At(), func(r *model.Run, s state.Suggestion) {
		if r.ID == run.ID {
			reason = &Reason{Code: Code(s.Reason), Message: s.Message}
		}
	})
	if reason != nil {
		return Decision{Run: run.ID, Reason: reason}
	}
	cache, scores := hostCache{}, &score.Scorer{Mix: countRequests(view)}
	cache.update(view, scores)
	r := newRound(view, view.At(), cache.hosts, scores)
	r.holdKeptPlaces()
	r.placeRunsAhead(eligible, run)
	request := RequestForRun(view, run)
	d := r.place(&request)
	if d.Reason != nil || view.Workspace(run.Workspace) == nil {
		return d
	}
	if denial := view.CheckAdmission(run, &state.Suggestion{Node: d.Node, Devices: d.Devices}, view.At()); denial != nil {
		return Decision{Run: run.ID, Reason: &Reason{Code: Code(denial.Code), Message: denial.Message}}
	}
	return d
}

// CanMove reports whether the cluster could hold a run, or all runs of its gang, once other runs have ended. Faulty
// GPUs and nodes that take no new runs don't count. A run with a volume must fit on the node of the volume, unless the
// run fails over.
func (p *Planner) CanMove(view state.View, run *model.Run) bool {
	members := []*model.Run{run}
	if run.Group != "" {
		members = view.Gang(run.Group)
	}
	byRequest := map[Request]int{} // members of a gang differ only in the node of their volume
	for _, m := range members {
		request := RequestForRun(view, m)
		if state.FailsOver(view, m) {
			request = request.withoutVolume()
		}
		byRequest[request.withoutOwner()]++
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cache.update(view, &p.scores)
	for request, count := range byRequest {
		d := newDemand(&request)
		for i := 0; i < len(p.cache.hosts) && count > 0; i++ {
			if h := &p.cache.hosts[i]; h.node.Status == 0 && d.acceptsNode(h) {
				idle := h.withoutRuns(d)
				count -= d.maxRunsOn(&idle)
			}
		}
		if count > 0 {
			return false
		}
	}
	return true
}

// withoutRuns returns the host as if no run were there, without the GPUs whose faults keep a demand away.
func (h *host) withoutRuns(demand *demand) host {
	node := *h.node
	node.Used, node.Runs = fit.Capacity{}, 0
	node.Devices = nil
	for i, d := range h.node.Devices {
		if d.IsBeingTested() { // a test ends soon, like a run
			d.Reason = ""
		}
		if d.Holders = nil; !demand.isKeptOff(h, i) {
			node.Devices = append(node.Devices, d)
		}
	}
	node.Devices = slices.DeleteFunc(node.Devices, func(d gpu.Device) bool { return fit.DeviceStatus(&d) != 0 })
	idle := newHost(&node)
	idle.calendar = h.calendar
	idle.calendar.remove(func(fit.Occupant) bool { return true })
	return idle
}
