package state

import (
	"fmt"
	"reflect"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/billing"
)

// ResetClock sets the state's time back to the leader's clock. The state's time is the latest timestamp of any log
// entry, so it never goes backward on its own. If an earlier leader's clock was ahead, the state's time stands still
// until real time catches up, unless an admin sends this command.
//
// After the reset, timeouts and restart delays end no later than if they had just started. Scheduled deletions aren't
// adjusted, so they may happen late. Charges that were recorded under future dates keep those dates, while money that's
// only reserved moves to the days when the runs will spend it. Leases (the prepaid time that a run may continue) don't
// change, because they are measured by the nodes' clocks.
type ResetClock struct{}

func (c *ResetClock) apply(t *entryTx) error {
	// t.env.At is the leader's clock. t.at is the state's time, which is stored in t.position.
	now := time.UnixMicro(t.env.At).UTC()
	ahead := t.at.Sub(now)
	if ahead <= 0 {
		return nil // the state's time isn't ahead
	}

	t.at = now
	t.position.At = t.env.At
	t.position.ClockResets++

	// Adjust ("redate") the timestamps of runs, devices, billing meters and stored request results.
	for r := range runs.Scan(t, "id") {
		mayHaveTimers := !r.Phase.IsTerminal() || !r.ExpiresAt.IsZero() || !r.StepsExpireAt.IsZero()
		if mayHaveTimers {
			t.runs.redate(r, ahead)
		}
	}
	t.devices.redate()
	for m := range billing.Meters.All(t) {
		t.books().Redate(m)
	}
	timeBeforeReset := now.Add(ahead)
	t.redateOutcomes(timeBeforeReset)

	cluster := *t.cluster()
	cluster.ModifyIndex = t.index
	clusters.Put(t, &cluster)
	t.result.Object = cluster.ID
	t.addEventOf("cluster.clock_reset", &cluster, "",
		fmt.Sprintf("%s set the cluster clock back %s to match the leader", t.env.Principal, words.Duration(ahead)))
	return nil
}

// redate fixes a run's timestamps after the clock was set back by ahead.
func (t runRules) redate(old *model.Run, ahead time.Duration) {
	run := *old

	// Past events that now appear to be in the future move back by the clock's error.
	times := &run.Times
	pastEvents := []*time.Time{
		&run.Since, &run.OverdueSince, &run.OvertookAt,
		&times.Created, &times.Assigned, &times.Pulling, &times.Starting, &times.Running, &times.Stopping,
	}
	for _, at := range pastEvents {
		if at.After(t.at) {
			*at = at.Add(-ahead)
		}
	}
	if e := old.ProgramError; e != nil && e.At.After(t.at) {
		corrected := *e
		corrected.At = e.At.Add(-ahead)
		run.ProgramError = &corrected
	}

	// The run's billing meter has its own copy of the assignment time.
	if m := billing.Meters.Get(t, run.ID); m != nil && !m.AssignedAt.Equal(times.Assigned) {
		corrected := *m
		corrected.AssignedAt = times.Assigned
		billing.Meters.Put(t, &corrected)
	}

	// Timers are shortened to what they would be if they started now.
	timeout := model.StartTimeout
	if run.Kind == model.KindExternal {
		timeout = model.ExternalLease
	}
	run.ExpiresAt = earliest(run.ExpiresAt, t.at.Add(timeout))
	run.StepsExpireAt = earliest(run.StepsExpireAt, t.at.Add(model.StepReservation))
	run.GangDeadline = earliest(run.GangDeadline, t.at.Add(model.GangStartTimeout))
	run.NotBefore = earliest(run.NotBefore, t.at.Add(model.MaxRestartDelay))
	run.KeptUntil = earliest(run.KeptUntil, t.at.Add(model.MaxIdleTimeout*time.Second))
	run.UnusedSince = earliest(run.UnusedSince, t.at)
	run.GPUMemoryTakenAt = earliest(run.GPUMemoryTakenAt, t.at)
	run.Overuse.ReportedAt = earliest(run.Overuse.ReportedAt, t.at)

	// Drop the warnings that will be raised again anyway, and shorten the deadline of an overuse warning.
	run.Warnings = run.Warnings.Without(model.ReasonIdle)          // the node reports the idle run again
	run.Warnings = run.Warnings.Without(model.ReasonGPUsReclaimed) // the scheduler asks for the borrowed GPUs again
	if w := run.Warnings.ForOveruse(); w != nil {
		run.Warnings = run.Warnings.With(model.Warning{
			Reason: w.Reason,
			Text:   w.Text,
			EndsAt: earliest(w.EndsAt, t.at.Add(model.MaxOveruseTime)),
		})
	}

	if !reflect.DeepEqual(&run, old) {
		t.put(&run)
	}
}

// redateOutcomes deletes the outcomes (stored request results) that had already expired before the clock was reset. The
// others are made to expire no later than one retention period from now.
func (t *entryTx) redateOutcomes(timeBeforeReset time.Time) {
	latestExpiry := t.at.Add(idempotencyRetention).UnixMicro()
	for old := range outcomes.Scan(t, "id") {
		switch {
		case old.Until < timeBeforeReset.UnixMicro():
			outcomes.Delete(t, old)
		case old.Until > latestExpiry:
			shortened := *old
			shortened.Until = latestExpiry
			outcomes.Put(t, &shortened)
		}
	}
}

// redate moves any device timestamps that are in the future back to the state's time, after the clock was set back.
func (t deviceRules) redate() {
	for old := range devices.Scan(t, "id") {
		d := *old
		d.EvictedAt = earliest(d.EvictedAt, t.at)
		d.FaultySince = earliest(d.FaultySince, t.at)
		if d.EvictedAt != old.EvictedAt || d.FaultySince != old.FaultySince {
			t.put(&d)
		}
	}
}

// ClockResets returns how many times the state's time has been set back. When it changes, the leader must recompute
// anything that it derived from the old time.
func (v View) ClockResets() uint64 { return positionOf(v.txn).ClockResets }
