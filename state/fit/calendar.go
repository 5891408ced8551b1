package fit

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"berth/model"
)

// A reservation keeps GPUs, with their part of the cores and memory, for its holder (a user or a workspace) during a
// period. Runs of others may use these resources until the period begins. CheckGPU and CheckCapacity decide whether a new
// run has enough time left, and Displacements finds the active runs that must be stopped.

// Calendar has the reservations and the runs of one node.
type Calendar struct {
	Total    Capacity
	Bookings []Booking // the earliest start first
	Runs     []Occupant
}

// Booking is a reservation, and its part on the node of a calendar.
type Booking struct {
	*model.Reservation
	Host *model.ReservedHost
}

// Occupant is a run that is on a node, or would be placed there.
type Occupant struct {
	Run, Workspace, User string
	Uses                 Capacity // storage isn't reserved, and doesn't count
	GPUs                 []string
	End                  time.Time // latest end without a stop for a reservation; zero: unknown
	NeedsUntil           time.Time // a new run isn't worth starting if it is stopped before this time; zero: End
	Placed               time.Time
	StopsAt              time.Time // announced end for a reservation; zero: none
	StopGrace            time.Duration
	IsEndPostponed       bool // the owner has extended the run after its placement
}

// Term has the limits of the time of a run that hasn't started yet.
type Term struct {
	MaxDuration time.Duration // 0: none
	Deadline    time.Time     // the instance is gone by this time; zero: never
	StopGrace   time.Duration
	IsUnbroken  bool // a job whose owner has asked for the max duration
}

// A run may start although a reservation will stop it, if the time until then is of use.
const (
	minUsefulTime = time.Minute
	// A job with a max duration asks for this time in one piece, because it may have no checkpoints. It gets at most
	// maxUnbrokenTime, since GPUs may stay idle while it waits.
	maxUnbrokenTime = 12 * time.Hour
)

// NeedsUntil returns Occupant.NeedsUntil for a run that is placed at a time.
func (t Term) NeedsUntil(placed time.Time) time.Time {
	if t.IsUnbroken {
		t.MaxDuration = min(t.MaxDuration, maxUnbrokenTime)
		return t.End(placed)
	}
	return placed.Add(minUsefulTime + t.StopGrace)
}

// End returns the latest end of a run that is placed at a time; zero: unknown. The max duration counts from the start of
// the process, so End adds a tenth, but at most ten minutes, for the start.
func (t Term) End(placed time.Time) time.Time {
	end := placed.Add(t.MaxDuration + min(t.MaxDuration/10, 10*time.Minute))
	if t.MaxDuration == 0 || !t.Deadline.IsZero() && t.Deadline.Before(end) {
		return t.Deadline
	}
	return end
}

// IsHeldBy reports whether a run may use the reservation.
func (b Booking) IsHeldBy(o *Occupant) bool { return b.Reservation.IsHeldBy(o.Workspace, o.User) }

// Reaches reports whether a run with this end, which may be zero, is still there when the reservation begins.
func (b Booking) Reaches(end, now time.Time) bool {
	return b.Until.After(now) && (end.IsZero() || end.After(b.From) || !b.From.After(now))
}

// conflicts returns the reservations of other holders that would stop a new run too early. While a reservation of the
// run's user is active on the node, the run needs only the time until this reservation ends. Otherwise, if Anna has the
// GPUs today and Bob tomorrow, Anna could start no long job. This exception ends when the time left is too short
// for a warning and the grace time. A run that started then would keep the next holder waiting.
func (c *Calendar) conflicts(o *Occupant, now time.Time) iter.Seq[Booking] {
	end := o.End // zero for never
	endBy := func(at time.Time) {
		if end.IsZero() || at.Before(end) {
			end = at
		}
	}

	if !o.NeedsUntil.IsZero() {
		endBy(o.NeedsUntil)
	}

	earliestStop := now.Add(model.PreemptWarningTime + o.StopGrace)
	for _, b := range c.Bookings {
		if b.Covers(now) && b.Covers(earliestStop) && b.IsHeldBy(o) {
			endBy(b.Until)
		}
	}

	return func(yield func(Booking) bool) {
		for _, b := range c.Bookings {
			if b.Reaches(end, now) && !b.IsHeldBy(o) && !yield(b) {
				return
			}
		}
	}
}

// CheckGPU returns the first reservation that keeps a new run off a GPU; nil: there is none.
func (c *Calendar) CheckGPU(o *Occupant, uuid string, now time.Time) *model.Reservation {
	for b := range c.conflicts(o, now) {
		if slices.Contains(b.Host.GPUs, uuid) {
			return b.Reservation
		}
	}
	return nil
}

// CheckCapacity returns the first reservation whose cores or memory a new run would take; nil: there is none.
func (c *Calendar) CheckCapacity(o *Occupant, now time.Time) *model.Reservation {
	for b := range c.conflicts(o, now) {
		at := latest(b.From, now)
		others := slices.DeleteFunc(slices.Clone(c.Runs), func(r Occupant) bool { return !r.livesAt(at, now) || r.isStoppedBy(at) })
		if !c.hasRoom(c.activeAt(at), others, o) {
			return b.Reservation
		}
	}
	return nil
}

