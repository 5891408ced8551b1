package state

import (
	"fmt"
	"slices"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state/fit"
	"berth/state/memdb"
)

// A reservation sets aside GPUs, along with their share of the node's cores and memory, for a user or workspace during
// a period of time. A node's "calendar" lists its "bookings" (the part of each reservation that is on the node) and its
// "occupants" (its runs, and when they are expected to end). This file builds calendars from the tables. Package fit
// uses them to decide whether a run would overlap a reservation.

// CalendarOf returns a node's reservations and runs, or nil if the node has no reservations.
func CalendarOf(in memdb.Reader, node *model.Node) *fit.Calendar {
	bookings := bookingsOn(in, node.ID)
	if len(bookings) == 0 {
		return nil
	}
	return new(newCalendar(in, node, bookings))
}

// bookingsOn returns each reservation that has GPUs on a node, paired with its share of that node.
func bookingsOn(in memdb.Reader, node string) (bookings []fit.Booking) {
	for r := range Reservations(in) {
		for i := range r.Nodes {
			if r.Nodes[i].Node == node {
				bookings = append(bookings, fit.Booking{Reservation: r, Host: &r.Nodes[i]})
			}
		}
	}
	fit.SortBookings(bookings)
	return bookings
}

func newCalendar(in memdb.Reader, node *model.Node, bookings []fit.Booking) fit.Calendar {
	c := fit.Calendar{
		Total:    fit.Capacity{CPUMilli: node.Facts.CPUMilli, MemoryMiB: node.Facts.MemoryMiB},
		Bookings: bookings,
	}
	for run := range runs.Scan(in, "node", node.ID) {
		if isActiveAndNotStopping(run) {
			c.Runs = append(c.Runs, occupantOf(in, run, run.Times.Assigned))
		}
	}
	return c
}

// TermOf returns the time limits of a run.
func TermOf(in memdb.Reader, run *model.Run) fit.Term {
	inst := instances.Get(in, "id", run.Instance)
	term := fit.Term{
		MaxDuration:     maxDuration(run),
		StopGrace:       stopGrace(run),
		Uninterruptible: run.Kind == model.KindJob && run.RequestedDuration(inst) > 0,
	}
	if inst != nil && !inst.ToBeDeletedAt.IsZero() {
		term.Deadline = inst.ToBeDeletedAt.Add(stopGrace(run))
	}
	return term
}

// occupantOf returns the calendar entry for a run that is placed at the given time.
func occupantOf(in memdb.Reader, run *model.Run, placed time.Time) fit.Occupant {
	term := TermOf(in, run)
	o := fit.Occupant{
		Run:        run.ID,
		Workspace:  run.Workspace,
		User:       run.User,
		End:        term.End(placed),
		StopGrace:  term.StopGrace,
		Extended:   run.IsEndPostponed,
		Placed:     placed,
		NeedsUntil: term.NeedsUntil(placed),
		Uses:       fit.Capacity{CPUMilli: run.Resources.CPUMilli, MemoryMiB: run.Resources.MemoryMiB},
	}

	// If the run has a known latest end, use that instead of the estimate from its time limits.
	if end := run.LatestEnd(); !end.IsZero() {
		o.End = earliestKnown(end, term.Deadline)
	}
	if w := run.Warnings.Of(model.ReasonReserved); w != nil {
		o.StopsAt = w.EndsAt
	}

	for _, a := range run.Devices {
		o.GPUs = append(o.GPUs, a.UUID)
	}
	return o
}

// check returns why a reservation prevents placing run on node with the devices in want. The reason is empty if no
// reservation does. The runs in leaving are ignored, because they will be gone before run starts.
func (t calendarRules) check(
	run *model.Run, node *model.Node, want []model.DeviceAllocation, leaving ...*model.Run,
) (reason, message string) {
	// Normally a run gets its Epoch when it is placed. One that already has it is adopting a container that is on the
	// node (see AdoptOrphan), so it is allowed here, and is later warned like any other run that is in the way.
	c := CalendarOf(t, node)
	if c == nil || run.Epoch != (gpu.Epoch{}) {
		return "", ""
	}

	c.Runs = slices.DeleteFunc(c.Runs, func(o fit.Occupant) bool {
		return slices.ContainsFunc(leaving, func(r *model.Run) bool { return r.ID == o.Run })
	})

	occupant := occupantOf(t, run, t.at)
	conflict := c.CheckCapacity(&occupant, t.at)
	for _, a := range want {
		if r := c.CheckGPU(&occupant, a.UUID, t.at); r != nil {
			conflict = r
		}
	}
	if conflict == nil {
		return "", ""
	}

	message = fmt.Sprintf("would overlap reservation %s on node %s (%s)", conflict.Name, node.Name, conflict.Period())
	return model.ReasonWaitingForReservation, message
}
