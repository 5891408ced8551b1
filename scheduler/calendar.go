package scheduler

import (
	"slices"
	"time"

	"berth/model"
	"berth/state"
	"berth/state/fit"
)

// A reservation (model.Reservation) sets aside specific GPUs, along with CPUs and memory, for a period of time. Its
// holder is a user or a workspace. Each node has a calendar that lists the reservations on that node (the bookings) and
// its runs (the occupants). [fit.Calendar] implements the rules. This file keeps the calendars up to date during a
// round, which is one pass over the queue.

// calendarInput holds the properties of a run that matter to reservations. The zero value means that the cluster has
// no reservations.
type calendarInput struct {
	hasReservations bool

	// workspace and user are set only if one of them holds a reservation. That way, identical runs of all other users
	// make equal requests and can share cached results.
	workspace, user string

	term fit.Term // how long the run may last

	// unbrokenUntil rules out the nodes and GPUs where a reservation would stop the run before this time.
	unbrokenUntil time.Time

	// confined is true if a concurrency limit restricts the run to the GPUs of its own active reservations, where such
	// limits don't apply.
	confined bool
}

func calendarInputOf(view state.View, run *model.Run, now time.Time) (input calendarInput) {
	for res := range state.Reservations(view) {
		input.hasReservations = true
		if res.IsHeldBy(run.Workspace, run.User) {
			input.workspace = run.Workspace
			input.user = run.User
			input.confined = view.NeedsReservation(run, now)
			break
		}
	}

	if input.hasReservations {
		input.term = state.TermOf(view, run)
	}
	return input
}

// nodeCalendar is a node's calendar at a point in time. Copies of a node share the fit.Calendar, so the methods replace
// it instead of modifying it.
type nodeCalendar struct {
	*fit.Calendar // nil if the node has no reservations
	gpuPart       fit.GPUPart
	now           time.Time

	// start is when a new run would start in a forecast. The zero value means now.
	start time.Time
}

// occupant returns the calendar entry for a new run with demand d.
func (c *nodeCalendar) occupant(d *demand) *fit.Occupant {
	input := &d.request.calendarInput
	granted := d.grant(c.gpuPart)
	return &fit.Occupant{
		Run:        d.request.Run,
		Workspace:  input.workspace,
		User:       input.user,
		End:        input.term.End(c.startOf(d)),
		StopGrace:  input.term.StopGrace,
		NeedsUntil: c.neededUntil(d),
		Uses:       fit.Capacity{CPUMilli: granted.CPUMilli, MemoryMiB: granted.MemoryMiB},
	}
}

// startOf returns when a new run would start, allowing for the transfer of its volume.
func (c *nodeCalendar) startOf(d *demand) time.Time {
	return laterTime(c.now, c.start).Add(d.request.delay)
}

// neededUntil returns the time until which a new run must go uninterrupted to be worth starting.
func (c *nodeCalendar) neededUntil(d *demand) time.Time {
	input := &d.request.calendarInput
	needsUntil := input.term.NeedsUntil(c.startOf(d))
	return laterTime(needsUntil, input.unbrokenUntil)
}

// isClearFor reports whether every reservation starts too late to keep the run off the node. This is the common case.
func (c *nodeCalendar) isClearFor(d *demand) bool {
	if c.Calendar == nil || len(c.Bookings) == 0 {
		return true
	}
	neededUntil := laterTime(c.now, c.neededUntil(d))
	return c.Bookings[0].From.After(neededUntil)
}

// allowsGPU reports whether the node's reservations allow the run to use the given GPU.
func (c *nodeCalendar) allowsGPU(d *demand, uuid string) bool {
	if d.request.calendarInput.confined {
		ownGPU := c.Calendar != nil && c.preferenceFor(c.occupant(d), uuid) == preferOwnActive
		if !ownGPU {
			return false
		}
	}
	return c.isClearFor(d) || c.CheckGPU(c.occupant(d), uuid, c.now) == nil
}

