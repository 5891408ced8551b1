package lab

import (
	"cmp"
	"slices"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/scheduler"
)

// This file measures how long runs wait in the queue, and checks that they wait fairly. A run is overtaken when it
// would fit if it weren't for runs that started later. berth allows that until the run has waited long enough to be
// overdue. The file also checks forecasts, the expected start times that berth shows for queued runs.
//
// The lab works out for itself when a run is overdue. waitingRun's lowercase fields are the lab's records, and the
// capitalized ones, such as OverdueSince, are berth's. A broken rule is a violation, and a case that is only counted is
// a near miss.

const (
	// overdueAfter is how long a run can be its user's oldest queued run before later runs must make way for it.
	overdueAfter = day
	// overdueSlack is the time allowed for warning and stopping those later runs.
	overdueSlack = 2 * time.Hour
	// forecastSlack is how much later than expected a run may start.
	forecastSlack = 15 * time.Minute
)

// queueWatch tracks the queued runs. It leaves out runs that are waiting for other jobs.
type queueWatch struct {
	runs       []*waitingRun // oldest first
	byID       map[string]*waitingRun
	waits      map[string][]float64 // in hours, keyed by kind of work
	planner    *scheduler.Planner   // makes the forecasts
	forecastAt time.Time            // when the latest forecast was made
}

// waitingRun is a queued run, along with the lab's own record of its wait.
type waitingRun struct {
	*model.Run
	job    *job
	since  time.Time // when the lab first saw the run in the queue
	seenAt time.Time // when watchQueue last saw it there; zero if it has left

	// expectedAt is the forecast start. It's zero if nobody asked or the start was unknown.
	expectedAt time.Time
	// firstSince is when the run became its user's oldest queued run.
	firstSince time.Time
	// heldAt is the last time a budget held the run back.
	heldAt time.Time
	// userFullAt and workspaceFullAt are the last times that its user's or workspace's GPU limit was used up by runs
	// that don't have to make way for this one.
	userFullAt, workspaceFullAt time.Time
	// overtakenSince is when later runs became the only thing in this run's way, or zero if it isn't overtaken.
	overtakenSince time.Time
	// wrongedSince is like overtakenSince, but is reset while a run with an older claim is queued.
	wrongedSince time.Time
	// unservedSince is when the run started to fit on idle GPUs that aren't promised to anyone, or zero if it doesn't.
	unservedSince time.Time

	reported []string // the kinds of violations and near misses already reported
}

// gpus returns how many GPUs the run needs. For a gang, whose runs start together, it counts all of them.
func (w *waitingRun) gpus() int { return w.job.gpus * max(1, w.Size) }

// neededUntil returns how long the run needs its GPUs to be unreserved if it starts at start. A reservation that begins
// by then keeps the run from starting.
func (w *waitingRun) neededUntil(start time.Time) time.Time {
	return start.Add(time.Hour + w.job.maxDuration)
}

func newQueueWatch() queueWatch {
	return queueWatch{byID: map[string]*waitingRun{}, waits: map[string][]float64{}, planner: scheduler.NewPlanner()}
}

