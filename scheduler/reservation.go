package scheduler

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"berth/model"
	"berth/state"
	"berth/state/fit"
)

// reservation keeps resources of a host free for a run that fits nowhere now. Otherwise smaller runs would take
// everything that becomes free, and the run would wait forever. Other runs get these resources only if they surely end
// before the waiting run can start (backfill).
type reservation struct {
	hostIndex  int  // in round.hosts
	unreserved host // the host without the reservation
	earliest   *earliestStart
	milli      int // thousandths of each reserved device
	// spare is the capacity that runs without a known end may use: what will be free on the host after the waiting run
	// has started.
	spare fit.Capacity
}

// earliestStart describes the earliest start of a run on a host.
type earliestStart struct {
	start     time.Time     // by this time the run fits at the latest; zero: unknown
	reserved  []int         // indexes of the devices to hold back
	expected  []int         // indexes of the devices that the run will probably get; the same as reserved if start is known
	free      freeResources // what the run needs and the host has free now
	remaining fit.Capacity  // free capacity of the host beside the run, once the run has started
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

// maxReservations returns how many runs may have a reservation: one for each four hosts, at
// least 1 and at most 4. While a host is reserved, on average half of it stays idle. With a
// reservation for each waiting run, a long queue would stop the cluster.
func maxReservations(hosts int) int { return min(4, max(1, hosts/4)) }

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

// releaseForecast has the runs of a host in the order of their ends. It is valid until the host
// changes.
type releaseForecast struct {
	allocations []allocation
	starts      map[Request]*earliestStart // cache by Request.withoutOwner; nil value: the run never fits
}

// maxCachedStarts is the size at which the cache of a host is cleared.
const maxCachedStarts = 64

// earliestStartFor returns the earliest start of a run on a host, with preemption if that
// helps; nil: the run can't start there.
func (h *host) earliestStartFor(view state.View, now time.Time, d *demand) *earliestStart {
	if !h.isBlockedByRunsOnly(d) {
		return nil
	}
	e := h.startWithoutPreemption(view, d) // also fills h.forecast
	return cmp.Or(h.startWithPreemption(d, now), e)
}

// isBlockedByRunsOnly reports whether a run would fit on the host if no other run were there.
func (h *host) isBlockedByRunsOnly(d *demand) bool {
	c := d.candidateOn(h)
	return canEverFit(c) && schedulableFilter.passes(c) && sharedDirFilter.passes(c)
}

// startWithoutPreemption returns the earliest start after other runs have ended by themselves;
// nil: there is none.
func (h *host) startWithoutPreemption(view state.View, d *demand) *earliestStart {
	if h.forecast == nil || len(h.forecast.starts) > maxCachedStarts {
		h.forecast = &releaseForecast{allocationsOn(view, h), map[Request]*earliestStart{}}
	}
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
	later, hasPreempted := h.clone(), false
	if d.fitsOn(h) { // true for a gang member that waits for the other members
		e := h.newEarliestStart(&later, d)
		e.start = time.Unix(0, 0)
		return e
	}
	for i := range h.forecast.allocations {
		a := &h.forecast.allocations[i]
		later.release(a)
		hasPreempted = hasPreempted || a.run.StopReason == model.ReasonPreempted
		if !d.fitsOn(&later) {
			continue
		}
		e := h.newEarliestStart(&later, d)
		if a.endsBy.IsZero() { // it is unknown which devices get free, so hold back the devices that are free now
			present, expected := h.clone(), e.expected
			e = h.newEarliestStart(&present, d)
			e.expected = expected
		}
		e.start, e.byPreemption = a.endsBy, hasPreempted && isEnding(a.run)
		return e
	}
	return nil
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

// findReservation returns the best reservation for a run that fits nowhere now; nil: there is
// none, or too many runs have a reservation. Reservations by preemption don't count, since they
// are short.
func (r *round) findReservation(d *demand) *reservation {
	count := 0
	for _, res := range r.reservations {
		count += boolToInt(!res.earliest.byPreemption)
	}
	isFull := count >= maxReservations(len(r.hosts))
	if isFull && !d.request.HasReservation && !r.hasPreemptibleRuns() {
		return nil
	}
	bestHost, best := -1, (*earliestStart)(nil)
	for i := range r.hosts {
		h := &r.hosts[i]
		if r.reservationOn(h) != nil {
			continue
		}
		e := h.earliestStartFor(r.view, r.now, d)
		if e == nil || isFull && !e.byPreemption {
			continue
		}
		if best == nil || e.isBetterThan(best) {
			bestHost, best = i, e
		}
	}
	if best == nil {
		return nil
	}
	return &reservation{hostIndex: bestHost, unreserved: r.hosts[bestHost].clone(), earliest: best, milli: d.milli, spare: best.remaining}
}

// reservationOn returns the reservation on a host, or nil.
func (r *round) reservationOn(h *host) *reservation {
	return reservationAt(r.reservations, h.index)
}

// applyReservation removes the reserved part from the host that other runs see.
func (r *round) applyReservation(res *reservation) {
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

// backfill finds a reservation whose resources the run may use, because the run ends before the reservation starts. If
// the run would end too late, blocking is a reservation without which the run would fit.
func (r *round) backfill(d *demand) (found *reservation, chosen []int, blocking *reservation) {
	end := r.now.Add(d.request.TimeLimit)
	for _, res := range r.reservations {
		candidate := d.candidateOn(&res.unreserved)
		if firstFailedFilter(candidate) != nil {
			continue
		}
		if d.request.TimeLimit > 0 && !end.After(res.earliest.start) {
			return res, chooseDevices(candidate), nil
		}
		blocking = res
	}
	return nil, nil, blocking
}

// reasonForOthers explains to the owner of another run why it waits. It doesn't name the run
// with the reservation, which may be in another workspace.
func (res *reservation) reasonForOthers(now time.Time) *Reason {
	text := fmt.Sprintf("it would fit on %s, but the place is reserved for a run before it in the queue", res.unreserved.node.Name)
	if start := res.earliest.start; start.After(now) {
		text += "; it could start there now with a max duration that ends before " + start.Format(timeFormat)
	}
	return &Reason{Code: CodeWaitingForTurn, Message: text}
}

// reason returns the message for the owner of the run: the reserved host, the missing resource, and the
// latest start.
func (res *reservation) reason(d *demand, now time.Time) *Reason {
	code, needed, free := d.missing(&res.earliest.free)
	is, are := "is", "are being"
	if d.request.Run == "" { // a dry run
		is, are = "would be", "would be"
	}
	text, end := fmt.Sprintf("%s %s reserved for it until %s", res.unreserved.node.Name, is, needed), ""
	if start := res.earliest.start; start.After(now) {
		end = ", at the latest " + start.Format(timeFormat)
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
		return CodeWaitingForCPU, cores(wanted.CPUMilli) + " " + isOrAre(wanted.CPUMilli == 1000) + " free there", " (now " + cores(free.cpu) + ")"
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

const timeFormat = "2006-01-02 15:04 UTC"
