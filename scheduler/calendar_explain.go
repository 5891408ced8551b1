package scheduler

import (
	"fmt"
	"slices"
	"sort"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state"
	"berth/state/fit"
)

// A reservation sets GPUs aside for a user or workspace for a period of time. Anyone else's job with a max duration
// waits if an upcoming reservation would cut the job short. The messages in this file name that reservation and suggest
// a max duration that would fit before it starts.

// explainReservation returns a reason that names the reservation the run is waiting for, or nil if the run is waiting
// for something else.
func (r *round) explainReservation(d *demand) *Reason {
	// Would the run start now if there were no reservations? Test the nodes as they are, with their runs.
	if n, res := r.findObstacle(d, (*nodeState).clone); res != nil {
		startsWithoutIt := d.request.Gang == "" // a run in a gang also depends on the gang's other runs
		return describeObstacle(n, res, r.now.Add(d.request.delay), startsWithoutIt)
	}

	// Otherwise, blame a reservation only if reservations would keep the run off every node, even idle ones.
	asIdle := func(n *nodeState) nodeState { return n.withoutRuns(d) }
	n, res := r.findObstacle(d, asIdle)
	if res == nil {
		return nil
	}
	fitsWhenIdle := func(n nodeState) bool {
		acceptsRuns := n.info.Status == 0 // Status holds the problems that keep all new runs off the node
		return acceptsRuns && d.fitsOn(new(n.withoutRuns(d)))
	}
	if slices.ContainsFunc(r.nodes, fitsWhenIdle) {
		return nil
	}
	const startsWithoutIt = false // other runs are in the way too
	return describeObstacle(n, res, r.now.Add(d.request.delay), startsWithoutIt)
}

// explainOwnReservation looks for reservations that are held by the run's user or workspace and are large enough for
// the run. It returns a reason that names the next one to start, or nil if there is none or one has already started.
func (r *round) explainOwnReservation(request *Request) *Reason {
	d := newDemand(request)
	var first *model.Reservation
	for _, i := range r.calendar.nodes {
		n := &r.nodes[i]
		for _, b := range n.calendar.Bookings {
			if !b.IsHeldBy(n.calendar.occupant(d)) {
				continue
			}
			largeEnough := d.count > 0 && d.count <= len(b.Host.GPUs)
			if !largeEnough || !n.isBlockedByRunsOnly(d) {
				continue
			}
			if hasStarted := !b.From.After(r.now); hasStarted {
				return nil
			}
			if first == nil || b.From.Before(first.From) {
				first = b.Reservation
			}
		}
	}

	if first == nil {
		return nil
	}

	return &Reason{
		Code: CodeWaitingForReservation,
		Message: fmt.Sprintf(
			"waiting for free GPUs, or for reservation %s to start at %s", first.Name, words.Time(first.From)),
	}
}

// withConfinement extends a waiting run's reason if a concurrency limit restricts the run to its own reserved GPUs.
func withConfinement(request *Request, d Decision) Decision {
	if !request.calendarInput.confined || d.Reason == nil || !slices.Contains(resourceWaits, d.Reason.Code) {
		return d
	}

	const summary = "waiting for reserved GPUs: using unreserved GPUs would exceed a concurrency limit"
	reason := *d.Reason
	reason.Message = summary + "; " + reason.Message + ". To see the limits: berth workspace get"
	reason.Summary = summary
	d.Reason = &reason
	return d
}

// findObstacle returns a node on which the run would otherwise fit, and the reservation that keeps it off that node. If
// there are several, it picks the reservation that starts last. copyOf returns the version of a node to test: with or
// without its runs.
func (r *round) findObstacle(
	d *demand, copyOf func(*nodeState) nodeState,
) (on *nodeState, obstacle *model.Reservation) {
	for _, i := range r.calendar.nodes {
		if r.nodes[i].calendar.isClearFor(d) {
			continue
		}

		trial := copyOf(&r.nodes[i])
		full := *trial.calendar.Calendar

		// Give the node only its first n reservations (its bookings, in order of their start), and find the smallest n
		// at which the run stops fitting. The last of those n is the obstacle.
		count := sort.Search(len(full.Bookings)+1, func(n int) bool {
			trial.calendar.Calendar = &fit.Calendar{Total: full.Total, Bookings: full.Bookings[:n], Runs: full.Runs}
			return !d.fitsOn(&trial)
		})
		neverFits := count == 0
		alwaysFits := count > len(full.Bookings)
		if neverFits || alwaysFits {
			continue // reservations make no difference on this node
		}

		booking := full.Bookings[count-1]
		if obstacle == nil || booking.From.After(obstacle.From) {
			on = &r.nodes[i]
			obstacle = booking.Reservation
		}
	}
	return on, obstacle
}

// describeObstacle returns the reason for a run that res keeps off node n. It doesn't name the reservation's holder,
// who may be in another workspace. start is the earliest that the run could start, and startsWithoutIt is true if res
// is the only obstacle.
func describeObstacle(n *nodeState, res *model.Reservation, start time.Time, startsWithoutIt bool) *Reason {
	blocked := fmt.Sprintf("blocked by reservation %s on %s", res.Name, n.info.Name)
	longest, _ := adviseDuration(res.From.Sub(start))
	if longest == "" {
		return &Reason{Code: CodeWaitingForReservation, Message: blocked + " until " + words.Time(res.Until)}
	}

	advice := ". It might start sooner with --max-duration " + longest
	if startsWithoutIt {
		advice = ". It would start now with --max-duration " + longest
	}

	return &Reason{
		Code:    CodeWaitingForReservation,
		Message: blocked + " " + res.Period() + advice,
		Summary: blocked + advice,
	}
}

// advisedDurations lists the max durations that messages can suggest, longest first. The list is short because every
// change to a message costs a log entry and an event.
var advisedDurations = []struct {
	unit   time.Duration
	symbol string
	counts []int
}{
	{24 * time.Hour, "d", []int{30, 21, 14, 10, 7, 5, 4, 3, 2}},
	{time.Hour, "h", []int{36, 24, 18, 12, 8, 6, 4, 3, 2}},
	{time.Minute, "m", []int{90, 60, 45, 30, 20, 10, 5, 2, 1}},
	{time.Second, "s", []int{30, 10}},
}

// adviseDuration returns the longest advised max duration that lets a run finish in the time left, and how long that
// advice stays valid. It allows the user up to a minute to start the run. text is empty if no duration is short enough.
func adviseDuration(left time.Duration) (text string, validFor time.Duration) {
	for _, row := range advisedDurations {
		for _, n := range row.counts {
			// Term.End adds time for startup. Only the length matters here, so any placement time will do.
			term := fit.Term{MaxDuration: time.Duration(n) * row.unit}
			placed := time.Unix(0, 0)
			timeOnNode := term.End(placed).Sub(placed)
			timeToReact := min(term.MaxDuration/2, time.Minute)
			needed := timeOnNode + timeToReact
			if needed < left {
				return fmt.Sprintf("%d%s", n, row.symbol), left - needed
			}
		}
	}
	return "", 0
}

// considerAdvice tells the scheduler when to wake up and update its messages. For each reservation, it calls consider
// with the time until the advised max duration has to shrink. The start and end of a reservation need no call, because
// they change the state and so wake the scheduler anyway.
func considerAdvice(view state.View, now time.Time, consider func(time.Duration)) {
	for res := range state.Reservations(view) {
		if text, validFor := adviseDuration(res.From.Sub(now)); text != "" {
			consider(validFor)
		}
	}
}
