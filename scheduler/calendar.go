package scheduler

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"time"

	"berth/model"
	"berth/state"
	"berth/state/fit"
)

// This file applies the reservations that admins make (model.Reservation). Their rules are in [fit.Calendar].

// applicant has the properties of a run that matter to reservations. The zero value means that the cluster has no
// reservation. Workspace and user are set only for holders, so that the requests of other users stay equal.
type applicant struct {
	isKnown         bool
	workspace, user string
	term            fit.Term
}

func applicantOf(view state.View, run *model.Run) (a applicant) {
	for r := range state.Reservations(view) {
		a.isKnown = true
		if r.IsHeldBy(run.Workspace, run.User) {
			a.workspace, a.user = run.Workspace, run.User
			break
		}
	}
	if a.isKnown {
		a.term = state.TermOf(view, run)
	}
	return a
}

// hostCalendar is the calendar of a host at a time. The methods of hostCalendar never change the fit.Calendar, which
// copies of the host share.
type hostCalendar struct {
	*fit.Calendar // nil: the host has no reservation
	now           time.Time
	start         time.Time // of a new run in a forecast; zero: now
}

func (c *hostCalendar) occupant(d *demand) *fit.Occupant {
	a, r, start := &d.request.applicant, &d.request.Resources, c.now
	if c.start.After(start) {
		start = c.start
	}
	return &fit.Occupant{Run: d.request.Run, Workspace: a.workspace, User: a.user, End: a.term.End(start), StopGrace: a.term.StopGrace,
		Uses: fit.Capacity{CPUMilli: r.CPUMilli, MemoryMiB: r.MemoryMiB}}
}

// allowsGPU reports whether the reservations let a run have a GPU.
func (c *hostCalendar) allowsGPU(d *demand, uuid string) bool {
	return c.Calendar == nil || c.CheckGPU(c.occupant(d), uuid, c.now) == nil
}

// check returns a problem if a run would take reserved cores or memory.
func (c *hostCalendar) check(d *demand) fit.Problems {
	if c.Calendar != nil && c.CheckCapacity(c.occupant(d), c.now) != nil {
		return fit.CapacityReserved
	}
	return 0
}

func (c *hostCalendar) add(d *demand) {
	if c.Calendar != nil {
		c.setRuns(append(slices.Clip(c.Runs), *c.occupant(d)))
	}
}

// restore adds a run of the original calendar again.
func (c *hostCalendar) restore(original *fit.Calendar, run string) {
	if c.Calendar == nil {
		return
	}
	if i := slices.IndexFunc(original.Runs, func(o fit.Occupant) bool { return o.Run == run }); i >= 0 {
		c.setRuns(append(slices.Clip(c.Runs), original.Runs[i]))
	}
}

func (c *hostCalendar) setRuns(runs []fit.Occupant) {
	c.Calendar = &fit.Calendar{Total: c.Total, Bookings: c.Bookings, Runs: runs}
}

// remove removes the runs for which isGone returns true.
func (c *hostCalendar) remove(isGone func(fit.Occupant) bool) {
	if c.Calendar != nil {
		c.setRuns(slices.DeleteFunc(slices.Clone(c.Runs), isGone))
	}
}

// countReservedGPUs returns how many free GPUs of the requested kind the run could use without reservations.
func (c candidate) countReservedGPUs() (n int) {
	for i := range c.host.devices {
		info := &c.host.node.Devices[i].Info
		n += boolToInt(c.demand.matches(info) && c.host.hasRoom(i, c.demand.milli) && !c.host.calendar.allowsGPU(c.demand, info.UUID))
	}
	return n
}

// calendarFilter fails for hosts whose free cores or memory belong to a reservation.
var calendarFilter = &filter{
	code:     CodeWaitingForReservation,
	problems: fit.CapacityReserved,
	describe: func(candidate) string { return "has free cores or memory that belong to a reservation" },
}

// roundCalendar is what a round knows about reservations.
type roundCalendar struct {
	hosts   []int               // indexes of the hosts with reservations
	holders map[string]Decision // by run: the decisions of placeHolders
	reasons map[Request]*Reason // cache of explainReservation, by request without owner
}

// openCalendar sets the time of the hosts with reservations.
func (r *round) openCalendar() {
	r.calendar = roundCalendar{holders: map[string]Decision{}, reasons: map[Request]*Reason{}}
	for res := range state.Reservations(r.view) {
		for _, reserved := range res.Hosts {
			if i, ok := findHost(r.hosts, reserved.Node); ok && r.hosts[i].calendar.Calendar != nil && !slices.Contains(r.calendar.hosts, i) {
				r.hosts[i].calendar.now, r.hosts[i].forecast = r.now, nil
				r.calendar.hosts = append(r.calendar.hosts, i)
			}
		}
	}
}

// preference says how much a run should use a GPU rather than others.
type preference int

