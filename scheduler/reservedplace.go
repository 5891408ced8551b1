package scheduler

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/fit"
)

// reservedPlace differs from the model.Reservation of an admin (calendar.go). A reserved place keeps
// resources of a host free for a run that fits nowhere now. Otherwise smaller runs would take everything that becomes
// free, and the run would wait forever. gap.go says when a place is reserved, and backfill.go says which other runs may
// use the place.
type reservedPlace struct {
	request    *Request // of the waiting run
	hostIndex  int      // in round.hosts
	unreserved host     // the host without the reserved place
	earliest   *earliestStart
	milli      int // thousandths of each reserved device
	// spare is the capacity that runs without a known end may use: what will be free on the host after the waiting run
	// has started.
	spare  fit.Capacity
	room   *sliceRoom // if not nil, the reserved place is room for a new MIG slice; unreserved, milli and spare are unused then
	isOwn  bool       // see markOwnPlace
	isGang bool
}

// earliestStart describes the earliest start of a run on a host.
type earliestStart struct {
	start     time.Time     // by this time the run fits at the latest; zero: unknown
	reserved  []int         // indexes of the devices to hold back
	expected  []int         // indexes of the devices that the run will probably get; the same as reserved if start is known
	free      freeResources // what the run needs and the host has free now
	remaining fit.Capacity  // free capacity of the host beside the run, once the run has started
	blockers  []*allocation // runs that must end by themselves first
	// victims are the ids of the runs that must still be preempted. byPreemption is true if runs are or were preempted
	// for this start. maxVictimPriority is the highest priority among the victims.
	victims           []string
	byPreemption      bool
	maxVictimPriority int
}

// freeResources is the part of a run's needs that a host has free.
type freeResources struct{ devices, cpu, memory int64 }

func (f freeResources) compare(o freeResources) int {
	return cmp.Or(cmp.Compare(f.devices, o.devices), cmp.Compare(f.cpu, o.cpu), cmp.Compare(f.memory, o.memory))
}

// maxReservedPlaces returns how many runs may have a reserved place: one for each four hosts, at least 1 and at most 4.
// While a host is reserved, on average half of it stays idle. With a reserved place for each waiting run, a long queue
// would stop the cluster.
func maxReservedPlaces(hosts int) int { return min(4, max(1, hosts/4)) }

// maxVainSearches limits how often a round searches all hosts for a place and then reserves nothing. Among runs without
// an end, each different request in the queue would cause such a search.
const maxVainSearches = 64

// isBetterThan prefers the earlier known start, then fewer and less important victims, then the
// host that has more free already. No other run gets the free resources of a reserved host. So a later round
// chooses the same host again, or a better host, and the run starts in the end.
func (e *earliestStart) isBetterThan(other *earliestStart) bool {
	if known := !e.start.IsZero(); known != !other.start.IsZero() {
		return known
	}
	return cmp.Or(
		e.start.Compare(other.start),
		cmp.Compare(boolToInt(len(e.victims) > 0), boolToInt(len(other.victims) > 0)),
		cmp.Compare(e.maxVictimPriority, other.maxVictimPriority),
		cmp.Compare(len(e.victims), len(other.victims)),
		other.free.compare(e.free),
	) < 0
}

// releaseForecast has the runs of a host in the order in which they are expected to end. The forecast is valid until
// the host changes, and at most for maxForecastAge, because the order depends on the time.
type releaseForecast struct {
	at          time.Time
	allocations []allocation
	starts      map[Request]*earliestStart // cache by Request.withoutOwner; nil value: the run never fits
}

const (
	maxForecastAge  = 10 * time.Second
	maxCachedStarts = 64 // size at which the cache of a host is cleared
)

// forecastOf returns the forecast of a host, and stores it in h.forecast.
func (r *round) forecastOf(h *host) *releaseForecast {
	if f := h.forecast; f != nil && len(f.starts) <= maxCachedStarts && r.now.Sub(f.at).Abs() < maxForecastAge {
		return f
	}
	allocations := r.allocationsOn(h)
	for _, k := range r.keptPlaces {
		if k.hostIndex == h.index {
			allocations = append(allocations, k.allocation)
		}
	}
	for _, d := range r.started[h.node.ID] { // without these runs, the next large run would get no place, and later runs would pass
		if run := r.view.Run(d.Run); run != nil {
			a := newAllocation(r.view, h, run, d.Devices, r.now)
			a.run.Preemptible = false // the state can stop only active runs
			allocations = append(allocations, a)
		}
	}
	slices.SortStableFunc(allocations, func(a, b allocation) int {
		return cmp.Or(cmp.Compare(a.neededWait(r.now), b.neededWait(r.now)), cmp.Compare(boolToInt(b.hasEnd()), boolToInt(a.hasEnd())), a.endsBy.Compare(b.endsBy))
	})
	h.forecast = &releaseForecast{r.now, allocations, map[Request]*earliestStart{}}
	return h.forecast
}