// watchQueue runs after every step of the simulation. It records which runs have entered and left the queue, checks
// that each has a reason for waiting, and occasionally asks for a forecast.
func (l *lab) watchQueue() {
	q := &l.queue
	for _, w := range q.runs {
		w.seenAt = time.Time{}
	}

	var submitted *waitingRun // the first queued run that was submitted in this step
	for run := range l.View().PendingRuns() {
		w := q.byID[run.ID]
		if w == nil {
			w = &waitingRun{job: l.jobOf(run), since: l.now}
			q.byID[run.ID] = w
			q.runs = append(q.runs, w)
			if submitted == nil && w.job.submittedAt.Equal(l.now) && !w.job.hasStarted {
				submitted = w
			}
		}

		w.Run = run
		w.seenAt = l.now
		if model.Code(w.Reason).IsAboutBudget() {
			w.heldAt = l.now
		}

		noReason := w.Reason == "" || w.Message == "" || w.Reason == model.ReasonWaitingForPlacement
		if noReason && l.now.Sub(w.since) > time.Minute {
			l.noteNearMissOnce(lateReason, w)
		}
		if noReason && l.now.Sub(w.since) > tick {
			l.violateOnce("a run waits without a reason", w, "since %s", words.Time(w.since))
		}
	}

	// Runs that the loop above didn't see have left the queue.
	for _, w := range q.runs {
		if w.seenAt.IsZero() {
			delete(q.byID, w.ID)
			l.judgeForecast(w)
		}
	}
	q.runs = slices.DeleteFunc(q.runs, func(w *waitingRun) bool { return w.seenAt.IsZero() })

	if len(q.runs) > 0 && l.now.Before(l.end) {
		thisWeek := l.thisWeek()
		oldestWait := l.now.Sub(q.runs[0].since)
		thisWeek.LongestWaitHours = max(thisWeek.LongestWaitHours, oldestWait.Hours())
	}

	// A forecast is expensive, so a long simulation asks less often.
	forecastInterval := min(2*time.Hour, time.Duration(l.Days)*2*time.Minute)
	if submitted != nil && l.now.Sub(q.forecastAt) >= forecastInterval {
		l.askForecast(submitted)
	}
}

// noteStart records how long a run waited before its process started.
func (l *lab) noteStart(c *container) {
	j := c.task.job
	since := c.run.Times.Assigned
	if w := l.queue.byID[c.run.ID]; w != nil {
		since = w.since
	}

	kind := j.kind
	if !j.owner.greedy { // the work of greedy people stays under its own kind
		switch {
		case j.hasStarted && c.run.Attempt > 1:
			kind = "run after a stop or a failure"
		case j.arraySize > 0 && j.hasStarted:
			kind = "sweep, other tasks"
			since = j.submittedAt
		case j.arraySize > 0:
			kind = "sweep, first task"
		}
	}

	l.queue.waits[kind] = append(l.queue.waits[kind], l.now.Sub(since).Hours())

	// Mark the job as started, and schedule its onStart hook the first time.
	if !j.hasStarted && j.onStart != nil {
		l.after(0, j.onStart)
	}
	j.hasStarted = true
}

// askForecast records the expected start of a run, which a real owner would look up after submitting.
func (l *lab) askForecast(w *waitingRun) {
	l.queue.forecastAt = l.now

	// The planner hides the runs that have no name, so name only this one.
	nameOf := func(run *model.Run) (name, owner string) {
		if run.ID == w.ID {
			return "mine", run.User
		}
		return "", ""
	}

	queue := l.queue.planner.Queue(l.View(), l.now, nameOf)
	for _, e := range model.QueueEntries(queue) {
		if e.Run == w.ID {
			w.expectedAt = e.StartsAt
		}
	}

	if w.expectedAt.IsZero() {
		l.result.Forecasts.Unknown++
	}
}

// judgeForecast compares the current time with the expected start of a run that has just left the queue.
func (l *lab) judgeForecast(w *waitingRun) {
	if w.expectedAt.IsZero() {
		return
	}

	f := &l.result.Forecasts
	switch {
	case l.now.After(w.expectedAt.Add(forecastSlack)):
		f.Broken[w.job.kind]++
		f.Examples = append(f.Examples, l.newViolation("late start", w.Run, "%s, submitted at %s, was expected at %s",
			w.job.kind, words.Time(w.since), words.Time(w.expectedAt)))
	case l.View().Run(w.ID).Node != "":
		f.Kept++
	}
}

