package state

import (
	"bytes"
	"maps"
	"time"

	"pgregory.net/rapid"

	"berth/model"
	"berth/state/billing"
)

// recovery takes a snapshot, restores a snapshot, or sets the clock back.
func (m *modelRun) recovery(t *rapid.T) {
	switch upTo(t, 4, "what") {
	case 0:
		if m.saved == nil || coin.Draw(t, "anew") {
			m.save(t)
			return
		}
		if rarely(t, "restore") {
			m.restoreSaved(t)
		}
	case 1:
		// #nosec G115 -- not negative
		m.do(t, &LoadSnapshot{Restore: one(t, []string{"", "x", "y"}, "of"),
			Number: uint64(upTo(t, 2, "number")), Data: []byte{1}[:upTo(t, 1, "data")]}, m.caller(t, model.RoleSystem))
	case 2:
		m.do(t, &RestoreSnapshot{Restore: "x", Parts: 1, SHA256: []byte{1}}, m.caller(t, model.RoleClusterAdmin))
	case 3:
		ahead := coin.Draw(t, "ahead")
		if ahead { // with a clock that is ahead, the leader has charged a future day
			was := m.skew
			m.skew = 26 * 3600e6
			m.renewAll(t)
			m.skew = was
		}
		m.do(t, &ResetClock{}, m.caller(t, model.RoleClusterAdmin))
		if ahead { // the next renewal must not go back to the present day
			m.renewAll(t)
		}
	case 4: // the restored state doesn't know the runs that start after the snapshot
		m.save(t)
		for range 20 {
			one(t, []func(*rapid.T){m.change, m.change, m.place, m.runs, m.beat}, "lost")(t)
		}
		m.restoreSaved(t)
	}
}

// renewAll lets a quarter of an hour pass with heartbeats of all nodes, so that leases become due and are renewed.
func (m *modelRun) renewAll(t *rapid.T) {
	for range 3 {
		m.now += 5 * 60e6
		for _, node := range m.nodes {
			m.beatOf(t, node)
		}
	}
}

func (m *modelRun) save(t *rapid.T) {
	var b bytes.Buffer
	if err := m.replicas[0].Snapshot().Write(&b); err != nil {
		t.Fatal(err)
	}
	m.saved, m.savedAsked = b.Bytes(), m.asked.clone()
}

func (m *modelRun) restoreSaved(t *rapid.T) {
	load, commit := partsOf("z", m.saved, len(m.saved)/2+1)
	for _, cmd := range load {
		m.do(t, cmd, Caller{Role: model.RoleSystem})
	}
	m.do(t, commit, Caller{Role: model.RoleClusterAdmin, Principal: "root"})
	m.asked = m.savedAsked.clone() // the restored state has no later outcomes
	if coin.Draw(t, "adopt") {
		m.adoptAll(t)
	}
}

// adoptAll makes the quarantined containers after a restore runs of their instances again, once
// their nodes have reported them.
func (m *modelRun) adoptAll(t *rapid.T) {
	for _, node := range m.nodes {
		found := m.quarantined(t, node)
		if len(found) == 0 {
			continue
		}
		m.report(t, node, func(r *model.Report) {
			r.Ready, r.Devices, r.Orphans = &model.Readiness{Ready: true}, m.inventory(node), &found
		})
		for _, o := range found {
			m.do(t, &AdoptOrphan{Node: node, Container: o.Container, Stamp: ptr(m.stamp(node))}, Caller{Role: model.RoleClusterAdmin})
		}
	}
}

func (a *answers) clone() answers {
	return answers{requests: maps.Clone(a.requests), keys: maps.Clone(a.keys)}
}

// redate changes the expected outcomes as ResetClock changes the stored ones.
func (a *answers) redate(was time.Time, now View) {
	for _, all := range []map[string]*answer{a.requests, a.keys} {
		maps.DeleteFunc(all, func(_ string, x *answer) bool { return x.until.Before(was) && x.res.Index != now.Index() })
		for key, x := range all { // the answers of a saved snapshot share x, and keep their times
			all[key] = &answer{res: x.res, body: x.body, until: earliest(x.until, now.At().Add(idempotencyRetention))}
		}
	}
}

// noteRecovery counts the effects of recovery commands. It returns true for a restore, after
// which two states can't be compared as one step.
func (p paths) noteRecovery(before, after View, cmd Command, res Result) (restored bool) {
	if res.Err != nil || res.Replay {
		return false
	}
	switch c := cmd.(type) {
	case *AdoptOrphan:
		p.count(true, "adopted")
		p.count(after.Run(c.Container).Rate > 0, "adopted with a rate")
	case *RestoreSnapshot:
		p.count(true, "restored")
		for r := range before.AllRuns() {
			now := after.Run(r.ID)
			p.count(now == nil && r.Phase.IsActive(), "restored with containers it doesn't know")
			p.count(now != nil && now.Phase == r.Phase && r.Phase.IsTerminal() && now.ModifyIndex == after.Index(), "restored with runs that have ended")
		}
		return true
	case *ResetClock:
		p.count(after.ClockResets() > before.ClockResets(), "clock reset")
		for m := range billing.Meters.All(before.txn) {
			p.count(m.OpenEntry.Day > model.DayOf(after.At()), "clock reset with a day opened early")
		}
	}
	return false
}

// latest returns the later time. The state's time when an entry came may be later than now, if
// the clock was set back.
func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