// earliestStartOn returns the earliest start of a run on a host, with preemption if that
// helps; nil: the run can't start there.
func (r *round) earliestStartOn(h *host, d *demand) *earliestStart {
	if !h.isBlockedByRunsOnly(d) {
		return nil
	}
	e := r.startWithoutPreemption(h, d) // also fills h.forecast
	return cmp.Or(h.startWithPreemption(d, r.now), e)
}

// isBlockedByRunsOnly reports whether a run would fit on the host if no other run were there.
// It ignores faults and drains of GPUs, imported images and reservations.
func (h *host) isBlockedByRunsOnly(d *demand) bool {
	c := d.candidateOn(h)
	return canEverFit(c) && schedulableFilter.passes(c) && sharedDirFilter.passes(c)
}

// startWithoutPreemption returns the earliest start after other runs have ended by themselves;
// nil: there is none.
func (r *round) startWithoutPreemption(h *host, d *demand) *earliestStart {
	r.forecastOf(h)
	key := d.request.withoutOwner()
	e, known := h.forecast.starts[key]
	if !known {
		e = h.findEarliestStart(d)
		h.forecast.starts[key] = e
	}
	return e
}

// findEarliestStart simulates the ends of the host's runs, one after another, until the new run fits; nil: it never
// fits.
func (h *host) findEarliestStart(d *demand) *earliestStart {
	later, hasPreempted := h.afterTests(), false
	if d.fitsOn(&later) { // the run waits for a test, or for the other members of its gang
		e := h.newEarliestStart(&later, d)
		e.start = time.Unix(0, 0)
		return e
	}
	var ended []*allocation
	for i := range h.forecast.allocations {
		a := &h.forecast.allocations[i]
		later.release(a)
		ended, hasPreempted = append(ended, a), hasPreempted || a.run.StopReason == model.ReasonPreempted
		later.calendar.start = a.endsBy
		if !d.fitsOn(&later) {
			continue
		}
		start, blockers := lastEnd(ended), neededEnds(later.clone(), d, ended)
		e := h.newEarliestStart(&later, d)
		if start.IsZero() {
			e = h.startAtUnknownTime(d, e.expected)
		}
		e.start, e.blockers, e.byPreemption = start, blockers, hasPreempted && isEnding(a.run)
		return e
	}
	return nil
}

// neededEnds returns the ended runs whose resources a waiting run needs. later is the host after the ends.
func neededEnds(later host, d *demand, ended []*allocation) (needed []*allocation) {
	for _, a := range slices.Backward(ended) {
		later.occupy(a)
		if !d.fitsOn(&later) {
			later.release(a)
			needed = append(needed, a)
		}
	}
	slices.Reverse(needed)
	return needed
}

// startAtUnknownTime holds back the devices that are free now, because it is unknown which devices get free. The
// expected devices that are partly free are held back too: GPU shares would fill these devices again and again.
func (h *host) startAtUnknownTime(d *demand, expected []int) *earliestStart {
	present := h.clone()
	e := h.newEarliestStart(&present, d)
	e.expected = expected
	for _, i := range expected {
		if len(e.reserved) < d.count && h.hasRoom(i, 1) && !slices.Contains(e.reserved, i) {
			e.reserved = append(e.reserved, i)
		}
	}
	return e
}

// newEarliestStart chooses the devices of a run on later, a copy of h in a future state, and allocates the run on this
// copy. The caller sets the start time.
func (h *host) newEarliestStart(later *host, d *demand) *earliestStart {
	e := &earliestStart{free: d.freeResourcesOn(h)}
	c := d.candidateOn(later)
	e.reserved = slices.Clone(c.freeDevices)
	if len(c.freeDevices) > d.count {
		e.reserved = chooseDevices(c)
	}
	e.expected = e.reserved
	later.allocate(d, e.reserved)
	e.remaining = later.free
	return e
}

func (d *demand) freeResourcesOn(h *host) freeResources {
	r := &d.request.Resources
	return freeResources{int64(min(d.count, len(d.candidateOn(h).freeDevices))), min(r.CPUMilli, h.free.CPUMilli), min(r.MemoryMiB, h.free.MemoryMiB)}
}

// findPlaceToReserve returns the best place to reserve for a run that fits nowhere now; nil: there is none, or too many
// runs have a reserved place. Places that preemption frees don't count, because the wait is short. The caller must
// check whether the runs in the way end soon.
func (r *round) findPlaceToReserve(d *demand) *reservedPlace {
	count := 0
	for _, res := range r.reservedPlaces {
		count += boolToInt(!res.earliest.byPreemption)
	}
	isFull := count >= maxReservedPlaces(len(r.hosts)) || r.vainSearches >= maxVainSearches && !d.request.HasReservation
	if isFull && !d.request.HasReservation && !r.hasPreemptibleRuns() {
		return nil
	}
	bestHost, best := -1, (*earliestStart)(nil)
	for i := range r.hosts {
		h := &r.hosts[i]
		if r.reservedPlaceOn(h) != nil {
			continue
		}
		e := r.earliestStartOn(h, d)
		if e == nil || isFull && !e.byPreemption {
			continue
		}
		if best == nil || r.isLikelier(e, best, d.request) {
			bestHost, best = i, e
		}
	}
	if best == nil {
		return nil
	}
	return &reservedPlace{request: d.request, hostIndex: bestHost, unreserved: r.hosts[bestHost].clone(), earliest: best, milli: d.milli, spare: best.remaining}
}

