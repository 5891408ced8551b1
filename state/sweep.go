package state

import (
	"fmt"
	"slices"
	"time"

	"berth/internal/words"
	"berth/model"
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

// sweepParts returns the kinds of work of a Sweep. Each function does one step, and returns false if nothing is due.
func (t *entryTx) sweepParts() []func() bool {
	return []func() bool{
		t.volumes.sweep, t.runs.sweep, t.runs.sweepWarning, t.instances.sweep, t.nodes.sweep, t.runs.sweepFailures,
		t.calendar.sweep, t.runs.sweepReclaim, t.runs.sweepFailover, t.devices.sweepDrains, t.cards.sweep, t.retention.sweep,
	}
}

// SweepParts returns the highest value of Sweep.Part.
func SweepParts() int { return len(new(entryTx).sweepParts()) }

func (c *Sweep) apply(t *entryTx) error {
	parts := t.sweepParts()
	if c.Part > 0 && c.Part <= len(parts) {
		parts = parts[c.Part-1 : c.Part]
	}
	for range maxSweptPerEntry {
		if !slices.ContainsFunc(parts, func(step func() bool) bool { return step() }) {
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
func (v View) NextSweepAt() time.Time {
	_, proof := nextProof(v.txn)
	_, failover := nextFailover(v.txn)
	return earliestKnown(proof, failover, v.calendarDueAt(), nextDueAt(v, volumes, "due", volumeDueAt), nextDueAt(v, runs, "due", runDueAt), nextDueAt(v, runs, "reclaimed", reclaimExpiresAt),
		nextDueAt(v, runs, "ending", runWarningDueAt), nextDueAt(v, instances, "due", instanceDueAt), nextDueAt(v, nodes, "due", nodeDueAt),
		nextDueAt(v, devices, "drain_due", drainDueAt), nextDueAt(v, devices, "review", deviceReviewAt),
		nextDueAt(v, instances, "expiring", jobDueAt))
}

// nextDueAt returns the time of the first row of an index by time; zero: the index is empty.
func nextDueAt[T any](v View, table *memdb.Table[T], index string, dueAt func(*T) time.Time) time.Time {
	if row := memdb.First(table.Scan(v.txn, index)); row != nil {
		return dueAt(row)
	}
	return time.Time{}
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

// sweep warns of the deletion of a volume, or orders the deletion. It returns false if no
// volume is due.
func (t volumeRules) sweep() bool {
	v := memdb.First(volumes.ScanFrom(t, "due"))
	if v == nil || volumeDueAt(v).After(t.at) {
		return false
	}
	if v.PurgeAnnounced {
		t.purge(v, "its time is over")
		return true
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
	return true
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

func (t runRules) sweep() bool {
	r := memdb.First(runs.ScanFrom(t, "due"))
	if r == nil || runDueAt(r).After(t.at) {
		return false
	}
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
	return true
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

func (t runRules) sweepWarning() bool {
	r := memdb.First(runs.ScanFrom(t, "ending"))
	if r == nil || runWarningDueAt(r).After(t.at) {
		return false
	}
	t.warn(r, model.Warning{Reason: model.ReasonMaxDuration, EndsAt: r.LatestEnd(), Fix: t.view().ExtensionCommand(r, callerOf(r), t.at),
		Message: fmt.Sprintf("its max duration of %s ends then", words.Seconds(r.Spec.MaxDuration)) + describeGrace(r.Spec.MaxDurationGrace())})
	return true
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

// sweep warns of the deletion of an instance, or deletes it. With warns, an instance whose time of deletion has passed
// without a warning is warned now, and is deleted after endWarning.
func (t instanceRules) sweep() bool {
	i := memdb.First(instances.ScanFrom(t, "due"))
	if i == nil || instanceDueAt(i).After(t.at) {
		return false
	}
	late := !i.ToBeDeletedAt.After(t.at)
	if late && i.Warning != nil {
		t.delete(i, "deleted: its lifetime is over since "+words.Time(i.ToBeDeletedAt))
		return true
	}
	n := *i
	why := ""
	if late {
		n.ToBeDeletedAt = t.at.Add(endWarning)
		why = ", not at " + words.Time(i.ToBeDeletedAt) + ", because there was no warning before"
	}
	n.Warning = &model.Warning{Reason: model.ReasonLifetime, EndsAt: n.ToBeDeletedAt, Message: fmt.Sprintf(
		"it is deleted at %s%s: berth instance extend %s --by 1d changes that", words.Time(n.ToBeDeletedAt), why, i.Name)}
	t.put(&n)
	t.addEventOf("instance.ends_soon", &n, n.Warning.Reason, "instance "+n.Name+": "+n.Warning.Message)
	return true
}
