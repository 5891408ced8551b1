package state

import (
	"fmt"
	"slices"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// The state reads no clock, so nothing expires by itself: all work that is due by time needs the log entry Tick.

// Tick does what is due by now, such as deletions and warnings. The leader proposes it at the time of
// View.NextTickAt. An earlier Tick changes nothing. A volume is deleted only after a warning, given at least
// PurgeWarning before, even if there was no leader for a while.
type Tick struct {
	Part int `cbor:"1,keyasint,omitempty"` // the only kind of work to do, from 1 to TickParts; 0: all kinds
}

// maxExpiredPerTick limits the work of one entry, so that other entries don't wait long. The
// rest is done by the next Tick.
const maxExpiredPerTick = 1000

func (c *Tick) apply(t *entryTx) error {
	timers := t.timers()
	if c.Part > 0 && c.Part <= len(timers) {
		timers = timers[c.Part-1 : c.Part]
	}
	for range maxExpiredPerTick {
		if !slices.ContainsFunc(timers, func(each timer) bool { return each.step() }) {
			break
		}
	}
	return nil
}

// TickParts returns the highest value of Tick.Part.
func TickParts() int { return len(new(entryTx).timers()) }

// NextTickAt returns when the next Tick has something to do; zero: nothing is due at any
// time. The answer changes only with TopicVolumes, TopicRuns, TopicInstances, TopicNodes, TopicDevices,
// TopicReservations and TopicImageNames.
func (v View) NextTickAt() (at time.Time) {
	for _, each := range new(entryTx).timers() {
		at = earliestKnown(at, each.dueAt(v))
	}
	return at
}

// timer is one kind of work that becomes due by time.
type timer struct {
	dueAt func(View) time.Time // zero: never, unless the state changes
	step  func() bool          // does one piece of the work; false: nothing is due
}

// timers is the only list of the work of a Tick. Only the step functions use t, so other callers may pass an empty
// entryTx.
func (t *entryTx) timers() []timer {
	return []timer{
		newTimer(t, firstDue(volumes, "due", volumeDueAt), t.volumes.tick),
		newTimer(t, firstDue(runs, "due", runDueAt), t.runs.tick),
		newTimer(t, firstDue(runs, "ending", runWarningDueAt), t.runs.tickWarning),
		newTimer(t, firstDue(instances, "due", instanceDueAt), t.instances.tick),
		newTimer(t, firstDue(nodes, "due", nodeDueAt), t.nodes.enforceDrainDeadline),
		// A run that has failed on one node or GPU has now worked long enough elsewhere to show that the hardware is at
		// fault.
		newTimer(t, nextProof, t.runs.tickFailures),
		{View.calendarDueAt, t.calendar.tick},
		newTimer(t, firstDue(runs, "reclaimed", preemptionExpiresAt), t.runs.tickPreemption),
		newTimer(t, nextFailover, t.runs.tickFailover),
		newTimer(t, nextResume, t.volumes.resume),
		newTimer(t, nextAbandonment, t.runs.tickAbandonment),
		newTimer(t, firstDue(devices, "drain_due", drainDueAt), t.devices.tickDrains),
		newTimer(t, firstDue(instances, "expiring", jobDueAt), t.retention.tick),
		newTimer(t, firstDue(nodes, "lost", lostNodeDueAt), t.nodes.removeLost),
		newTimer(t, firstDue(imageNames, "due", setupImageDueAt), t.expireSetupImage),
	}
}

// nextDue returns the object that is due first, and its time; zero: there is none.
type nextDue[T any] = func(memdb.Reader) (T, time.Time)

// newTimer returns a timer that calls tick for each object whose time has come.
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

// firstDue reads the first row of an index by time.
func firstDue[T any](table *memdb.Table[T], index string, dueAt func(*T) time.Time) nextDue[*T] {
	return func(in memdb.Reader) (*T, time.Time) {
		if row := memdb.First(table.Scan(in, index)); row != nil {
			return row, dueAt(row)
		}
		return nil, time.Time{}
	}
}

// dueKey is the key of a row in an index by time; nil: nothing is ever due.
func dueKey(at time.Time, id string) []byte {
	return memdb.KeyIf(!at.IsZero(), uint64(max(0, at.UnixMicro())), id) // #nosec G115 -- not negative
}

// runDueAt returns when a Tick has something to do for a run: a start timeout, the end of an external run without
// renewal, the expiry of an unreported step (see StartStep and closeMeter), the removal of a denied external run, the
// deletion of a log, the stop of an idle run, or the end of the wait for the ranks of a gang.
// An external run runs outside of berth. Its client renews it, and reports steps such as calls of a language model.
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

func (t runRules) tick(r *model.Run) {
	switch {
	case r.Phase == model.PhasePending:
		t.end(r, model.PhaseFailed, model.ReasonStartTimeout,
			fmt.Sprintf("timed out after %s in the queue: %s", words.Duration(model.StartTimeout), r.Message))
	case awaitsGang(r):
		t.failUnreadyRanks(r)
	case !idleStopAt(r).IsZero():
		t.stopIdle(r)
	case !r.Phase.IsTerminal() && r.ExpiresAt.After(t.at):
		t.setStepsExpiry(r, t.books().ExpireSteps(r.ID)) // the cost of a step wasn't reported in time
	case !r.Phase.IsTerminal():
		t.end(r, model.PhaseLost, model.ReasonLeaseExpired, "expired: not renewed in time")
	case !r.StepsExpireAt.IsZero():
		t.settleSteps(r)
	case r.Kind == model.KindExternal:
		runs.Delete(t, r) // a denied run is part of no count and no total
	default:
		t.expireLog(r)
	}
}
