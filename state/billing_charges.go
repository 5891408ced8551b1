package state

import (
	"fmt"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/billing"
)

// Each active run has a meter (billing.Meter). It tracks how much of the run's time has been charged, and how much has
// been "granted", meaning that its cost is reserved in the budgets. The granted time is the run's "lease", which is
// renewed as the run continues. Charges are based on node heartbeats, so the View methods in this file add an estimate
// for the time since the latest charge.
//
// In this file, a run's "lifetime" is its billable time so far, in milliseconds. That's the time since its process
// started (LivedMS), plus the billable part of its startup, minus any time on a broken GPU. If the run took over an
// existing process, the age that the process had then (AgeAtAdoptionMS) isn't billed either. The fields named Unused
// hold the times when the run did no work: starting up, idle, or on a broken GPU.

// ChargeRuns charges active runs for the times in their nodes' latest heartbeats, without renewing any leases.
// Heartbeats aren't in the Raft log, so without this command a run on a lost node would only be charged up to its last
// renewal.
type ChargeRuns struct {
	Runs []model.RunLifetime `cbor:"1,keyasint"`
}

func (c *ChargeRuns) apply(t *entryTx) error {
	for _, r := range c.Runs {
		if m := billing.Meters.Get(t, r.Run); m != nil && m.Node != "" { // external runs have no node
			lifetime, unused := m.ClampTimes(r.LivedMS, r.Unused, t.at)
			t.books().Charge(r.Run, lifetime, unused)
			t.runs.recordFrozenTime(r.Run, min(r.FrozenMS, unused.BrokenMS))
			t.runs.limitStartup(&r)
			t.runs.announceIdleJob(r.Run, unused.IdleMS)
		}
	}
	return nil
}

// limitStartup stops a run that's still starting up if it has used up its paid time, or is taking too long for its max
// duration. Startup is the time from placement until the process starts. The node doesn't enforce any deadline during
// that time, so the state has to.
func (t runRules) limitStartup(r *model.RunLifetime) {
	run := runs.Get(t, "id", r.Run)
	if r.LivedMS > 0 || hasStarted(run) {
		return
	}

	// A budget has denied the renewal, and startup has used up all the time that was granted before.
	m := billing.Meters.Get(t, r.Run)
	if m.DenialCode != "" && m.Unused.StartupMS >= m.GrantedMS {
		t.stop(run, string(m.DenialCode), "stopped during startup: "+m.DenialMessage)
		return
	}

	// In a multi-node job, a run that's ready is only waiting for the runs on slower nodes, so it doesn't time out.
	if run.Group != "" {
		ready := readinessOf(t, run) != rankUnprepared
		if ready {
			return
		}
	}

	// StartupMS only counts billable time, so add the free part of startup.
	elapsed := model.FreeStartupTime + time.Duration(m.Unused.StartupMS)*time.Millisecond
	if run.Spec.MaxDuration > 0 && elapsed > run.Spec.StartupLimit(r.PulledMiB) {
		t.stop(run, model.ReasonStartTooSlow, fmt.Sprintf("startup timed out after %s (max duration is %s). "+
			"Raise --max-duration, or pull the image first: berth image pull IMAGE",
			words.Duration(elapsed), words.Seconds(run.Spec.MaxDuration)))
	}
}

// UnchargedRuns returns the runs in a heartbeat that are placed on its node and have time that hasn't been charged yet.
func (v View) UnchargedRuns(beat model.Heartbeat) (uncharged []model.RunLifetime) {
	for _, r := range beat.Runs {
		m := billing.Meters.Get(v, r.Run)
		if m == nil || m.Node != beat.Node {
			continue
		}

		// Always include a run that's starting up, because limitStartup must see it even right after a renewal.
		startingUp := r.LivedMS == 0 && r.Unused.StartupMS > 0
		startupMS := max(r.Unused.StartupMS, m.Unused.StartupMS)
		billableMS := startupMS + r.LivedMS - r.Unused.BrokenMS - m.AgeAtAdoptionMS
		frozenLonger := r.FrozenMS > 0 && r.FrozenMS > v.Run(r.Run).FrozenMS
		if startingUp || frozenLonger || billableMS > m.ChargedMS {
			uncharged = append(uncharged, r)
		}
	}
	return uncharged
}

