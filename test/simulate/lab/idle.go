package lab

import (
	"cmp"
	"slices"
	"time"

	"berth/model"
	"berth/scheduler"
	"berth/state"
)

// What keeps a GPU idle although a waiting run could use it. The last two are violations.
const (
	activeReservation = "active reservation"
	nearReservation   = "reservation within an hour"
	laterReservation  = "reservation within the max duration"
	reservedPlace     = "reserved place"
	ownLargerRun      = "place for a larger run of the same user"
	roomUnderLimit    = "room under a GPU limit"
	reclaim           = "reclaim of lent GPUs"
	keptPlace         = "kept place of a restart"
	diskElsewhere     = "wait for the host with the disk"
	failedPlace       = "retry avoids the place of its failure"
	farReservation    = "no promise: far reservation, no max duration"
	noPromise         = "no promise"
)

// idleWatch has the GPUs that are idle now although waiting runs could use them.
type idleWatch struct {
	gpus        map[string]int // by cause
	needsRounds bool           // the next rounds decide whether idle GPUs are a violation
}

// watchIdleGPUs puts the waiting runs on the free GPUs, the oldest first, and finds out why each isn't there.
func (l *lab) watchIdleGPUs() {
	l.idle = idleWatch{gpus: map[string]int{}}
	if len(l.queue.runs) == 0 {
		return
	}
	free, u, promised := l.findRoom("", l.now, nil), l.findUsage(), 0
	for _, w := range l.queue.runs {
		if w.PlaceReserved {
			promised += w.gpus()
		}
	}
	reserved := l.findRoom("", time.Time{}, nil)
	for i := range reserved {
		reserved[i] -= free[i]
	}
	for _, w := range l.queue.runs {
		cause := ""
		for n := l.countRunsBehind(w); n > 0 && w.Rank == 0 && !l.isHeld(w, u); n-- {
			row := activeReservation
			if l.take(free, w) {
				cause = cmp.Or(cause, l.findPromise(w, promised > 0))
				row = cause
			} else if !l.take(reserved, w) {
				break
			}
			if row == reservedPlace {
				promised -= w.gpus()
			}
			l.idle.gpus[row] += w.gpus()
			u.add(w.Run, w.gpus())
		}
		if cause != noPromise && cause != farReservation {
			w.unservedSince = time.Time{}
		} else if w.unservedSince = cmp.Or(w.unservedSince, l.now); l.now.Sub(w.unservedSince) > time.Minute {
			l.violateOnce("idle GPUs, "+cause, w, "free GPUs by host: %v", l.findRoom("", l.now, nil))
		} else if cause == noPromise {
			l.idle.needsRounds = true
		}
	}
}

// countRunsBehind returns for how many runs a waiting run stands: an array has only its next members in the queue.
func (l *lab) countRunsBehind(w *waitingRun) int {
	if j := w.job; j.arraySize > 0 && j.arrayLimit == 0 && w.Attempt == 1 {
		return max(1, min(gpusPerHost, (j.arraySize-len(j.tasks))/gpusPerHost))
	}
	return 1
}

// findPromise returns what keeps a run from the free GPUs on which it fits. hasReservedPlaces says that the reserved
// places of waiting runs may explain more idle GPUs.
func (l *lab) findPromise(w *waitingRun, hasReservedPlaces bool) string {
	anyRun := func(is func(*waitingRun) bool) bool { return slices.ContainsFunc(l.queue.runs, is) }
	isLarger := func(o *waitingRun) bool { return o.Workspace == w.Workspace && o.gpus() > w.gpus() }
	switch code := scheduler.Code(w.Reason); {
	case code == scheduler.CodeWaitingForVolume:
		return diskElsewhere
	case code == scheduler.CodeWaitingForOtherPlace:
		return failedPlace
	case len(l.View().KeptPlaces(l.now)) > 0:
		return keptPlace
	case anyRun(func(o *waitingRun) bool { return o.Reason == model.ReasonWaitingForLentGPUs }):
		return reclaim
	case !l.take(l.findRoom(w.User, l.now.Add(time.Hour), nil), w):
		return nearReservation
	case w.job.maxDuration > 0 && !l.take(l.findRoom(w.User, l.now.Add(w.job.maxDuration+time.Hour), nil), w):
		return laterReservation
	case code == scheduler.CodeWaitingForReservation && w.job.maxDuration == 0 && !l.isReservationNear():
		return farReservation
	case hasReservedPlaces:
		return reservedPlace
	case code == scheduler.CodeWaitingForReservation && w.job.maxDuration > 0:
		return laterReservation
	case code == scheduler.CodeWaitingForReservation, code == scheduler.CodeWaitingForTurn && l.isReservationNear():
		return nearReservation
	case w.job.owner.workspace.gpus > 0 && anyRun(isLarger):
		return roomUnderLimit
	case code == scheduler.CodeWaitingForTurn && anyRun(func(o *waitingRun) bool { return o.User == w.User && isLarger(o) }):
		return ownLargerRun
	}
	return noPromise
}

func (l *lab) isReservationNear() bool {
	for r := range state.Reservations(l.View()) {
		if r.From.After(l.now) && r.From.Sub(l.now) <= time.Hour {
			return true
		}
	}
	return false
}

// countGPUHours adds a time in which nothing changes to the sums of used and idle GPUs.
func (l *lab) countGPUHours(hours float64) {
	r, w := &l.result, l.thisWeek()
	for cause, gpus := range l.idle.gpus {
		r.IdleGPUHours[cause] += float64(gpus) * hours
	}
	idle := 0
	for _, gpus := range l.idle.gpus {
		idle += gpus
	}
	w.IdleGPUHours += float64(idle) * hours
	othersWait := slices.ContainsFunc(l.queue.runs, func(w *waitingRun) bool {
		return !w.job.owner.isGreedy && !model.Code(w.Reason).IsAdmission()
	})
	for c := range l.containers() {
		used := float64(c.task.job.gpus) * hours
		w.UsedGPUHours += used
		if othersWait {
			r.ContestedGPUHours += used
		}
		if othersWait && c.task.job.owner.isGreedy {
			r.GreedyGPUHours += used
		}
	}
}
