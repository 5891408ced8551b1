package state

import (
	"fmt"
	"slices"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/model/message"
	"berth/state/memdb"
)

// Sweep does what is due by now, such as deletions and warnings. The leader proposes it at the time of
// View.NextSweepAt. An earlier Sweep changes nothing. A volume is deleted only after a warning, given at least
// PurgeWarning before, even if there was no leader for a while.
type Sweep struct {
	Part int `cbor:"1,keyasint,omitempty"` // the only kind of work to do, from 1 to SweepParts; 0: all kinds
}

// maxSweptPerEntry limits the work of one entry, so that other entries don't wait long. The
// rest is done by the next Sweep.
const maxSweptPerEntry = 1000

// timer is one kind of work that becomes due by time.
type timer struct {
	dueAt func(View) time.Time // zero: never, unless the state changes
	step  func() bool          // does one piece of the work; false: nothing is due
}

// timers is the only list of the work of a Sweep. Only the steps use the transaction.
func (t *entryTx) timers() []timer {
	return []timer{
		newTimer(t, firstDue(volumes, "due", volumeDueAt), t.volumes.sweep),
		newTimer(t, firstDue(runs, "due", runDueAt), t.runs.sweep),
		newTimer(t, firstDue(runs, "ending", runWarningDueAt), t.runs.sweepWarning),
		newTimer(t, firstDue(instances, "due", instanceDueAt), t.instances.sweep),
		newTimer(t, firstDue(nodes, "due", nodeDueAt), t.nodes.enforceDrainDeadline),
		newTimer(t, nextProof, t.runs.sweepFailures),
		{View.calendarDueAt, t.calendar.sweep},
		newTimer(t, firstDue(runs, "reclaimed", reclaimExpiresAt), t.runs.sweepReclaim),
		newTimer(t, nextFailover, t.runs.sweepFailover),
		newTimer(t, firstDue(devices, "drain_due", drainDueAt), t.devices.sweepDrains),
		newTimer(t, firstDue(devices, "review", deviceReviewAt), t.cards.sweep),
		newTimer(t, firstDue(instances, "expiring", jobDueAt), t.retention.sweep),
	}
}

// nextDue returns the object that is due first, and its time; zero: there is none.
type nextDue[T any] = func(memdb.Reader) (T, time.Time)

// newTimer returns a timer that calls sweep for each object whose time has come.
func newTimer[T any](t *entryTx, next nextDue[T], sweep func(T)) timer {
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
			sweep(object)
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

// SweepParts returns the highest value of Sweep.Part.
func SweepParts() int { return len(new(entryTx).timers()) }

func (c *Sweep) apply(t *entryTx) error {
	timers := t.timers()
	if c.Part > 0 && c.Part <= len(timers) {
		timers = timers[c.Part-1 : c.Part]
	}
	for range maxSweptPerEntry {
		if !slices.ContainsFunc(timers, func(each timer) bool { return each.step() }) {
			break
		}
	}
	return nil
}

// dueKey is the key of a row in an index by time; nil: nothing is ever due.
func dueKey(at time.Time, id string) []byte {
	return memdb.KeyIf(!at.IsZero(), uint64(max(0, at.UnixMicro())), id) // #nosec G115 -- not negative
}

// NextSweepAt returns when the next Sweep has something to do; zero: nothing is due at any
// time. The answer changes only with TopicVolumes, TopicRuns, TopicInstances, TopicNodes, TopicDevices and
// TopicReservations.
func (v View) NextSweepAt() (at time.Time) {
	for _, each := range new(entryTx).timers() {
		at = earliestKnown(at, each.dueAt(v))
	}
	return at
}

// earliestKnown returns the earliest of the times that aren't zero; zero: all are zero.
func earliestKnown(times ...time.Time) (first time.Time) {
	for _, at := range times {
		if !at.IsZero() && (first.IsZero() || at.Before(first)) {
			first = at
		}
	}
	return first
}

// sweep warns of the deletion of a volume, or orders the deletion.
func (t volumeRules) sweep(v *model.Volume) {
	if v.PurgeAnnounced {
		t.purge(v, "its time is over")
		return
	}
	n := *v
	n.PurgeAnnounced = true
	if earliest := t.at.Add(model.PurgeWarning); n.PurgeAt.Before(earliest) {
		n.PurgeAt = earliest
	}
	t.put(&n)
	t.addEventOf("volume.purge_soon", &n, "", fmt.Sprintf(
		"the volume of instance %s on node %s is deleted on %s: berth volume keep %s keeps it", n.Name, nodeName(t, n.Node),
		words.Time(n.PurgeAt), n.ID))
}

// runDueAt returns when a Sweep has something to do for a run: a start timeout, the end of an external run without
// renewal, the release of the money reserved for a step (see StartStep), the removal of a denied external run, the
// deletion of a log, the stop of an idle run, or the end of the wait for the members of a gang.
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
	if !r.StepsExpireAt.IsZero() && r.Phase.IsActive() {
		return earliest(r.ExpiresAt, r.StepsExpireAt)
	}
	return r.ExpiresAt
}

