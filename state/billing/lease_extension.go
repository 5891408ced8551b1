package billing

import (
	"time"

	"berth/model"
)

// A lease says how long a run can continue. If the lease is enforced as a deadline, the run's node stops the run when
// the lease ends. A lease normally ends with its grant, the time whose cost has been reserved in the budgets. But a
// grant is an hour at most, and a node may be cut off from the cluster for much longer. So an enforced lease has an
// extension: time beyond the grant, for which no money is reserved yet.
//
// An extension goes only as far as the money is certain to be there. If a budget applies, that's the end of the job's
// commitment (money set aside so that the job can finish). An extension also ends when the run would be restarted on
// another node (Meter.FailoverMS).
//
// Points in time are given as the run's lifetime, which is its billable time in ms:
//
//	0 ------ lifetime now ------ GrantedMS ------ ExtendedMS
//	   used              reserved        extension
//
// ExtendedMS is 0 if there's no extension.

// leasedMS returns the lifetime up to which the lease lets the run continue.
func (m *Meter) leasedMS() int64 { return max(m.GrantedMS, m.ExtendedMS) }

// leasedMS returns what Meter.leasedMS would be after the renewal.
func (r *renewal) leasedMS() int64 { return max(r.span.to, r.extendedMS) }

// reservedUntil returns when the granted time ends. Lease.PaidUntil is later if the lease has an extension.
func (m *Meter) reservedUntil() time.Time {
	extensionMS := m.leasedMS() - m.GrantedMS
	return m.Lease.PaidUntil.Add(millis(-extensionMS))
}

// planExtension returns the lifetime to which the lease can extend after grant, or 0 if it must end with the grant.
func (b *Books) planExtension(m *Meter, lifetime int64, grant span) int64 {
	end := lifetime + model.MaxOfflineLimit.Milliseconds()
	if m.FailoverMS > 0 {
		end = lifetime + m.FailoverMS + m.GraceMS // GraceMS is the time that the run gets to stop
	}
	if m.MaxDurationMS > 0 {
		end = min(end, m.MaxDurationMS)
	}

	// Under a budget, extend only over committed time, and by no more than the cluster lets a node run offline.
	if end > grant.to && b.isLimited(m) {
		offlineLimitMS := b.state.Cluster().OfflineLimit().Milliseconds()
		end = min(end, m.Commitment.EndMS, lifetime+offlineLimitMS)
		end = b.fundedUntil(m, span{from: grant.to, to: end, startedAtMS: grant.startedAtMS})
	}

	if end <= grant.to {
		return 0
	}
	return end
}

// fundedUntil returns the lifetime up to which the money committed for s is still there. That's s.to, unless s reaches
// a day on which a budget has been lowered below its commitments.
func (b *Books) fundedUntil(m *Meter, s span) int64 {
	for from := s.from; from < s.to; {
		day, dayEnd := s.segment(from)
		for _, limit := range b.budgetsOf(m.Workspace, m.User, m.Job) {
			if overcommitted := limit.left(b, day) < 0; overcommitted {
				return from
			}
		}
		from = dayEnd
	}
	return s.to
}

// ReserveExtension reserves the cost of a run's extension. Call it when the run's node becomes unreachable. The lease
// can't be shortened anymore, so the money must stay available even if a budget is lowered or the run is abandoned.
func (b *Books) ReserveExtension(run string) {
	old := Meters.Get(b.state, run)
	if old == nil || old.ExtendedMS <= old.GrantedMS {
		return
	}

	m := *old
	b.reserveThrough(&m, m.ExtendedMS)
	Meters.Put(b.out, &m)
}

// releaseExtension undoes ReserveExtension once the node is back, keeping only a normal grant reserved.
func (b *Books) releaseExtension(m *Meter, lifetime int64) {
	keep := lifetime + model.DefaultLeaseDuration.Milliseconds()
	if m.ExtendedMS > 0 && m.GrantedMS > keep {
		b.releaseAfter(m, keep)
		b.updateCommitment(m, m.StartedAtMS)
	}
}
