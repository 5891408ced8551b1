package state

import (
	"fmt"
	"slices"
	"time"

	"berth/model"
	"berth/state/billing"
)

// clockError is how far the cluster's clock may lag behind the clock of a node.
const clockError = 24 * time.Hour

// grantsHold requires that a grant answers a newer heartbeat than the grant before, is a
// deadline exactly if a budget or failover_after limits the run, and ends with the reserved
// time.
func grantsHold(before, after View, cmd Command) error {
	for old, m := range meterChanges(before, after) {
		if m == nil || m.Kind == model.KindExternal { // externalsHold
			continue
		}
		if err := grantHolds(after, cmd, old, m); err != nil {
			return err
		}
		if err := grantOutlastsOutage(after, old, m); err != nil {
			return err
		}
		if err := extensionIsFunded(after, old, m); err != nil {
			return err
		}
	}
	return nil
}

// grantOutlastsOutage: unless money or the max duration limits a new grant, SIGTERM comes no earlier than after the
// failover time, whatever the stop grace is.
func grantOutlastsOutage(v View, old, m *billing.Meter) error {
	limited := m.Rate > 0 && (v.Costs(v.At()).HasBudget(m.Workspace, m.User) || hasJobBudget(v, m.Job))
	if old != nil && old.Lease.GrantNumber == m.Lease.GrantNumber || limited || leaseSlackOf(m) > 0 {
		return nil
	}
	grace := m.Lease.End.BoottimeMS - m.Lease.GraceStartMS(v.Run(m.Run).Spec.StopGrace)
	if left := m.Lease.GrantedMS - grace; m.Lease.IsDeadline && left < m.FailoverMS {
		return fmt.Errorf("I45: run %s gets SIGTERM %d ms after its grant, with a failover time of %d ms", m.Run, left, m.FailoverMS)
	}
	return nil
}

// extensionIsFunded: under a budget, a new lease outlasts its grant only within the commitment and the offline limit.
func extensionIsFunded(v View, old, m *billing.Meter) error {
	limited := m.Rate > 0 && (v.Costs(v.At()).HasBudget(m.Workspace, m.User) || hasJobBudget(v, m.Job))
	if old != nil && old.Lease.GrantNumber == m.Lease.GrantNumber || !limited {
		return nil
	}
	if m.ExtendedMS > min(m.Commitment.EndMS, m.ChargedMS+v.Cluster().OfflineLimit().Milliseconds()) {
		return fmt.Errorf("I58: the lease of run %s extends too far: %+v", m.Run, m)
	}
	return nil
}