func (t runRules) sweep(r *model.Run) {
	switch {
	case r.Phase == model.PhasePending:
		t.end(r, model.PhaseFailed, model.ReasonStartTimeout, fmt.Sprintf("it has waited for %s: %s", words.Duration(model.StartTimeout), r.Message))
	case awaitsGang(r):
		t.failUnreadyMembers(r)
	case !idleStopAt(r).IsZero():
		t.stopIdle(r)
	case !r.Phase.IsTerminal() && r.ExpiresAt.After(t.at):
		t.setStepsExpiry(r, t.books().ExpireSteps(r.ID)) // the cost of a step wasn't reported in time
	case !r.Phase.IsTerminal():
		t.end(r, model.PhaseLost, model.ReasonLeaseExpired, "the lease was not renewed in time")
	case r.Kind == model.KindExternal:
		runs.Delete(t, r) // a denied run is part of no count and no total
	default:
		t.expireLog(r)
	}
}

// endWarning is how long before the end of an instance or a run its owner is warned.
const endWarning = time.Hour

// runWarningDueAt returns when a Sweep warns that a run will reach its max duration: endWarning
// before, or when a tenth of a shorter duration is left, so that runs which end in time aren't
// listed as ending soon. A run that a budget ends earlier gets no such warning.
func runWarningDueAt(r *model.Run) time.Time {
	end := r.LatestEnd()
	if end.IsZero() || r.Phase != model.PhaseRunning || r.Desired == model.RunDesiredStopped ||
		r.Warnings.Of(model.ReasonMaxDuration) != nil || r.Warnings.Of(model.ReasonAnyBudget) != nil {
		return time.Time{}
	}
	return end.Add(-r.Spec.MaxDurationGrace() - min(endWarning, maxDuration(r)/10))
}

func maxDuration(r *model.Run) time.Duration {
	return time.Duration(r.Spec.MaxDuration) * time.Second
}

func (t runRules) sweepWarning(r *model.Run) {
	t.warn(r, model.Warning{Reason: model.ReasonMaxDuration, EndsAt: r.LatestEnd(),
		Fix: model.Fix{Command: t.view().ExtensionCommand(r, callerOf(r), t.at)},
		Text: message.New("its max duration of %s ends then%s",
			words.Seconds(r.Spec.MaxDuration), describeGrace(r.Spec.MaxDurationGrace()))})
}

// instanceDueAt returns when a Sweep has to warn of the deletion of an instance, or to delete
// it.
func instanceDueAt(i *model.Instance) time.Time {
	switch {
	case i.ToBeDeletedAt.IsZero() || i.Desired == model.DesiredDeleted:
		return time.Time{}
	case i.Warning == nil:
		return i.ToBeDeletedAt.Add(-endWarning)
	}
	return i.ToBeDeletedAt
}

// sweep warns of the deletion of an instance, or deletes it. An instance whose time of deletion has passed
// without a warning is warned now, and is deleted after endWarning.
func (t instanceRules) sweep(i *model.Instance) {
	late := !i.ToBeDeletedAt.After(t.at)
	if late && i.Warning != nil {
		t.delete(i, "deleted: its lifetime is over since "+words.Time(i.ToBeDeletedAt))
		return
	}
	n := *i
	why := ""
	if late {
		n.ToBeDeletedAt = t.at.Add(endWarning)
		why = ", not at " + words.Time(i.ToBeDeletedAt) + ", because there was no warning before"
	}
	n.Warning = &model.Warning{Reason: model.ReasonLifetime, EndsAt: n.ToBeDeletedAt,
		Text: message.New("it is deleted at %s%s", words.Time(n.ToBeDeletedAt), why).
			Advise("`berth instance extend %s --by 1d` changes that", i.Name)}
	t.put(&n)
	t.addEventOf("instance.ends_soon", &n, n.Warning.Reason, "instance "+n.Name+": "+n.Warning.Message)
}