// check returns fit.CapacityReserved if the run would take reserved CPUs or memory, and 0 otherwise.
func (c *nodeCalendar) check(d *demand) fit.Problems {
	if !c.isClearFor(d) && c.CheckCapacity(c.occupant(d), c.now) != nil {
		return fit.CapacityReserved
	}
	return 0
}

// add records a newly placed run. It does nothing on a node without reservations.
func (c *nodeCalendar) add(d *demand) {
	if c.Calendar != nil {
		c.setRuns(append(slices.Clip(c.Runs), *c.occupant(d)))
	}
}

// restore copies a removed run back from the original calendar.
func (c *nodeCalendar) restore(original *fit.Calendar, run string) {
	if c.Calendar == nil {
		return
	}
	i := slices.IndexFunc(original.Runs, func(o fit.Occupant) bool { return o.Run == run })
	if i >= 0 {
		c.setRuns(append(slices.Clip(c.Runs), original.Runs[i]))
	}
}

func (c *nodeCalendar) setRuns(runs []fit.Occupant) {
	c.Calendar = &fit.Calendar{Total: c.Total, Bookings: c.Bookings, Runs: runs}
}

// remove removes the runs for which isGone returns true.
func (c *nodeCalendar) remove(isGone func(fit.Occupant) bool) {
	if c.Calendar != nil {
		c.setRuns(slices.DeleteFunc(slices.Clone(c.Runs), isGone))
	}
}

// findStop returns when someone else's reservation will stop run by taking one of its GPUs, or the zero time if none
// will. placed is when the run is placed. Reservations that have ended by then don't count.
func (c *nodeCalendar) findStop(run *model.Run, placed time.Time) time.Time {
	if c.Calendar == nil {
		return time.Time{}
	}

	for _, b := range c.Bookings {
		if !b.Until.After(placed) || b.Reservation.IsHeldBy(run.Workspace, run.User) {
			continue
		}
		for _, held := range run.Devices {
			if slices.Contains(b.Host.GPUs, held.UUID) {
				return b.From
			}
		}
	}
	return time.Time{}
}

// countReservedGPUs returns the number of free, matching GPUs that the run can't use because of reservations.
func (c candidate) countReservedGPUs() (count int) {
	for i := range c.node.devices {
		info := &c.node.info.Devices[i].Info
		free := c.demand.matches(info) && c.node.canHold(i, c.demand.milli)
		if free && !c.node.calendar.allowsGPU(c.demand, info.UUID) {
			count++
		}
	}
	return count
}

// calendarFilter rejects nodes whose free CPUs or memory are set aside for a reservation.
var calendarFilter = &filter{
	code:     CodeWaitingForReservation,
	problems: fit.CapacityReserved,
	describe: func(candidate) string { return "has free CPUs or memory set aside for a reservation" },
}

// roundCalendar is the reservation state of a round.
type roundCalendar struct {
	nodes           []int               // indexes of the nodes that have reservations
	holderDecisions map[string]Decision // decisions made by placeReservationHolders, keyed by run ID
	reasons         map[Request]*Reason // cached results of explainReservation, keyed by Request.fitKey
}

// initCalendar finds the nodes that have reservations and sets their calendars to the round's time.
func (r *round) initCalendar() {
	r.calendar = roundCalendar{holderDecisions: map[string]Decision{}, reasons: map[Request]*Reason{}}
	for res := range state.Reservations(r.view) {
		for _, reserved := range res.Nodes {
			i, ok := findNode(r.nodes, reserved.Node)
			if !ok || r.nodes[i].calendar.Calendar == nil || slices.Contains(r.calendar.nodes, i) {
				continue
			}

			r.nodes[i].calendar.now = r.now
			r.nodes[i].forecast = nil // the cached starts depend on the calendar's time
			r.calendar.nodes = append(r.calendar.nodes, i)
		}
	}
}
