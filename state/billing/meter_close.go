package billing

import (
	"berth/model"
	"berth/state/memdb"
)

// A meter tracks an active run's time and cost. When the run ends, the meter is closed: the time that the run used is
// charged, and the rest of the money reserved for the run goes back to the budgets. Parameters named lifetime are the
// run's total billable time, in ms. A run's lease says how long its node may keep it running, and the part of that time
// for which money is reserved is "granted" (Meter.GrantedMS).

// Unsettled holds the meters of runs that the cluster gave up on while their node was unreachable, keyed by node and
// run. Only the node knows how long they really ran, so their money stays reserved until the node reports back.
var Unsettled = memdb.NewTable("unsettled", func(m *Meter) []byte { return memdb.Key(m.Node, m.Run) })

// Close charges a finished run up to lifetime, releases what's still reserved and deletes the meter. It sets the final
// cost and times in run, which the caller must store.
func (b *Books) Close(run *model.Run, lifetime int64) {
	if m := Meters.Get(b.state, run.ID); m != nil {
		b.close(new(*m), run, lifetime)
		Meters.Delete(b.out, run.ID)
	}
}

// close does the work of Close on m, which must be a copy of the stored meter. The caller deletes the stored meter.
func (b *Books) close(m *Meter, run *model.Run, lifetime int64) {
	b.chargeLifetime(m, lifetime)
	run.UnpaidMS = max(0, lifetime-m.GrantedMS) // time that the run used, but that no money was reserved for

	// Release the unused time, and the estimated cost of any external calls (steps) that were never reported.
	b.release(m)
	for _, s := range m.Steps {
		b.addMoney(m, s.Day, s.Generation, -s.Reserved, 0 /* spent */)
	}
	b.stopMeter(m, run)
}

// stopMeter frees any money that was set aside for a job to finish, records the run's charges in the ledger, and copies
// their totals to run. It leaves the reserved money alone.
func (b *Books) stopMeter(m *Meter, run *model.Run) {
	b.countCommitment(m, -1 /* sign */) // takes the run out of the budgets' sums
	m.Commitment = Commitment{}
	run.Cost = b.closeEntries(m)
	run.ChargedMS = m.ChargedMS
	run.EarlierRates = m.EarlierRates
	run.Unused = m.UnusedTime()
	run.BrokenReason = m.ExplainBrokenTime()
	run.Warnings = nil
}

// CloseUnsettled is like Close for an active run whose lifetime is unknown. It moves the meter to Unsettled, and keeps
// the money reserved.
func (b *Books) CloseUnsettled(run *model.Run) {
	m := *Meters.Get(b.state, run.ID)

	// Remember the ledger entry that the run's charges currently go to, before stopMeter closes it.
	openEntry := m.LedgerEntry()
	hadOpenEntry := m.hasOpenEntry()

	b.stopMeter(&m, run)
	if hadOpenEntry {
		// stopMeter stored the latest ledger entry as final. Overwrite that, because Settle may still add to it.
		Ledger.Put(b.out, openEntry)
	}

	Meters.Delete(b.out, run.ID)
	Unsettled.Put(b.out, &m)
}

// Settle closes an unsettled meter with the run time that its node reported. It updates the cost and times in run,
// which the caller must store.
func (b *Books) Settle(unsettled *Meter, run *model.Run, r model.RunLifetime) {
	m := *unsettled
	m.AssignedAt = run.Times.Assigned
	lifetime, unused := m.ClampTimes(r.LivedMS, r.Unused, b.at)
	b.chargeTimes(&m, lifetime, unused)
	b.close(&m, run, lifetime)
	Unsettled.Delete(b.out, unsettled)
}

// ReleaseUnsettled frees the money reserved for a node's unsettled runs, because the node isn't expected back. If the
// node does return, the runs are charged as far as the budgets allow.
func (b *Books) ReleaseUnsettled(node string) {
	for old := range Unsettled.Scan(b.state, "id", node) {
		m := *old

		// The release below resets GrantedMS, so remember how long the lease allowed the run to continue.
		m.ExtendedMS = m.leasedMS()
		b.release(&m)
		Unsettled.Put(b.out, &m)
	}
}
