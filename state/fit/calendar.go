package fit

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"berth/model"
)

// A reservation sets aside GPUs, along with their share of the CPU and memory, for a user or workspace (its holder)
// during a time window. Other runs can use those resources until the window opens. CheckGPU and CheckCapacity decide
// whether that leaves a new run enough time, and Displacements finds the active runs that have to be stopped.

// Calendar holds the reservations and runs on one node.
type Calendar struct {
	Total    Capacity
	Bookings []Booking // sorted by start time
	Runs     []Occupant
}

// Booking is a reservation, together with the part of it that's on the calendar's node.
type Booking struct {
	*model.Reservation
	Host *model.ReservedHost // the GPUs, CPU and memory that are reserved on this node
}

// Occupant is a run that's on a node, or that's being considered for it.
type Occupant struct {
	Run, Workspace, User string
	Uses                 Capacity // storage is ignored, because reservations don't include it
	GPUs                 []string // UUIDs

	// End is the latest time at which the run will finish on its own, or zero if that's unknown.
	End time.Time

	// NeedsUntil applies to a new run, which is worth starting only if it can run undisturbed until this time. If it's
	// zero, End is used.
	NeedsUntil time.Time

	Placed time.Time // when the run was assigned to the node

	// StopsAt is the time at which the run is already scheduled to be stopped for a reservation, or zero if it isn't.
	StopsAt time.Time

	StopGrace time.Duration // the time between SIGTERM and SIGKILL
	Extended  bool          // whether the owner has extended the run since it was placed
}

// Term holds the time limits of a run that hasn't started yet.
type Term struct {
	MaxDuration     time.Duration // 0 if unlimited
	Deadline        time.Time     // when the instance expires, or zero if it never does
	StopGrace       time.Duration
	Uninterruptible bool // set for a job whose owner chose the max duration
}

const (
	// minUsefulTime is the least time that makes it worth starting a run that a reservation will stop.
	minUsefulTime = time.Minute

	// maxUnbrokenTime caps the uninterrupted time that a job is promised. A job with a max duration needs all of that
	// time in one piece, because it might not save checkpoints. Without the cap, GPUs could sit idle while a long job
	// waits for a large enough gap between reservations.
	maxUnbrokenTime = 12 * time.Hour

	// maxStartupAllowance caps the time that Term.End allows for a run to start.
	maxStartupAllowance = 10 * time.Minute
)

// NeedsUntil returns the value of Occupant.NeedsUntil for a run that's placed at the given time.
func (t Term) NeedsUntil(placed time.Time) time.Time {
	if t.Uninterruptible {
		t.MaxDuration = min(t.MaxDuration, maxUnbrokenTime)
		return t.End(placed)
	}
	return placed.Add(minUsefulTime + t.StopGrace)
}

// End returns the latest time at which a run that's placed at the given time will finish, or zero if that's unknown.
func (t Term) End(placed time.Time) time.Time {
	if t.MaxDuration == 0 {
		return t.Deadline
	}

	// The max duration counts from when the process starts, so allow another 10% for startup.
	startup := min(t.MaxDuration/10, maxStartupAllowance)
	end := placed.Add(t.MaxDuration + startup)
	if !t.Deadline.IsZero() && t.Deadline.Before(end) {
		return t.Deadline
	}
	return end
}

// IsHeldBy reports whether o is allowed to use the reservation.
func (b Booking) IsHeldBy(o *Occupant) bool { return b.Reservation.IsHeldBy(o.Workspace, o.User) }

// Reaches reports whether a run that starts now and finishes at end would overlap the reservation. A zero end means
// that the run never finishes.
func (b Booking) Reaches(end, now time.Time) bool {
	if !b.Until.After(now) {
		return false
	}
	started := !b.From.After(now)
	return started || end.IsZero() || end.After(b.From)
}

// neededEnd returns the end of the time that the new run o needs undisturbed, or zero if that time is unlimited.
func (c *Calendar) neededEnd(o *Occupant, now time.Time) time.Time {
	end := o.End
	shortenTo := func(at time.Time) {
		if end.IsZero() || at.Before(end) {
			end = at
		}
	}
	if !o.NeedsUntil.IsZero() {
		shortenTo(o.NeedsUntil)
	}

	// During its own reservation, a run only needs the time until that reservation ends. Otherwise, if Anna had the
	// GPUs today and Bob tomorrow, Anna couldn't start a long job. The reservation must last long enough to warn the
	// run and stop it, though, or the run would keep the next holder waiting.
	earliestStop := now.Add(model.PreemptWarningTime + o.StopGrace)
	for _, b := range c.Bookings {
		if b.Covers(now) && b.Covers(earliestStop) && b.IsHeldBy(o) {
			shortenTo(b.Until)
		}
	}
	return end
}

// conflicts returns the reservations that would stop the new run o too early. Those are other holders' reservations
// that overlap the time that o needs.
func (c *Calendar) conflicts(o *Occupant, now time.Time) iter.Seq[Booking] {
	end := c.neededEnd(o, now)
	return func(yield func(Booking) bool) {
		for _, b := range c.Bookings {
			if b.Reaches(end, now) && !b.IsHeldBy(o) && !yield(b) {
				return
			}
		}
	}
}

// CheckGPU returns the first reservation that keeps the new run o off a GPU, or nil if there is none.
func (c *Calendar) CheckGPU(o *Occupant, uuid string, now time.Time) *model.Reservation {
	for b := range c.conflicts(o, now) {
		if slices.Contains(b.Host.GPUs, uuid) {
			return b.Reservation
		}
	}
	return nil
}