// reservedPlaceOn returns the reserved place on a host, or nil.
func (r *round) reservedPlaceOn(h *host) *reservedPlace {
	return placeAt(r.reservedPlaces, h.index)
}

// applyReservedPlace removes the reserved part from the host that other runs see.
func (r *round) applyReservedPlace(res *reservedPlace) {
	h := res.unreserved.clone()
	for _, i := range res.earliest.reserved {
		h.devices[i].heldMilli += res.milli
	}
	h.free = fit.Capacity{
		CPUMilli:   min(h.free.CPUMilli, res.spare.CPUMilli),
		MemoryMiB:  min(h.free.MemoryMiB, res.spare.MemoryMiB),
		StorageMiB: min(h.free.StorageMiB, res.spare.StorageMiB),
	}
	h.updateTotals()
	r.hosts[res.hostIndex] = h
	r.markChanged(&r.hosts[res.hostIndex])
}

// findBlocking returns a reserved place that alone keeps a run off a host; nil: no reserved place blocks the run.
func (r *round) findBlocking(d *demand) (blocking *reservedPlace) {
	for _, res := range r.reservedPlaces {
		if d.fitsOn(&res.unreserved) && (blocking == nil || res.hostIndex > blocking.hostIndex) {
			blocking = res
		}
	}
	return blocking
}

// holdsNoGPU reports whether the run can use any GPU that gets free, so that no free part of a GPU is held back.
func (res *reservedPlace) holdsNoGPU(d *demand) bool {
	e := res.earliest
	return d.count == 1 && !e.byPreemption && e.free.devices == 0 && !res.unreserved.hasRoom(e.expected[0], 1)
}

// reasonForOthers returns the reason of another run that the reserved place keeps waiting. The reason doesn't name the
// run with the reserved place, which may be in another workspace.
func (res *reservedPlace) reasonForOthers(now time.Time) *Reason {
	text := fmt.Sprintf("it would fit on %s, but the place is reserved for a run before it in the queue", res.unreserved.node.Name)
	if start := res.earliest.start; start.IsZero() {
		text += "; it could start there now with a max duration"
	} else if start.After(now) {
		text += "; it could start there now with a max duration that ends before " + words.Time(start)
	}
	return &Reason{Code: CodeWaitingForTurn, Message: text}
}

// reason returns the message for the owner of the run: the reserved host, the missing resource, and the
// latest start.
func (res *reservedPlace) reason(d *demand, now time.Time) *Reason {
	code, needed, free := d.missing(&res.earliest.free)
	is, are := "is", "are being"
	if d.request.Run == "" { // a dry run
		is, are = "would be", "would be"
	}
	text, end := fmt.Sprintf("%s %s reserved for it until %s", res.unreserved.node.Name, is, needed), ""
	if start := res.earliest.start; start.After(now) {
		end = ", at the latest " + words.Time(start)
	}
	if slices.ContainsFunc(res.earliest.expected, func(i int) bool { return res.unreserved.node.Devices[i].IsBeingTested() }) {
		end += "; GPUs there are being tested"
	}
	if res.earliest.byPreemption {
		end += "; runs with a lower priority " + are + " stopped for it"
	}
	return &Reason{Code: code, Message: text + free + end, Summary: text + end}
}

// missing returns the first resource of which a host has too little free: the code, the condition for a
// start, such as "2 GPUs are free there", and the free amount, such as " (now 1)".
func (d *demand) missing(free *freeResources) (code Code, needed, now string) {
	wanted := &d.request.Resources
	switch {
	case free.devices < int64(d.count):
		return CodeWaitingForGPU, fmt.Sprintf("%d %s %s free there", d.count, kindText(d, d.count), isOrAre(d.count == 1)), fmt.Sprintf(" (now %d)", free.devices)
	case free.cpu < wanted.CPUMilli:
		return CodeWaitingForCPU, words.Cores(wanted.CPUMilli) + " " + isOrAre(wanted.CPUMilli == 1000) + " free there", " (now " + words.Cores(free.cpu) + ")"
	case free.memory < wanted.MemoryMiB:
		return CodeWaitingForMemory, memory(wanted.MemoryMiB) + " is free there", " (now " + memory(free.memory) + ")"
	}
	return CodeWaitingForStorage, storage(wanted.StorageMiB) + " is free there", ""
}

func isOrAre(isSingular bool) string {
	if isSingular {
		return "is"
	}
	return "are"
}
