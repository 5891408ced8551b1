package billing

import (
	"time"

	"berth/model"
)

// A grant reserves an hour at most, but a node may be cut off for much longer. So a lease extends past its grant as far
// as the money is certain to be there: through a job's commitment, or through the failover time if no budget applies.

// leasedMS returns the lifetime up to which the lease lets the run continue.
func (m *Meter) leasedMS() int64 { return max(m.GrantedMS, m.ExtendedMS) }

// leasedMS returns what Meter.leasedMS would be after the renewal.
func (r *renewal) leasedMS() int64 { return max(r.span.to, r.extendedMS) }

// reservedUntil returns when the granted time ends.
func (m *Meter) reservedUntil() time.Time {
	return m.Lease.PaidUntil.Add(millis(m.GrantedMS - m.leasedMS()))
}

// planExtension returns the lifetime that a deadline may extend to after a grant, or 0 if it must end with the grant.
func (b *Books) planExtension(m *Meter, lifetime int64, grant span) int64 {
	end := lifetime + model.MaxOfflineLimit.Milliseconds()
	if m.FailoverMS > 0 {
		end = lifetime + m.FailoverMS + m.GraceMS
	}
	if m.MaxDurationMS > 0 {
		end = min(end, m.MaxDurationMS)
	}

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

// fundedUntil cuts a committed span off at the first day on which a budget has been lowered below its commitments.
func (b *Books) fundedUntil(m *Meter, s span) int64 {
	for from := s.from; from < s.to; {
		day, end := s.segment(from)
		for _, l := range b.budgetsOf(m.Workspace, m.User, m.Job) {
			if l.left(b, day) < 0 {
				return from
			}
		}
		from = end
	}
	return s.to
}

// ReserveExtension reserves the rest of a run's lease because its node has become unreachable. The lease can't be
// shortened anymore, so the money must stay available even if a budget is lowered or the run is abandoned.
func (b *Books) ReserveExtension(run string) {
	old := Meters.Get(b.state, run)
	if old == nil || old.ExtendedMS <= old.GrantedMS {
		return
	}

	m := *old
	b.reserveThrough(&m, m.ExtendedMS)
	Meters.Put(b.out, &m)
}

// releaseExtension undoes ReserveExtension once the node is back.
func (b *Books) releaseExtension(m *Meter, lifetime int64) {
	keep := lifetime + model.DefaultLeaseDuration.Milliseconds()
	if m.ExtendedMS > 0 && m.GrantedMS > keep {
		b.releaseAfter(m, keep)
		b.updateCommitment(m, m.StartedAtMS)
	}
}