const (
	preferNone preference = iota
	preferGap             // the run ends before a reservation of the GPU, and leaves other GPUs to runs without an end
	preferOwnLater
	preferOwnActive
)

// preferenceFor returns the preference of a run for a GPU that the run may use.
func (c *hostCalendar) preferenceFor(o *fit.Occupant, uuid string) (p preference) {
	for _, b := range c.Bookings {
		switch {
		case !slices.Contains(b.Host.GPUs, uuid):
		case !b.Reaches(o.End, c.now):
			p = max(p, preferGap)
		case b.IsHeldBy(o) && b.Covers(c.now):
			return preferOwnActive
		case b.IsHeldBy(o):
			p = max(p, preferOwnLater)
		}
	}
	return p
}

// findPreferred returns the host and the GPUs with the highest sum of preferences; nil: the run can get no GPU of a
// reservation.
func findPreferred(hosts []host, d *demand) (best *host, chosen []int, sum preference) {
	for i := 0; i < len(hosts) && d.request.applicant.isKnown && d.count > 0; i++ {
		h := &hosts[i]
		if h.calendar.Calendar == nil || !d.fitsOn(h) {
			continue
		}
		if devices, p := choosePreferred(d.candidateOn(h)); p > sum || p == sum && best != nil && bestPossibleRank(h).before(bestPossibleRank(best)) {
			best, chosen, sum = h, devices, p
		}
	}
	return best, chosen, sum
}

// choosePreferred is chooseDevices for a host with reservations.
func choosePreferred(c candidate) (chosen []int, sum preference) {
	var byPreference [preferOwnActive + 1][]int
	o, rest := c.host.calendar.occupant(c.demand), *c.demand
	for _, i := range c.freeDevices {
		p := c.host.calendar.preferenceFor(o, c.host.node.Devices[i].UUID)
		byPreference[p] = append(byPreference[p], i)
	}
	for p, free := range slices.Backward(byPreference[:]) {
		if rest.count = min(len(free), c.demand.count-len(chosen)); rest.count > 0 {
			chosen = append(chosen, chooseDevices(candidate{host: c.host, demand: &rest, freeDevices: free})...)
			sum += preference(p * rest.count)
		}
	}
	slices.Sort(chosen)
	return chosen, sum
}

// placeHolders places runs on the GPUs of their own active reservations, ahead of the queue: otherwise earlier runs in
// the queue could use up a limit of the workspace or the cluster. A holder's first run that doesn't fit there now keeps
// its turn in the queue, and so do the later runs of this holder.
func (r *round) placeHolders(waiting []*model.Run) {
	for res := range state.Reservations(r.view) {
		for i := 0; i < len(waiting) && res.Covers(r.now); i++ {
			run := waiting[i]
			if _, isDecided := r.calendar.holders[run.ID]; isDecided || !res.IsHeldBy(run.Workspace, run.User) || !couldUse(run, res) {
				continue
			}
			if _, isGangDecided := r.gangDecisions[run.ID]; !isGangDecided && !r.fitsOnOwnGPUs(run) {
				break
			}
			request := RequestForRun(r.view, run)
			r.calendar.holders[run.ID] = r.placeNext(&request)
		}
	}
}

// fitsOnOwnGPUs reports whether a run, with all members of its gang, fits now on the GPUs of its active reservations.
func (r *round) fitsOnOwnGPUs(run *model.Run) bool {
	members, hosts := []*model.Run{run}, []host(nil)
	if run.Group != "" {
		members = r.view.Gang(run.Group)
	}
	for _, i := range r.calendar.hosts {
		hosts = append(hosts, r.hosts[i].clone())
	}
	for _, m := range members {
		d := newDemand(new(RequestForRun(r.view, m)))
		h, chosen, sum := findPreferred(hosts, d)
		if sum != preferOwnActive*preference(d.count) {
			return false
		}
		h.allocate(d, chosen)
	}
	return true
}

// couldUse reports whether a run of the holder needs GPUs, and the reservation has enough GPUs for the run and its gang.
func couldUse(run *model.Run, res *model.Reservation) bool {
	return run.Resources.GPUCount > 0 && run.Resources.GPUCount*max(1, run.Size) <= res.GPUCount
}

// place decides about a run. If the run waits because of a reservation, the reason names the reservation.
func (r *round) place(request *Request) Decision {
	if decision, ok := r.calendar.holders[request.Run]; ok {
		return decision
	}
	if decision, ok := r.placeOnKept(request); ok {
		return decision
	}
	decision := r.findPlace(request)
	if len(r.calendar.hosts) == 0 || request.Gang != "" || decision.Reason == nil || decision.Preparation.Node != "" {
		return decision
	}
	if code := decision.Reason.Code; code != CodeWaitingForReservation && !slices.Contains(resourceWaits, code) {
		return decision
	}
	key := request.withoutOwner()
	reason, isKnown := r.calendar.reasons[key]
	if !isKnown {
		reason = cmp.Or(r.explainOwnReservation(request), r.explainReservation(newDemand(request)))
		r.calendar.reasons[key] = reason
	}
	decision.Reason = cmp.Or(reason, decision.Reason)
	return decision
}