// checkOverdueRuns checks the bound on overtaking: once a run is overdue, no run that starts later may keep it waiting.
// A run with a priority above 0 is immediately overdue with respect to lower priorities. Once a person has an active
// run that waited for a day, their next run doesn't become overdue until a day after that one finishes.
func (l *lab) checkOverdueRuns() {
	// Note who has an active run that waited for a day.
	for c := range l.containers() {
		if waitedUntilOverdue(c.run) {
			c.task.job.owner.lateRunAt = l.now.Add(3 * tick) // until the next check
		}
	}

	gpuUsage := l.findUsage()
	seenUsers := map[string]bool{}
	for _, w := range l.queue.runs {
		if l.View().Run(w.ID).Phase != model.PhasePending {
			continue
		}

		if !w.OverdueSince.IsZero() {
			l.queue.restartClocksOf(w.User) // a person has one overdue run at a time
		}

		// The queue is sorted oldest first, so the first run seen for a user is that user's oldest.
		if !seenUsers[w.User] {
			seenUsers[w.User] = true
			w.firstSince = cmp.Or(w.firstSince, l.now)
		}

		l.checkOvertaking(w, gpuUsage)
	}
}

// waitedUntilOverdue reports whether a run spent at least overdueAfter in the queue before it was placed.
func waitedUntilOverdue(run *model.Run) bool {
	return run.Times.Assigned.Sub(run.Times.Created) >= overdueAfter
}

// restartClocksOf clears firstSince on a user's queued runs that berth doesn't consider overdue, so that the time they
// have waited so far doesn't count.
func (q *queueWatch) restartClocksOf(user string) {
	for _, w := range q.runs {
		if w.User == user && w.OverdueSince.IsZero() {
			w.firstSince = time.Time{}
		}
	}
}

// checkOvertaking checks that w, if it's overdue, isn't kept waiting by later runs.
func (l *lab) checkOvertaking(w *waitingRun, gpuUsage usage) {
	// The clock starts once w is its user's oldest queued run, and the user has no active run that waited for a day.
	countFrom := latest(cmp.Or(w.firstSince, l.now), w.job.owner.lateRunAt)
	overdueAt := countFrom.Add(overdueAfter)
	isLater := func(run *model.Run) bool { return l.mustMakeWay(run, w, overdueAt) }
	l.noteFullLimits(w, isLater)

	overdue := w.Priority > 0 || l.now.After(overdueAt)
	tookItsPlace := func(run *model.Run) bool { return isLater(run) && !w.startedOutsideFullLimit(run) }
	overtaken := overdue && !l.isHeld(w, gpuUsage) && l.isOvertaken(w, tookItsPlace)
	l.judgeOvertaking(w, overtaken)
}

// mustMakeWay reports whether an active run counts as a later run, which isn't allowed to keep w waiting. overdueAt is
// when w becomes overdue.
func (l *lab) mustMakeWay(run *model.Run, w *waitingRun, overdueAt time.Time) bool {
	placedAt := run.Times.Assigned

	// A run that waited for a day itself, or was preempted before, may have the older claim. Even if w has a higher
	// priority, such a run has to make way only if it has fewer GPUs than w needs.
	senior := waitedUntilOverdue(run) || l.taskOf(run).wasPreempted
	if senior && len(run.Devices) >= w.job.gpus {
		return false
	}
	if run.Guaranteed || l.startedByReservation(run, w) {
		return false // the run has a right to its GPUs
	}
	if !placedAt.After(w.heldAt) {
		return false // a budget has held w back since, so w couldn't have had those GPUs
	}

	passedOverdueRun := run.Priority <= w.Priority && placedAt.After(overdueAt) && !senior
	passedHigherPriority := w.Priority > max(0, run.Priority) && placedAt.After(w.since)
	return passedOverdueRun || passedHigherPriority
}