func grantHolds(after View, cmd Command, old, m *billing.Meter) error {
	limited := m.Rate > 0 && (after.Costs(after.At()).HasBudget(m.Workspace, m.User) || hasJobBudget(after, m.Job))
	deadline := m.FailoverMS > 0 && len(slices.Collect(after.Nodes())) > 1 || limited
	if old == nil || old.Lease.GrantNumber != m.Lease.GrantNumber {
		if m.Lease.IsDeadline != deadline {
			return fmt.Errorf("lease: grant %d of run %s by %T is a deadline: %v, rate %d, limited: %v, failover after %d ms", m.Lease.GrantNumber, m.Run, cmd,
				m.Lease.IsDeadline, m.Rate, limited, m.FailoverMS)
		}
		if told := old == nil || old.Lease.IsDeadline || m.Lease.IsDeadline; told && m.LeaseIndex != after.Index() {
			return fmt.Errorf("lease: grant %d of run %s by %T isn't told to its node", m.Lease.GrantNumber, m.Run, cmd)
		}
	}
	if m.DenialCode != "" && (!m.Lease.IsDeadline || m.Rate == 0) {
		return fmt.Errorf("lease: run %s isn't given more time (%s), and its lease is no deadline", m.Run, m.DenialCode)
	}
	// Charges under a wrong clock stay after the clock was set back.
	rises := old == nil || m.ChargedMS > old.ChargedMS
	if most := after.At().Sub(after.Run(m.Run).Times.Assigned) + clockError; rises && m.Node != "" && m.ChargedMS > most.Milliseconds() {
		return fmt.Errorf("I5: run %s is charged for %d ms, it was placed %s ago", m.Run, m.ChargedMS, most-clockError)
	}
	c, renews := cmd.(*RenewLeases)
	if renews && m.Node != c.Node {
		return fmt.Errorf("lease: a beat of %s touched run %s of %s", c.Node, m.Run, m.Node)
	}
	switch {
	case old == nil:
		if most := maxGrantMS(m); m.GrantedMS > most || m.MaxDurationMS > 0 && m.GrantedMS > m.MaxDurationMS || m.Lease.GrantNumber != 1 || m.ChargedMS != 0 {
			return fmt.Errorf("lease: run %s began with %+v, %d ms are the most", m.Run, m, most)
		}
	case old.Lease.GrantNumber == m.Lease.GrantNumber:
		if old.Lease.End != m.Lease.End || old.Lease.GrantedMS != m.Lease.GrantedMS {
			return fmt.Errorf("lease: %T changed grant %d of run %s", cmd, m.Lease.GrantNumber, m.Run)
		}
		// Without a new grant, only time that the lease already allowed is reserved.
		if m.GrantedMS > max(old.GrantedMS, old.ExtendedMS) && old.Lease.IsDeadline {
			return fmt.Errorf("I4: %T reserved for run %s beyond its grant", cmd, m.Run)
		}
	case m.DenialCode != "" && (m.GrantedMS > max(old.GrantedMS, m.ChargedMS) ||
		m.ChargedMS > 0 && m.Unused.BrokenMS == 0 && old.Lease.End.BootID == m.Lease.End.BootID && !m.Lease.IsShortened):
		return fmt.Errorf("lease: run %s was denied more time (%s) and given it: %+v, %+v", m.Run, m.DenialCode, old.Lease, m.Lease)
	case m.Lease.GrantedMS > max(max(m.GrantedMS, m.ExtendedMS)-m.ChargedMS+leaseSlackOf(m), noticeOf(old),
		old.Lease.End.BoottimeMS-m.Lease.End.BoottimeMS+m.Lease.GrantedMS):
		return fmt.Errorf("lease: grant %d of run %s is of %d ms, %d are reserved", m.Lease.GrantNumber, m.Run, m.Lease.GrantedMS, m.GrantedMS-m.ChargedMS)
	case renews && m.GrantedMS > max(old.GrantedMS, max(reportedLived(c, m.Run)+m.Unused.StartupMS-m.AgeAtAdoptionMS, m.ChargedMS)+maxGrantMS(m)):
		return fmt.Errorf("lease: grant %d of run %s goes to %d ms after %d, one is of %d at most",
			m.Lease.GrantNumber, m.Run, m.GrantedMS, old.GrantedMS, maxGrantMS(m))
	case !renews:
		return fmt.Errorf("lease: %T granted run %s more", cmd, m.Run)
	case m.Lease.End.BootID != c.Stamp.BootID || after.Node(m.Node).Stamp.BootID != c.Stamp.BootID:
		return fmt.Errorf("lease: grant %d of run %s is of boot %s, the beat of %s", m.Lease.GrantNumber, m.Run, m.Lease.End.BootID, c.Stamp.BootID)
	case old.Lease.End.BootID == c.Stamp.BootID && c.Stamp.BoottimeMS <= old.Lease.End.BoottimeMS-old.Lease.GrantedMS:
		return fmt.Errorf("lease: grant %d of run %s answers the stamp %+v, not newer than that of the one before", m.Lease.GrantNumber, m.Run, c.Stamp)
	case m.Lease.End.BoottimeMS != c.Stamp.BoottimeMS+m.Lease.GrantedMS:
		return fmt.Errorf("lease: grant %d of run %s ends at %+v, the stamp was %+v", m.Lease.GrantNumber, m.Run, m.Lease, c.Stamp)
	}
	return nil
}

// noticeOf returns how long the next lease of a run may last without being paid for: the time to stop, if the run has
// just gotten a price.
func noticeOf(m *billing.Meter) int64 {
	if !m.IsRepriced {
		return 0
	}
	return max(60_000, 2*m.GraceMS)
}

// reportedLived returns the lifetime of a run in a heartbeat.
func reportedLived(c *RenewLeases, run string) (lived int64) {
	for _, l := range c.Runs {
		if l.Run == run {
			lived = min(max(l.LivedMS, 0), 1<<50) // the test sends any number
		}
	}
	return lived
}

// maxGrantMS returns the longest time of one grant (docs/internals/rules/billing.md).
func maxGrantMS(m *billing.Meter) int64 {
	if m.FailoverMS > 0 {
		return min(m.FailoverMS+m.GraceMS, model.DefaultLeaseDuration.Milliseconds())
	}
	return model.DefaultLeaseDuration.Milliseconds()
}