// livesAt reports whether a run may still be there at a time. A run that has passed its end still counts for the present.
func (o *Occupant) livesAt(at, now time.Time) bool {
	return o.End.IsZero() || o.End.After(at) || !at.After(now)
}

func (o *Occupant) isStoppedBy(at time.Time) bool { return !o.StopsAt.IsZero() && !o.StopsAt.After(at) }

func (c *Calendar) activeAt(at time.Time) (active []Booking) {
	for _, b := range c.Bookings {
		if b.Covers(at) {
			active = append(active, b)
		}
	}
	return active
}

// hasRoom reports whether run o, together with the other runs, leaves the cores and the memory of the active
// reservations free.
func (c *Calendar) hasRoom(active []Booking, others []Occupant, o *Occupant) bool {
	all := append(slices.Clip(others), *o)
	for _, amountOf := range []func(Capacity) int64{
		func(c Capacity) int64 { return c.CPUMilli },
		func(c Capacity) int64 { return c.MemoryMiB },
	} {
		if needed := neededAmount(active, all, amountOf); needed > amountOf(c.Total) && needed > neededAmount(active, others, amountOf) {
			return false
		}
	}
	return true
}

// neededAmount returns how much of a resource reservations and runs need together. The runs of a holder use the reserved
// amount first.
func neededAmount(active []Booking, runs []Occupant, amountOf func(Capacity) int64) (sum int64) {
	unused := make([]int64, len(active))
	for i, b := range active {
		unused[i] = amountOf(Capacity{CPUMilli: b.Host.CPUMilli, MemoryMiB: b.Host.MemoryMiB})
		sum += unused[i]
	}

	for r := range runs {
		rest := amountOf(runs[r].Uses)
		for i, b := range active {
			if b.IsHeldBy(&runs[r]) {
				taken := min(rest, unused[i])
				rest = rest - taken
				unused[i] = unused[i] - taken
			}
		}
		sum += rest
	}
	return sum
}

// Displacement is a run that must end for a reservation.
type Displacement struct {
	Run string
	For *model.Reservation
	At  time.Time // the run must have ended by this time; now if the reservation is active
}

// Displacements returns the runs that are in the way of reservations: runs on reserved GPUs, and as many other runs as
// must end to free the reserved cores and memory. No run is displaced for GPUs that the holder can't use.
func (c *Calendar) Displacements(now time.Time) (all []Displacement) {
	runs := slices.Clone(c.Runs)
	for _, next := range c.Bookings {
		at := latest(next.From, now)
		active := slices.DeleteFunc(c.activeAt(at), func(b Booking) bool { return len(b.Host.Unusable) == len(b.Host.GPUs) })
		runs = slices.DeleteFunc(runs, func(o Occupant) bool { return !o.livesAt(at, now) })
		slices.SortFunc(runs, func(a, b Occupant) int { return compareRightToStay(&a, &b, at, now) })
		var staying []Occupant
		for i := range runs {
			if r := c.findDisplacer(active, staying, &runs[i]); r != nil {
				all = append(all, Displacement{runs[i].Run, r, at})
			} else {
				staying = append(staying, runs[i])
			}
		}
		runs = staying
	}
	return all
}

// compareRightToStay puts the runs first that should stay if cores or memory are short. Runs whose stop is announced come
// last, so that the choice is stable. Runs that were extended, or are placed now, come just before, so that they stop no
// run of a colleague. Small runs come before large runs, so that few runs are stopped.
func compareRightToStay(a, b *Occupant, at, now time.Time) int {
	return cmp.Or(compareBools(a.isStoppedBy(at), b.isStoppedBy(at)), compareBools(a.IsEndPostponed, b.IsEndPostponed),
		compareBools(a.Placed.Equal(now), b.Placed.Equal(now)),
		cmp.Compare(a.Uses.CPUMilli, b.Uses.CPUMilli), cmp.Compare(a.Uses.MemoryMiB, b.Uses.MemoryMiB), cmp.Compare(a.Run, b.Run))
}

// findDisplacer returns the reservation for which a run can't stay beside the other runs; nil: the run can stay.
func (c *Calendar) findDisplacer(active []Booking, others []Occupant, o *Occupant) (newest *model.Reservation) {
	for _, b := range active {
		if b.IsHeldBy(o) {
			continue
		}
		if slices.ContainsFunc(o.GPUs, func(uuid string) bool {
			return slices.Contains(b.Host.GPUs, uuid) && !slices.Contains(b.Host.Unusable, uuid)
		}) {
			return b.Reservation
		}
		newest = b.Reservation
	}

	if newest == nil || c.hasRoom(active, others, o) {
		return nil
	}
	return newest
}

// compareBools puts false first.
func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