// UnchargedCost returns what a run has cost since its latest charge, and its current hourly rate, in micro-USD. Both
// are 0 unless the run is active.
func (v View) UnchargedCost(run string, now time.Time) (cost, rate int64) {
	m := billing.Meters.Get(v, run)
	if m == nil {
		return 0, 0
	}
	lifetime, rate := v.estimateLifetime(m, now)
	return m.Cost(m.ChargedMS, lifetime), rate
}

// LiveCosts is like Costs, but its totals include the time that active runs have used up to now. It charges them in a
// private copy of the state, so the ledger doesn't change. It reads every active run.
func (v View) LiveCosts(now time.Time) Costs {
	live := View{txn: v.txn.Fork(), db: v.db}
	books := billing.Open(live, live.txn, v.effectiveTime(now), v.Index())
	for m := range billing.Meters.All(v) {
		lifetime, _ := v.estimateLifetime(m, now)
		books.Charge(m.Run, lifetime, m.Unused)
	}
	books.Flush()
	return live.Costs(now)
}

// Meter returns a run's lease and charges, or nil if it has no meter.
func (v View) Meter(run string) *model.RunMetering {
	m := billing.Meters.Get(v.txn, run)
	if m == nil {
		return nil
	}

	return &model.RunMetering{
		Lease:             new(m.Lease),
		Cost:              m.Spent(),
		ChargedMS:         m.ChargedMS,
		GrantedMS:         m.GrantedMS,
		Reserved:          m.Reserved(),
		DeadlineConfirmed: m.DeadlineConfirmed,
		Unused:            m.UnusedTime(),
		BrokenReason:      m.ExplainBrokenTime(),
	}
}

// WithMeter returns a run as the API shows it. For an active run, it fills in the cost up to now, and the end of the
// lease if the node would stop the run at that time.
func (v View) WithMeter(run *model.Run, now time.Time) *model.Run {
	m := billing.Meters.Get(v, run.ID)
	if m == nil {
		return run
	}

	shown := *run
	shown.ChargedMS, _ = v.estimateLifetime(m, now)
	shown.Cost = m.Spent() + m.Cost(m.ChargedMS, shown.ChargedMS)
	shown.EarlierRates = m.EarlierRates
	shown.Unused = m.UnusedTime()
	shown.BrokenReason = m.ExplainBrokenTime()
	if m.Lease.IsDeadline {
		shown.PaidUntil = m.Lease.PaidUntil
	}
	return &shown
}

// estimateLifetime returns how many milliseconds a run would be charged for if its node reported now, and how fast its
// cost is growing, in micro-USD per hour. An estimate is needed because runs are only charged once a minute.
func (v View) estimateLifetime(m *billing.Meter, now time.Time) (lifetime, rate int64) {
	run := v.Run(m.Run)
	if run.Times.Running.IsZero() || run.Kind == model.KindExternal {
		return m.ChargedMS, 0
	}

	from := run.Times.Running
	if d := v.UnchargedGPU(run); d != nil { // charging stopped when this GPU broke
		return m.EstimateLifetime(from, d.FaultySince), 0
	}

	// If the run has had a broken GPU, a GPU that works now may have been broken until its last state change. Only
	// count the time since then.
	hadBrokenGPU := m.BrokenReason != ""
	for _, a := range run.Devices {
		d := v.Device(a.UUID)
		if hadBrokenGPU && d != nil && d.Since.After(from) {
			from = d.Since
		}
	}

	lifetime = m.EstimateLifetime(from, v.effectiveTime(now))
	if lifetime == m.GrantedMS { // the run has used all of its granted time, so its cost has stopped growing
		return lifetime, 0
	}
	return lifetime, m.Rate
}