// leasesExpire requires that ExpireLeases ends only runs on unreachable nodes, whose lease is a
// deadline, with the term and the grant of the command.
func leasesExpire(before, after View, cmd Command, term uint64) error {
	c, ok := cmd.(*ExpireLeases)
	for old, r := range changes(before, after, runs) {
		if !ok || old == nil || r == nil || old.Phase.IsTerminal() || !r.Phase.IsTerminal() {
			continue
		}
		if old.Phase == model.PhasePending && r.Reason == string(model.CodeJobBudget) {
			continue // a lost member has used up the budget of its array
		}
		m := billing.Meters.Get(before.txn, r.ID)
		if m == nil {
			return fmt.Errorf("I2: %+v ended run %s, which was %s: %s (%s)", c, r.ID, old.Phase, r.Reason, r.Message)
		}
		told := false
		for _, e := range c.Runs {
			told = told || e.Run == r.ID && e.Grant == m.Lease.GrantNumber
		}
		phase := model.PhaseLost
		if old.StopReason == model.ReasonLauncherEnded {
			phase = model.PhaseSucceeded
		}
		switch {
		case r.Phase != phase || c.Term != term || !told || !m.Lease.IsDeadline || r.Node == "":
			return fmt.Errorf("I2: %+v in term %d ended run %s, whose lease is %+v", c, term, r.ID, m.Lease)
		case before.Node(r.Node).Reachable:
			return fmt.Errorf("I2: %+v ended run %s of a node that is heard", c, r.ID)
		case r.ChargedMS != m.ChargedMS:
			return fmt.Errorf("I5: lost run %s is charged for %d ms, its node has told of %d", r.ID, r.ChargedMS, m.ChargedMS)
		}
	}
	return nil
}

// livesPaid requires that an ended run is charged for its lifetime as far as the time was
// granted, and that UnpaidMS has the rest.
func livesPaid(before, after View, cmd Command) error {
	report, ok := cmd.(*Report)
	if !ok {
		return nil
	}
	for i := range report.Runs {
		said := &report.Runs[i]
		old, now, m := before.Run(said.Run), after.Run(said.Run), billing.Meters.Get(before.txn, said.Run)
		if m == nil || now == nil || old.Phase.IsTerminal() || now.Phase != said.Phase ||
			isReportedTwice(report, now) || !now.Phase.IsTerminal() || now.Node != report.Node {
			continue
		}
		lived := min(said.LivedMS-m.AgeAtAdoptionMS, (after.At().Sub(now.Times.Assigned) + clockError).Milliseconds())
		lived -= min(max(said.Unused.BrokenMS, 0), max(lived, 0))
		if startup := max(m.Unused.StartupMS, said.Unused.StartupMS); startup > 0 {
			lived = min(max(lived, 0)+startup, (after.At().Sub(now.Times.Assigned) + clockError).Milliseconds())
		}
		limited := m.Rate > 0 && (before.Costs(before.At()).HasBudget(now.Workspace, now.User) || hasJobBudget(before, now.Array))
		if free := !m.Lease.IsDeadline && !limited; free && now.UnpaidMS > 0 {
			return fmt.Errorf("I5: run %s isn't charged for %d ms, though no budget applies", now.ID, now.UnpaidMS)
		}
		if now.ChargedMS+now.UnpaidMS < lived || now.ChargedMS > max(lived, m.ChargedMS) {
			return fmt.Errorf("I5: run %s has lived %d ms, %d are charged and %d unpaid", now.ID, lived, now.ChargedMS, now.UnpaidMS)
		}
	}
	return nil
}

// isReportedTwice reports whether a report names a run more than once.
func isReportedTwice(report *Report, r *model.Run) bool {
	n := 0
	for i := range report.Runs {
		if report.Runs[i].Run == r.ID {
			n++
		}
	}
	return n > 1
}

// leaseSlackOf returns the 10 s by which a lease outlasts the reserved time if the whole max
// duration is reserved.
func leaseSlackOf(m *billing.Meter) int64 {
	if m.MaxDurationMS > 0 && max(m.GrantedMS, m.ExtendedMS) >= m.MaxDurationMS {
		return 10_000
	}
	return 0
}

// heldTimeCounts checks I50.
func heldTimeCounts(before, after View, cmd Command) error {
	c, ok := cmd.(*ChargeRuns)
	if !ok || unchanged(before, after, billing.Meters.Name) { // refused
		return nil
	}
	for _, said := range c.Runs {
		m, run := billing.Meters.Get(after.txn, said.Run), after.Run(said.Run)
		if m == nil || m.AgeAtAdoptionMS > 0 || said.Unused.BrokenMS != 0 {
			continue
		}
		hours := func(ms int64) int64 { return min(max(ms, 0), 3*3600_000) } // the test sends any number
		if held := hours(said.LivedMS) + hours(said.Unused.StartupMS); m.ChargedMS < min(held, m.GrantedMS) {
			return fmt.Errorf("I50: run %s has held its place for %d ms, and is charged for %d", m.Run, held, m.ChargedMS)
		}
		late := run.Spec.MaxDuration > 0 && m.Unused.StartupMS > (9*60+run.Spec.MaxDuration)*1000+said.PulledMiB*500
		if late && said.LivedMS == 0 && !hasStarted(run) && run.Group == "" && isActiveAndNotStopping(run) {
			return fmt.Errorf("I50: run %s goes on after a start-up of %d ms", m.Run, m.Unused.StartupMS)
		}
	}
	return nil
}
