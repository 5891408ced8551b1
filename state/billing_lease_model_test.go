package state

import (
	"math"
	"slices"

	"pgregory.net/rapid"

	"berth/model"
	"berth/state/billing"
)

// lived returns the true age of a run's process in ms. The guard ends the process at the
// deadline.
func (m *modelRun) lived(id string) int64 {
	from, ok := m.lives[id]
	r := m.view().Run(id)
	if !ok || r == nil || r.Node == "" {
		return 0
	}
	ms, b := (m.now-from)/1000, m.boots[r.Node]
	if x := billing.Meters.Get(m.view().txn, id); x != nil && x.Lease.IsDeadline && x.Lease.End.BootID == b.id {
		ms = min(ms, x.Lease.End.BoottimeMS-(from-b.at)/1000)
	}
	return max(ms, 0)
}

// isLeaseOver reports whether the guard has ended a run at the deadline.
func (m *modelRun) isLeaseOver(id string) bool {
	x := billing.Meters.Get(m.view().txn, id)
	if x == nil || !x.Lease.IsDeadline || x.Node == "" {
		return false
	}
	s := m.stamp(x.Node)
	return x.Lease.End.BootID == s.BootID && s.BoottimeMS >= x.Lease.End.BoottimeMS
}

// drawLived returns the age that the node reports: mostly the truth.
func (m *modelRun) drawLived(t *rapid.T, id string) int64 {
	truth := m.lived(id)
	switch upTo(t, 63, "lie") {
	case 0:
		return one(t, []int64{-1, 1 << 40, math.MaxInt64, math.MinInt64}, "nonsense")
	case 1:
		return truth * 2
	case 2:
		return truth / 2
	}
	return truth
}

// runReport draws a node's report about one run.
func (m *modelRun) runReport(t *rapid.T, id string) model.RunReport {
	r := model.RunReport{Run: id, Epoch: m.epoch(t, id), Reason: "seen",
		Phase: one(t, reported, "phase"), Access: []model.AccessInfo{{Port: 30000}}}
	if r.Phase == model.PhaseRunning && m.lives[id] == 0 {
		m.lives[id] = m.now
	}
	if m.isLeaseOver(id) && !rarely(t, "not noticed") {
		r.Phase, r.Reason = model.PhaseStopped, model.ReasonLeaseExpired
		r.LivedMS = m.lived(id) + one(t, []int64{0, 0, 7, 900}, "too long")
		return r
	}
	r.LivedMS, r.Unused = m.drawLived(t, id), m.drawUnused(t, id)
	return r
}

// drawUnused returns the unused time that the node reports: mostly none.
func (m *modelRun) drawUnused(t *rapid.T, id string) (u model.UnusedTime) {
	switch upTo(t, 7, "unused") {
	case 0:
		u.BrokenMS = m.lived(id) / 2
	case 1:
		u.BrokenMS, u.IdleMS = m.lived(id), m.lived(id)
	case 2:
		u.IdleMS = m.lived(id) / 3
	case 3:
		u.BrokenMS, u.IdleMS = one(t, []int64{-1, math.MaxInt64, math.MinInt64}, "nonsense"), one(t, []int64{-1, math.MaxInt64, math.MinInt64}, "nonsense")
	}
	return u
}

// beat draws the leader's answer to a heartbeat: a renewal of the due leases.
func (m *modelRun) beat(t *rapid.T) { m.beatOf(t, one(t, m.nodes, "node")) }

func (m *modelRun) beatOf(t *rapid.T, node string) {
	m.now += 1000
	stamp := m.stamp(node)
	var said []model.RunLifetime
	for r := range m.view().NodeRuns(node) {
		if r.Phase.IsActive() && !m.isLeaseOver(r.ID) {
			l := model.RunLifetime{Run: r.ID, LivedMS: m.drawLived(t, r.ID), Unused: m.drawUnused(t, r.ID)}
			if x := billing.Meters.Get(m.view().txn, r.ID); coin.Draw(t, "holds") {
				l.EndMS = x.Lease.End.BoottimeMS
			}
			said = append(said, l)
		}
	}
	if len(said) == 0 {
		m.create(t)
		return
	}
	switch upTo(t, 31, "beat") {
	case 0:
		stamp.BoottimeMS -= within(t, 0, 7200_000, "stale")
	case 1:
		stamp.BootID = "boot1"
	case 2, 3, 4, 5:
		said[0].Unused.StartupMS = one(t, []int64{0, 30_000, 1200_000, 7200_000, -1, math.MaxInt64}, "start-up")
		m.do(t, &ChargeRuns{Runs: said}, m.caller(t, model.RoleSystem))
	}
	c := &RenewLeases{Node: node, Stamp: stamp}
	for _, l := range m.view().Costs(unixMicro(m.now + m.skew)).Leases(model.Heartbeat{Node: node, Stamp: stamp, Runs: said}) {
		if l.IsDue && (l.IsRenewable || l.ChangesState) || rarely(t, "not due") {
			c.Runs = append(c.Runs, l.RunLifetime)
		}
	}
	if id := oneOf(t, m.runIDs()); rarely(t, "another's") && !slices.Contains(runsIn(c), id) {
		c.Runs = append(c.Runs, model.RunLifetime{Run: id, LivedMS: 7200_000})
	}
	m.do(t, c, m.caller(t, model.RoleSystem))
	if rarely(t, "repeated") {
		m.do(t, c, Caller{Role: model.RoleSystem})
	}
}

func runsIn(c *RenewLeases) (ids []string) {
	for _, l := range c.Runs {
		ids = append(ids, l.Run)
	}
	return ids
}

// changeReachability makes a node unreachable or reachable, or expires leases.
func (m *modelRun) changeReachability(t *rapid.T) {
	node := one(t, m.nodes, "node")
	if rarely(t, "no such node") {
		node = "n9"
	}
	switch upTo(t, 7, "what") {
	case 0, 1, 2, 6, 7:
		m.do(t, &SetReachable{Node: node, Reachable: true}, m.caller(t, model.RoleSystem))
		for _, id := range m.view().NodeInstructions(node).UnsettledRuns {
			lifetimes := []model.RunLifetime{{Run: id, LivedMS: m.drawLived(t, id), Unused: m.drawUnused(t, id)}}
			m.do(t, &Report{model.Report{Node: node, Stamp: m.stamp(node), Lifetimes: lifetimes}}, Caller{Role: model.RoleNode, Principal: node})
		}
		return
	case 3, 4:
		m.do(t, &SetReachable{Node: node}, Caller{Role: model.RoleSystem})
	}
	if !coin.Draw(t, "expire") {
		return
	}
	c := &ExpireLeases{Term: m.term}
	if rarely(t, "other term") {
		c.Term--
	}
	for x := range billing.Meters.All(m.view().txn) {
		if m.isLeaseOver(x.Run) || rarely(t, "too early") {
			c.Runs = append(c.Runs, ExpiredLease{Run: x.Run, Grant: x.Lease.GrantNumber})
		}
	}
	if n := len(c.Runs); n > 0 && rarely(t, "older grant") {
		c.Runs[n-1].Grant--
	}
	m.do(t, c, m.caller(t, model.RoleSystem))
}