// explainOwnReservation returns the reason of a holder's run that waits before the start of the reservation; nil: the
// run would fit into no such reservation.
func (r *round) explainOwnReservation(request *Request) *Reason {
	d, first := newDemand(request), (*model.Reservation)(nil)
	for _, i := range r.calendar.hosts {
		h := &r.hosts[i]
		for _, b := range h.calendar.Bookings {
			switch {
			case !b.IsHeldBy(h.calendar.occupant(d)) || d.count == 0 || d.count > len(b.Host.GPUs) || !h.isBlockedByRunsOnly(d):
			case !b.From.After(r.now):
				return nil
			case first == nil || b.From.Before(first.From):
				first = b.Reservation
			}
		}
	}
	if first == nil {
		return nil
	}
	return &Reason{Code: CodeWaitingForReservation, Message: fmt.Sprintf("it waits for its reservation %s, which begins at %s, or for other free GPUs", first.Name, first.From.Format(timeFormat))}
}

// explainReservation returns the reason of a run that would start now without reservations, or that reservations keep
// off all hosts even when other runs have ended; nil: the run waits for something else.
func (r *round) explainReservation(d *demand) *Reason {
	if h, res := r.findObstacle(d, (*host).clone); res != nil {
		return describeObstacle(h, res, r.now, d.request.Gang == "")
	}
	h, res := r.findObstacle(d, func(h *host) host { return h.withoutRuns(d) })
	if res == nil || slices.ContainsFunc(r.hosts, func(h host) bool { return h.node.Status == 0 && d.fitsOn(new(h.withoutRuns(d))) }) {
		return nil
	}
	return describeObstacle(h, res, r.now, false)
}

// findObstacle returns a reservation that keeps a run off a host on which the run would fit otherwise. Of several
// hosts, the result is the host whose reservation begins last. copyOf returns the host in the state to check: with or
// without its runs.
func (r *round) findObstacle(d *demand, copyOf func(*host) host) (on *host, obstacle *model.Reservation) {
	for _, i := range r.calendar.hosts {
		h := copyOf(&r.hosts[i])
		all := *h.calendar.Calendar
		// n is the smallest number of reservations with which the run doesn't fit.
		n := sort.Search(len(all.Bookings)+1, func(n int) bool {
			h.calendar.Calendar = &fit.Calendar{Total: all.Total, Bookings: all.Bookings[:n], Runs: all.Runs}
			return !d.fitsOn(&h)
		})
		if n > 0 && n <= len(all.Bookings) && (obstacle == nil || all.Bookings[n-1].From.After(obstacle.From)) {
			on, obstacle = &r.hosts[i], all.Bookings[n-1].Reservation
		}
	}
	return on, obstacle
}

// describeObstacle returns the reason of a run that a reservation keeps off a host. The reason doesn't name the holder,
// who may be in another workspace. isFree is true if the run would start now without the reservation.
func describeObstacle(h *host, res *model.Reservation, now time.Time, isFree bool) *Reason {
	text := fmt.Sprintf("it would overlap reservation %s on %s, %s", res.Name, h.node.Name, res.Period())
	switch longest, _ := adviseDuration(res.From.Sub(now)); {
	case longest == "":
		text = fmt.Sprintf("the resources that it needs on %s belong to reservation %s until %s", h.node.Name, res.Name, res.Until.Format(timeFormat))
	case isFree:
		text += "; with --max-duration " + longest + " it would start now"
	default:
		text += "; with --max-duration " + longest + " it could start before then, when enough is free"
	}
	return &Reason{Code: CodeWaitingForReservation, Message: text}
}

// advisedDurations are the max durations that messages suggest. The list is short, because each change of a message is a
// log entry and an event.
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

// adviseDuration returns the longest suggested max duration with which a run ends within the time that is left, and for
// how long this stays the answer; empty: there is none. The result leaves the user up to a minute to start the run.
func adviseDuration(left time.Duration) (text string, validFor time.Duration) {
	for _, row := range advisedDurations {
		for _, n := range row.counts {
			term, placed := fit.Term{MaxDuration: time.Duration(n) * row.unit}, time.Unix(0, 0)
			if needed := term.End(placed).Sub(placed) + min(term.MaxDuration/2, time.Minute); needed < left {
				return fmt.Sprintf("%d%s", n, row.symbol), left - needed
			}
		}
	}
	return "", 0
}

// considerAdvice calls consider with the times after which the messages of waiting runs suggest a shorter max duration.
// The start and the end of a reservation change the state, which wakes the loop.
func considerAdvice(view state.View, now time.Time, consider func(time.Duration)) {
	for res := range state.Reservations(view) {
		if text, validFor := adviseDuration(res.From.Sub(now)); text != "" {
			consider(validFor)
		}
	}
}
