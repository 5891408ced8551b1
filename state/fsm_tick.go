package state

import (
	"fmt"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// The state never reads a clock, so nothing expires by itself. Everything that happens at a set time needs a Tick in
// the log. Each kind of scheduled work, such as deleting volumes or stopping idle runs, is a timer.

// Tick is the command that does the work that has come due, such as deletions and warnings. The leader proposes it at
// View.NextTickAt. A Tick that comes too early changes nothing, and one that comes late doesn't cut a warning short:
// even if there was no leader for a while, a volume is deleted only once its owner has had PurgeWarning to react.
type Tick struct {
	// Part selects a single timer, from 1 to TickParts. If it's 0, all timers run.
	Part int `cbor:"1,keyasint,omitempty"`
}

// maxWorkPerTick limits the work in one entry, so that other entries don't have to wait long. The next Tick does the
// rest.
const maxWorkPerTick = 1000

func (c *Tick) apply(t *entryTx) error {
	timers := t.timers()
	if c.Part > 0 && c.Part <= len(timers) {
		timers = timers[c.Part-1 : c.Part]
	}

	for range maxWorkPerTick {
		if !stepFirstDue(timers) {
			break
		}
	}
	return nil
}

// stepFirstDue does one piece of work for the first timer that has work due. It returns false if no timer does.
func stepFirstDue(timers []timer) bool {
	for _, each := range timers {
		if each.step() {
			return true
		}
	}
	return false
}

// TickParts returns the highest value of Tick.Part.
func TickParts() int { return len(new(entryTx).timers()) }

// NextTickAt returns when a Tick will next have something to do, or the zero time if nothing is scheduled. The answer
// changes only with TopicVolumes, TopicRuns, TopicInstances, TopicNodes, TopicDevices, TopicReservations and
// TopicImageNames.
func (v View) NextTickAt() (at time.Time) {
	for _, each := range new(entryTx).timers() {
		at = earliestKnown(at, each.dueAt(v))
	}
	return at
}

// NextTick returns the Tick that the leader must propose next, and when. The time is zero if nothing is scheduled. now
// is the leader's clock.
//
// A Tick follows the old default retention until the cluster has applied LiftRetention, which may have to wait for an
// upgrade to finish. In the meantime, NextTick selects one timer at a time, so that it can leave out the one for jobs.
func (v View) NextTick(now time.Time) (tick *Tick, at time.Time) {
	if !v.hasOldDefaultRetention() {
		return &Tick{}, v.NextTickAt()
	}

	tick = &Tick{}
	for i, each := range new(entryTx).timers() {
		due := each.dueAt(v)
		if due.IsZero() || (!at.IsZero() && !due.Before(at)) {
			continue
		}
		if each.expiresJobs && v.isOldDefaultDue(latestOf(due, now)) {
			continue
		}
		tick.Part = i + 1
		at = due
	}
	return tick, at
}

// timer is one kind of scheduled work.
type timer struct {
	// dueAt returns when work is next due, or the zero time if none is scheduled.
	dueAt func(View) time.Time
	// step does one piece of work, and reports whether any was due.
	step func() bool
	// expiresJobs is set on the timer that deletes finished jobs.
	expiresJobs bool
}

// timers lists everything that a Tick does. Only the step functions use t, so callers that don't need them can use an
// empty entryTx.
func (t *entryTx) timers() []timer {
	jobTimer := newTimer(t, firstDue(instances, "expiring", jobDueAt), t.retention.tick)
	jobTimer.expiresJobs = true

	return []timer{
		newTimer(t, firstDue(volumes, "due", volumeDueAt), t.volumes.tick),
		newTimer(t, firstDue(runs, "due", runDueAt), t.runs.tick),
		newTimer(t, firstDue(runs, "ending", runWarningDueAt), t.runs.warnOfMaxDuration),
		newTimer(t, firstDue(instances, "due", instanceDueAt), t.instances.tick),
		newTimer(t, firstDue(nodes, "due", nodeDrainDueAt), t.nodes.enforceDrainDeadline),
		// A run can fail on one node or GPU and then be restarted on another. This timer fires once the run has worked
		// there long enough to prove that the original hardware was at fault.
		newTimer(t, nextProof, t.runs.tickFailures),
		{dueAt: View.calendarDueAt, step: t.calendar.tick},
		newTimer(t, firstDue(runs, "reclaimed", preemptionExpiresAt), t.runs.tickPreemption),
		newTimer(t, nextFailover, t.runs.tickFailover),
		newTimer(t, nextResume, t.volumes.resume),
		newTimer(t, nextAbandonment, t.runs.tickAbandonment),
		newTimer(t, firstDue(devices, "drain_due", drainDueAt), t.devices.tickDrains),
		jobTimer,
		newTimer(t, firstDue(nodes, "lost", lostNodeDueAt), t.nodes.removeLost),
		newTimer(t, firstDue(imageNames, "due", setupImageDueAt), t.expireSetupImage),
	}
}

// nextDue is a function that returns the object that's due first, and when. The time is zero if nothing is scheduled.
type nextDue[T any] = func(memdb.Reader) (T, time.Time)

// newTimer returns a timer for the objects that next finds. Each step calls tick for one object whose time has come.
func newTimer[T any](t *entryTx, next nextDue[T], tick func(T)) timer {
	return timer{
		dueAt: func(v View) time.Time {
			_, at := next(v)
			return at
		},
		step: func() bool {
			object, at := next(t)
			if at.IsZero() || at.After(t.at) {
				return false
			}
			tick(object)
			return true
		},
	}
}

// firstDue returns a nextDue that reads the first row of an index that's sorted by due time.
func firstDue[T any](table *memdb.Table[T], index string, dueAt func(*T) time.Time) nextDue[*T] {
	return func(in memdb.Reader) (*T, time.Time) {
		if row := memdb.First(table.Scan(in, index)); row != nil {
			return row, dueAt(row)
		}
		return nil, time.Time{}
	}
}

// dueKey returns a row's key in an index that's sorted by due time. For the zero time it returns nil, which leaves the
// row out of the index.
func dueKey(at time.Time, id string) []byte {
	micros := uint64(max(0, at.UnixMicro())) // #nosec G115 -- not negative
	return memdb.KeyIf(!at.IsZero(), micros, id)
}

// runDueAt returns when a Tick next has something to do for a run. That can be:
//   - deleting its log;
//   - stopping it because it's idle;
//   - giving up on the other runs of its multi-node job (its gang), if they aren't ready in time;
//   - failing it because it has been queued too long.
//
// An external run is a program that runs outside berth and reports its paid calls, known as steps (see StartStep). For
// such a run, a Tick can also:
//   - end it because its client didn't renew it;
//   - expire a step whose cost wasn't reported in time (see closeMeter);
//   - delete it if its start was denied.
func runDueAt(r *model.Run) time.Time {
	if r.Log == model.LogKept && r.Phase.IsTerminal() {
		return r.LogExpiresAt
	}
	if at := idleStopAt(r); !at.IsZero() {
		return at
	}
	if awaitsGang(r) {
		return r.GangDeadline
	}
	return earliestKnown(r.ExpiresAt, r.StepsExpireAt)
}

// tick does the work that runDueAt has scheduled for a run. The run's state shows which kind of work came due.
func (t runRules) tick(r *model.Run) {
	switch {
	case r.Phase == model.PhasePending:
		t.end(r, model.PhaseFailed, model.ReasonStartTimeout,
			fmt.Sprintf("timed out after %s in the queue: %s", words.Duration(model.StartTimeout), r.Message))
	case awaitsGang(r):
		t.failUnreadyRanks(r)
	case !idleStopAt(r).IsZero():
		t.stopIdle(r)
	case r.Phase.IsTerminal():
		t.tickEndedRun(r)
	default: // only external runs have other work due while they're active
		t.tickActiveExternalRun(r)
	}
}

// tickActiveExternalRun expires an active external run that its client didn't renew. If the run is still valid, what
// came due is a step whose cost wasn't reported in time.
func (t runRules) tickActiveExternalRun(r *model.Run) {
	if r.ExpiresAt.After(t.at) {
		nextExpiry := t.books().ExpireSteps(r.ID)
		t.setStepsExpiry(r, nextExpiry)
		return
	}
	t.end(r, model.PhaseLost, model.ReasonLeaseExpired, "expired: not renewed in time")
}

// tickEndedRun does the cleanup that has come due for a run that has ended.
func (t runRules) tickEndedRun(r *model.Run) {
	switch {
	case !r.StepsExpireAt.IsZero():
		// The cost of some steps was never reported.
		t.settleSteps(r)
	case r.Kind == model.KindExternal:
		// With no steps left, an external run is only due if its start was denied. No count or total includes such a
		// run, so it can simply be deleted.
		runs.Delete(t, r)
	default:
		t.expireLog(r)
	}
}
