package scheduler

import (
	"slices"
	"time"

	"berth/model"
	"berth/state"
	"berth/state/fit"
)

// A reservation (model.Reservation) keeps certain GPUs, with cores and memory, for a holder during a period. The holder
// is a user or a workspace. The calendar of a node has its reservations and its runs, the occupants. [fit.Calendar] has
// the rules; this file keeps the calendars up to date while a round (one pass over the queue) places runs.

// calendarInput has the properties of a run that matter to reservations. The zero value means that the cluster has no
// reservation. Workspace and user are set only for holders, so that equal runs of other users have equal requests, and
// can share cached results.
type calendarInput struct {
	hasReservations bool
	workspace, user string
	term            fit.Term  // how long the run may last
	unbrokenUntil   time.Time // set by findUnbroken: no reservation may stop the run before this time
	// confined says that a limit on runs or GPUs at a time keeps the run off all GPUs but those of its own active
	// reservations. These limits don't apply there.
	confined bool
}

func calendarInputOf(view state.View, run *model.Run, now time.Time) (a calendarInput) {
	for r := range state.Reservations(view) {
		a.hasReservations = true
		if r.IsHeldBy(run.Workspace, run.User) {
			a.workspace, a.user, a.confined = run.Workspace, run.User, view.NeedsReservation(run, now)
			break
		}
	}
	if a.hasReservations {
		a.term = state.TermOf(view, run)
	}
	return a
}

// nodeCalendar is the calendar of a node at a time. The methods of nodeCalendar never change the fit.Calendar, which
// copies of the node share.
type nodeCalendar struct {
	*fit.Calendar // nil: the node has no reservation
	gpuPart       fit.GPUPart
	now           time.Time
	start         time.Time // of a new run in a forecast; zero: now
}

// occupant returns the entry that a new run would have in the calendar.
func (c *nodeCalendar) occupant(d *demand) *fit.Occupant {
	a := &d.request.calendarInput
	r := d.grant(c.gpuPart)
	return &fit.Occupant{
		Run:        d.request.Run,
		Workspace:  a.workspace,
		User:       a.user,
		End:        a.term.End(c.startOf(d)),
		StopGrace:  a.term.StopGrace,
		NeedsUntil: c.neededUntil(d),
		Uses:       fit.Capacity{CPUMilli: r.CPUMilli, MemoryMiB: r.MemoryMiB},
	}
}

func (c *nodeCalendar) startOf(d *demand) time.Time {
	return laterTime(c.now, c.start).Add(d.request.delay)
}

func (c *nodeCalendar) neededUntil(d *demand) time.Time {
	return laterTime(d.request.calendarInput.term.NeedsUntil(c.startOf(d)), d.request.calendarInput.unbrokenUntil)
}

// isClearFor reports whether all reservations begin too late to keep a run off the node. Most checks end here.
func (c *nodeCalendar) isClearFor(d *demand) bool {
	return c.Calendar == nil || len(c.Bookings) == 0 || c.Bookings[0].From.After(laterTime(c.now, c.neededUntil(d)))
}

// allowsGPU reports whether the reservations let a run have a GPU.
func (c *nodeCalendar) allowsGPU(d *demand, uuid string) bool {
	if d.request.calendarInput.confined && (c.Calendar == nil || c.preferenceFor(c.occupant(d), uuid) != preferOwnActive) {
		return false
	}
	return c.isClearFor(d) || c.CheckGPU(c.occupant(d), uuid, c.now) == nil
}

// check returns a problem if a run would take reserved cores or memory.
func (c *nodeCalendar) check(d *demand) fit.Problems {
	if !c.isClearFor(d) && c.CheckCapacity(c.occupant(d), c.now) != nil {
		return fit.CapacityReserved
	}
	return 0
}

func (c *nodeCalendar) add(d *demand) {
	if c.Calendar != nil {
		c.setRuns(append(slices.Clip(c.Runs), *c.occupant(d)))
	}
}

// restore adds a run of the original calendar again.
func (c *nodeCalendar) restore(original *fit.Calendar, run string) {
	if c.Calendar == nil {
		return
	}
	if i := slices.IndexFunc(original.Runs, func(o fit.Occupant) bool { return o.Run == run }); i >= 0 {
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

// findStop returns when a reservation of somebody else needs a GPU of a run that is placed at a time; zero: never.
func (c *nodeCalendar) findStop(run *model.Run, placed time.Time) time.Time {
	if c.Calendar == nil {
		return time.Time{}
	}
	for _, b := range c.Bookings {
		if b.Until.After(placed) && !b.Reservation.IsHeldBy(run.Workspace, run.User) &&
			slices.ContainsFunc(run.Devices, func(d model.DeviceAllocation) bool { return slices.Contains(b.Host.GPUs, d.UUID) }) {
			return b.From
		}
	}
	return time.Time{}
}

// countReservedGPUs returns how many free GPUs of the requested kind the run could use without reservations.
func (c candidate) countReservedGPUs() (n int) {
	for i := range c.node.devices {
		info := &c.node.info.Devices[i].Info
		n += boolToInt(c.demand.matches(info) && c.node.hasRoom(i, c.demand.milli) && !c.node.calendar.allowsGPU(c.demand, info.UUID))
	}
	return n
}

// calendarFilter fails for nodes whose free cores or memory belong to a reservation.
var calendarFilter = &filter{
	code:     CodeWaitingForReservation,
	problems: fit.CapacityReserved,
	describe: func(candidate) string { return "has free CPUs or memory set aside for a reservation" },
}

// roundCalendar is what a round knows about reservations.
type roundCalendar struct {
	nodes   []int               // indexes of the nodes with reservations
	holders map[string]Decision // by run: the decisions of placeReservationHolders
	reasons map[Request]*Reason // cache of explainReservation, by Request.fitKey
}

// initCalendar sets the time of the nodes with reservations.
func (r *round) initCalendar() {
	r.calendar = roundCalendar{holders: map[string]Decision{}, reasons: map[Request]*Reason{}}
	for res := range state.Reservations(r.view) {
		for _, reserved := range res.Hosts {
			if i, ok := findNode(r.nodes, reserved.Node); ok && r.nodes[i].calendar.Calendar != nil && !slices.Contains(r.calendar.nodes, i) {
				r.nodes[i].calendar.now = r.now
				r.nodes[i].forecast = nil
				r.calendar.nodes = append(r.calendar.nodes, i)
			}
		}
	}
}