// noteFullLimits records which GPU limits would hold a run back even without the later runs.
func (l *lab) noteFullLimits(w *waitingRun, isLater func(*model.Run) bool) {
	limits := w.job.owner.workspace
	if limits.gpus == 0 && limits.userGPUs == 0 {
		return
	}

	needed := usage{}
	needed.add(w.Run, w.gpus())
	for c := range l.containers() {
		if c.run.Workspace == w.Workspace && !isLater(c.run) {
			needed.add(c.run, len(c.run.Devices))
		}
	}

	nextCheck := l.now.Add(3 * tick)
	if limits.userGPUs > 0 && needed[w.User] > limits.userGPUs {
		w.userFullAt = nextCheck
	}
	if limits.gpus > 0 && needed[w.Workspace] > limits.gpus {
		w.workspaceFullAt = nextCheck
	}
}

// startedOutsideFullLimit reports whether a run started while a limit held w back, and doesn't count toward that limit.
// Such a run took nothing that w could have had.
func (w *waitingRun) startedOutsideFullLimit(run *model.Run) bool {
	placedAt := run.Times.Assigned
	if placedAt.Before(w.workspaceFullAt) {
		return run.Workspace != w.Workspace
	}
	return placedAt.Before(w.userFullAt) && run.User != w.User
}

// startedByReservation reports whether a run got its GPUs ahead of a waiting run because an admin had reserved them for
// its owner. Such a run keeps running after the reservation ends.
func (l *lab) startedByReservation(run *model.Run, w *waitingRun) bool {
	from := l.taskOf(run).reservedFrom
	if from.IsZero() {
		return false
	}
	if !from.After(run.Times.Assigned) { // the reservation had begun when the run was placed
		return true
	}

	// A reservation keeps others off its GPUs before it begins, so its holder can start early. If the early run is
	// smaller than w, it's only borrowing the GPUs, and the reservation doesn't excuse it.
	wasKeptOff := !from.After(w.neededUntil(run.Times.Assigned))
	return wasKeptOff && len(run.Devices) >= w.gpus()
}

// judgeOvertaking records a violation if a run stays overtaken for too long. If the run is queued behind one with an
// older claim, the case is only counted as a near miss.
func (l *lab) judgeOvertaking(w *waitingRun, overtaken bool) {
	if !overtaken {
		w.overtakenSince = time.Time{}
		w.wrongedSince = time.Time{}
		return
	}

	w.overtakenSince = cmp.Or(w.overtakenSince, l.now)
	if l.now.Sub(w.overtakenSince) > overdueSlack {
		l.noteNearMissOnce(overtakenInLine, w)
	}

	if l.hasOlderClaimQueued(w.Run) {
		w.wrongedSince = time.Time{}
		return
	}

	w.wrongedSince = cmp.Or(w.wrongedSince, l.now)
	if l.now.Sub(w.wrongedSince) > overdueSlack {
		l.violateOnce("an overdue run is passed", w, "it waits since %s; since %s only later runs are in its way",
			words.Time(w.since), words.Time(w.wrongedSince))
	}
}

// hasOlderClaimQueued reports whether the scheduler may be reserving a place for a run that goes before this one:
// either one with a higher priority, or one that has a reserved place and became overdue earlier. Backfilling such a
// place doesn't count as overtaking.
func (l *lab) hasOlderClaimQueued(run *model.Run) bool {
	return slices.ContainsFunc(l.queue.runs, func(w *waitingRun) bool {
		if w.Priority > run.Priority {
			return !model.Code(w.Reason).IsAdmission()
		}
		wasOverdueEarlier := w.PlaceReserved && !w.OverdueSince.IsZero() && w.OverdueSince.Before(run.OverdueSince)
		return w.Priority == run.Priority && wasOverdueEarlier
	})
}

// isOvertaken reports whether a run doesn't fit now but would fit without the later runs.
func (l *lab) isOvertaken(w *waitingRun, isLater func(*model.Run) bool) bool {
	until := w.neededUntil(l.now)
	freeWithoutLater := l.findFreeGPUs("", until, isLater)
	if fits := l.take(freeWithoutLater, w); !fits {
		return false
	}

	freeNow := l.findFreeGPUs("", until, nil)
	fitsNow := l.take(freeNow, w)
	return !fitsNow
}