// CheckCapacity returns the first reservation whose CPU or memory the new run o would take, or nil if there is none.
func (c *Calendar) CheckCapacity(o *Occupant, now time.Time) *model.Reservation {
	for b := range c.conflicts(o, now) {
		// Check against the runs that will still be there when the reservation starts.
		at := latest(b.From, now)
		isGone := func(r Occupant) bool { return !r.runningAt(at, now) || r.isStoppedBy(at) }
		others := slices.DeleteFunc(slices.Clone(c.Runs), isGone)
		if !c.hasCapacity(c.activeAt(at), others, o) {
			return b.Reservation
		}
	}
	return nil
}

// runningAt reports whether o may still be running at the time at. If at isn't in the future, the answer is always yes,
// because a run that's past its expected end is still on the node.
func (o *Occupant) runningAt(at, now time.Time) bool {
	return o.End.IsZero() || o.End.After(at) || !at.After(now)
}

// isStoppedBy reports whether o is already scheduled to be stopped by the given time.
func (o *Occupant) isStoppedBy(at time.Time) bool {
	return !o.StopsAt.IsZero() && !o.StopsAt.After(at)
}

// activeAt returns the reservations whose time window includes at.
func (c *Calendar) activeAt(at time.Time) (active []Booking) {
	for _, b := range c.Bookings {
		if b.Covers(at) {
			active = append(active, b)
		}
	}
	return active
}

// hasCapacity reports whether o fits next to the other runs without taking CPU or memory from the active reservations.
func (c *Calendar) hasCapacity(active []Booking, others []Occupant, o *Occupant) bool {
	withNewRun := append(slices.Clip(others), *o)
	fits := func(amountOf func(Capacity) int64) bool {
		// Even on an overcommitted node, o fits if it doesn't make things worse.
		needed := neededAmount(active, withNewRun, amountOf)
		return needed <= amountOf(c.Total) || needed <= neededAmount(active, others, amountOf)
	}

	cpu := func(c Capacity) int64 { return c.CPUMilli }
	memory := func(c Capacity) int64 { return c.MemoryMiB }
	return fits(cpu) && fits(memory)
}

// neededAmount returns how much of one resource, selected by amountOf, the reservations and runs need together. A
// holder's runs draw on the holder's reservation first, so only what they use beyond it is added.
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
				rest -= taken
				unused[i] -= taken
			}
		}
		sum += rest
	}
	return sum
}

// Displacement is a run that has to be stopped for a reservation.
type Displacement struct {
	Run string
	For *model.Reservation
	At  time.Time // when the run must be gone, which is now if the reservation has already started
}

// Displacements returns the runs that are in the way of reservations. Those are the runs on reserved GPUs, and as many
// others as it takes to free the reserved CPU and memory. No run is displaced for reserved GPUs that are unusable.
func (c *Calendar) Displacements(now time.Time) (displaced []Displacement) {
	allUnusable := func(b Booking) bool { return len(b.Host.Unusable) == len(b.Host.GPUs) }

	// At the start of each reservation, go through the runs that are still there and keep those that fit.
	runs := slices.Clone(c.Runs)
	for _, next := range c.Bookings {
		at := latest(next.From, now)
		active := slices.DeleteFunc(c.activeAt(at), allUnusable)
		runs = slices.DeleteFunc(runs, func(o Occupant) bool { return !o.runningAt(at, now) })
		slices.SortFunc(runs, func(a, b Occupant) int { return compareRightToStay(&a, &b, at, now) })

		var staying []Occupant
		for i := range runs {
			if r := c.findDisplacer(active, staying, &runs[i]); r != nil {
				displaced = append(displaced, Displacement{Run: runs[i].Run, For: r, At: at})
			} else {
				staying = append(staying, runs[i])
			}
		}
		runs = staying
	}
	return displaced
}

// compareRightToStay orders runs so that the ones to keep when CPU or memory is short come first.
func compareRightToStay(a, b *Occupant, at, now time.Time) int {
	return cmp.Or(
		// Runs that have already been told to stop come last, so that the choice is stable.
		compareBools(a.isStoppedBy(at), b.isStoppedBy(at)),

		// Extending a run or placing a new one shouldn't get a colleague's run stopped.
		compareBools(a.Extended, b.Extended),
		compareBools(a.Placed.Equal(now), b.Placed.Equal(now)),

		// Keep small runs rather than large ones, so that fewer runs are stopped.
		cmp.Compare(a.Uses.CPUMilli, b.Uses.CPUMilli),
		cmp.Compare(a.Uses.MemoryMiB, b.Uses.MemoryMiB),

		cmp.Compare(a.Run, b.Run),
	)
}

// findDisplacer returns the reservation that o has to make way for, given that the other runs stay. It returns nil if o
// can stay too. If o is only in the way because of CPU or memory, the reservation that started last is blamed.
func (c *Calendar) findDisplacer(active []Booking, others []Occupant, o *Occupant) *model.Reservation {
	var newest *model.Reservation // the last one that o doesn't hold; active is sorted by start time
	for _, b := range active {
		if b.IsHeldBy(o) {
			continue
		}

		reserved := func(uuid string) bool {
			return slices.Contains(b.Host.GPUs, uuid) && !slices.Contains(b.Host.Unusable, uuid)
		}
		if slices.ContainsFunc(o.GPUs, reserved) {
			return b.Reservation
		}
		newest = b.Reservation
	}

	if newest == nil || c.hasCapacity(active, others, o) {
		return nil
	}
	return newest
}

// compareBools orders false before true.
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
