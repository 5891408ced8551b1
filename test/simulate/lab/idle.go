package lab

import (
	"cmp"
	"slices"
	"time"

	"berth/model"
	"berth/scheduler"
	"berth/state"
)

// This file checks, after every step of the simulation, that GPUs aren't left idle for no reason while a queued run
// could use them. berth may keep GPUs idle if it has promised them to someone else. A reservation is a promise that an
// admin makes to a user for a period of time. A reserved place is one that the scheduler makes to a queued run, by
// keeping resources free until the run fits.

// Reasons why a GPU stays idle even though a queued run could use it. The last two are violations.
const (
	activeReservation = "active reservation"
	nearReservation   = "reservation within an hour"
	laterReservation  = "reservation within the max duration"
	reservedPlace     = "reserved place"
	ownLargerRun      = "place for a larger run of the same user"
	limitHeadroom     = "room under a GPU limit"
	preempt           = "reclaim of lent GPUs"
	keptPlace         = "kept place of a restart"
	diskElsewhere     = "wait for the node with the disk"
	failedPlace       = "retry avoids the place of its failure"
	farReservation    = "no promise: far reservation, no max duration"
	noPromise         = "no promise"
)

// idleWatch tracks the GPUs that are currently idle even though queued runs could use them.
type idleWatch struct {
	gpus        map[string]int // GPU counts, keyed by cause
	needsRounds bool           // more scheduler rounds must run before the idle GPUs count as a violation
}

// idlePool tracks the idle GPUs while watchIdleGPUs hands them out to queued runs.
type idlePool struct {
	free     gpuCounts // idle GPUs outside active reservations that haven't been handed out yet
	taken    gpuCounts // GPUs that have been handed out from free
	reserved gpuCounts // idle GPUs in active reservations
	promised int       // GPUs in reserved places that haven't yet been used to explain an idle GPU
}

// watchIdleGPUs tries the queued runs on the free GPUs, oldest first, and works out why those that fit aren't running.
func (l *lab) watchIdleGPUs() {
	l.idle = idleWatch{gpus: map[string]int{}}
	if len(l.queue.runs) == 0 {
		return
	}

	idle := l.findIdlePool()
	gpuUsage := l.findUsage()
	for _, w := range l.queue.runs {
		firstCause := l.handOutIdleGPUs(idle, gpuUsage, w)

		unjustified := firstCause == noPromise || firstCause == farReservation
		if !unjustified {
			w.unservedSince = time.Time{}
			continue
		}

		// Nothing justifies the idle GPUs. The scheduler gets a minute to use them.
		w.unservedSince = cmp.Or(w.unservedSince, l.now)
		if l.now.Sub(w.unservedSince) > time.Minute {
			l.violateOnce("idle GPUs, "+firstCause, w, "free GPUs by host: %v", l.findFreeGPUs("", l.now, nil))
		} else if firstCause == noPromise {
			l.idle.needsRounds = true
		}
	}
}

// handOutIdleGPUs hands out idle GPUs once for each run that w represents, and counts them in l.idle and gpuUsage. It
// returns why the first of those runs isn't running, or "" if it got no GPUs.
func (l *lab) handOutIdleGPUs(idle *idlePool, gpuUsage usage, w *waitingRun) (firstCause string) {
	// A gang, whose runs (ranks) start together, is handled as a whole through rank 0.
	if w.Rank != 0 {
		return ""
	}

	for range l.countRepresentedRuns(w) {
		if l.isHeld(w, gpuUsage) { // by a limit, for example, so it couldn't start even on an empty node
			break
		}
		cause := l.takeIdleGPUs(idle, w)
		if cause == "" {
			break // the run doesn't fit
		}
		firstCause = cmp.Or(firstCause, cause)
		l.idle.gpus[cause] += w.gpus()
		gpuUsage.add(w.Run, w.gpus())
	}
	return firstCause
}

// findIdlePool returns a pool of all the GPUs that are idle now.
func (l *lab) findIdlePool() *idlePool {
	outsideReservations := l.findFreeGPUs("", l.now, nil)
	all := l.findFreeGPUs("", time.Time{}, nil) // the zero time ignores reservations
	idle := &idlePool{
		free:     outsideReservations,
		taken:    make(gpuCounts, len(l.nodes)),
		reserved: make(gpuCounts, len(all)),
	}
	for i := range all {
		idle.reserved[i] = all[i] - outsideReservations[i]
	}

	for _, w := range l.queue.runs {
		if w.PlaceReserved {
			idle.promised += w.gpus()
		}
	}
	return idle
}

// takeIdleGPUs pretends to place a run on idle GPUs. It returns the reason why berth hasn't placed the run there, or ""
// if the run doesn't fit. It prefers GPUs that no reservation needs, so that a reservation explains only its own GPUs.
func (l *lab) takeIdleGPUs(idle *idlePool, w *waitingRun) (cause string) {
	fitsFree := l.take(slices.Clone(idle.free), w) // take subtracts the run's GPUs, so try it on a copy
	if !fitsFree {
		if l.take(idle.reserved, w) {
			return activeReservation
		}
		return ""
	}

	reservationCause := l.takeAvoidingReservations(idle, w)

	// If several causes apply, the first of these wins.
	cause = cmp.Or(l.findOtherWait(w), reservationCause, l.findPromise(w, idle.promised > 0))
	if cause == reservedPlace {
		idle.promised -= w.gpus()
	}
	return cause
}

// takeAvoidingReservations puts a run on idle GPUs, looking less and less far ahead for reservations until it fits. It
// returns the kind of upcoming reservation that it couldn't avoid, or "" if there is none.
func (l *lab) takeAvoidingReservations(idle *idlePool, w *waitingRun) (cause string) {
	if l.takeUnreserved(idle, w, w.job.maxDuration+time.Hour) {
		return ""
	}
	if l.takeUnreserved(idle, w, time.Hour) {
		return laterReservation
	}
	if l.takeUnreserved(idle, w, 0) {
		return nearReservation
	}
	return ""
}

// takeUnreserved puts a run on idle GPUs that nobody else's reservation needs within the given time. It reports whether
// the run fits.
func (l *lab) takeUnreserved(idle *idlePool, w *waitingRun, within time.Duration) bool {
	usable := l.findFreeGPUs(w.User, l.now.Add(within), nil)
	for i := range usable {
		usable[i] = min(idle.free[i], usable[i]-idle.taken[i])
	}

	rest := slices.Clone(usable)
	if !l.take(rest, w) {
		return false
	}

	for i := range rest {
		taken := usable[i] - rest[i]
		idle.free[i] -= taken
		idle.taken[i] += taken
	}
	return true
}

// countRepresentedRuns returns how many runs a queued run represents. That can be more than one for a job array,
// which keeps only its next few tasks in the queue.
func (l *lab) countRepresentedRuns(w *waitingRun) int {
	j := w.job
	if j.arraySize > 0 && j.arrayLimit == 0 && w.Attempt == 1 {
		remaining := j.arraySize - len(j.tasks)
		return max(1, min(gpusPerNode, remaining/gpusPerNode))
	}
	return 1
}

// findOtherWait returns a reason for a run to wait no matter which GPUs are idle, or "" if there is none.
func (l *lab) findOtherWait(w *waitingRun) string {
	awaitsBorrowed := func(o *waitingRun) bool { return o.Reason == model.ReasonWaitingForBorrowedGPUs }
	code := scheduler.Code(w.Reason)
	switch {
	case code == scheduler.CodeWaitingForVolume:
		return diskElsewhere
	case code == scheduler.CodeWaitingForOtherPlace:
		return failedPlace
	case len(l.View().KeptPlaces(l.now)) > 0:
		return keptPlace
	case slices.ContainsFunc(l.queue.runs, awaitsBorrowed):
		return preempt
	}
	return ""
}

// findPromise returns what keeps a run off idle GPUs that no reservation needs. hasReservedPlaces is true if the places
// reserved for queued runs can still explain more idle GPUs.
func (l *lab) findPromise(w *waitingRun, hasReservedPlaces bool) string {
	anyRun := func(is func(*waitingRun) bool) bool { return slices.ContainsFunc(l.queue.runs, is) }
	isLarger := func(o *waitingRun) bool { return o.Workspace == w.Workspace && o.gpus() > w.gpus() }
	isOwnLarger := func(o *waitingRun) bool { return o.User == w.User && isLarger(o) }

	code := scheduler.Code(w.Reason)
	awaitsReservation := code == scheduler.CodeWaitingForReservation
	hasMaxDuration := w.job.maxDuration > 0

	// A distant reservation doesn't justify holding back a run that has no max duration. That's a violation even if
	// reserved places could explain the idle GPUs.
	if awaitsReservation && !hasMaxDuration && !l.isReservationNear() {
		return farReservation
	}
	if hasReservedPlaces {
		return reservedPlace
	}
	if awaitsReservation {
		if hasMaxDuration {
			return laterReservation
		}
		return nearReservation
	}

	// The GPUs may be kept for a larger run in the queue.
	hasGPULimit := w.job.owner.workspace.gpus > 0
	if hasGPULimit && anyRun(isLarger) {
		return limitHeadroom
	}
	if code == scheduler.CodeWaitingForTurn && anyRun(isOwnLarger) {
		return ownLargerRun
	}
	return noPromise
}

// isReservationNear reports whether a reservation starts within the next hour.
func (l *lab) isReservationNear() bool {
	for r := range state.Reservations(l.View()) {
		if r.From.After(l.now) && r.From.Sub(l.now) <= time.Hour {
			return true
		}
	}
	return false
}

// countGPUHours adds the next hours to the totals of used and idle GPU hours. Nothing may change during that time.
func (l *lab) countGPUHours(hours float64) {
	r := &l.result
	thisWeek := l.thisWeek()

	idle := 0
	for cause, gpus := range l.idle.gpus {
		r.IdleGPUHours[cause] += float64(gpus) * hours
		idle += gpus
	}
	thisWeek.IdleGPUHours += float64(idle) * hours

	// GPU time is contested while someone who isn't greedy waits for a reason other than a limit.
	othersWait := slices.ContainsFunc(l.queue.runs, func(w *waitingRun) bool {
		return !w.job.owner.greedy && !model.Code(w.Reason).IsAdmission()
	})

	for c := range l.containers() {
		used := float64(c.task.job.gpus) * hours
		thisWeek.UsedGPUHours += used
		if c.task.job.isService {
			r.ServiceUse.HeldGPUHours += used
		}
		if othersWait {
			r.ContestedGPUHours += used
		}
		if othersWait && c.task.job.owner.greedy {
			r.GreedyGPUHours += used
		}
	}
}
