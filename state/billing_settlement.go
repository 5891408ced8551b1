package state

import (
	"fmt"

	"berth/internal/words"
	"berth/model"
	"berth/state/billing"
)

// This file corrects a run's charges once its node reports the run's lifetime, which is how long it actually ran.
//
// When the cluster ends a run on an unreachable node, the lifetime isn't known yet, so the run is "unsettled". The
// cluster asks the node about such runs (NodeInstructions.UnsettledRuns). When the node answers, the run is settled: it
// is charged for the time that hasn't been billed yet.

// applyLifetime charges a run for the final lifetime that its node reported.
func (t runRules) applyLifetime(node string, r model.RunLifetime) {
	// A run that's still active is charged through its meter. One that the cluster has ended is settled instead.
	if m := billing.Meters.Get(t, r.Run); m != nil && m.Node == node {
		lifetime, unused := m.ClampTimes(r.LivedMS, r.Unused, t.at)
		t.books().Charge(r.Run, lifetime, unused)
	}

	t.settle(node, r)

	run := runs.Get(t, "id", r.Run)
	if run != nil && run.Node == node && run.Kind == model.KindJob {
		t.carryRestarts(run, r.Restarts)
	}
}

// carryRestarts counts the restarts that a node made on its own, while it was unreachable, toward the job's restart
// limit. If the lost run has already been replaced, the count goes to its replacement.
func (t runRules) carryRestarts(lost *model.Run, count int) {
	inst := instances.Get(t, "id", lost.Instance)
	if inst == nil || inst.RestartPolicy.IsExceededBy(count) {
		return
	}

	latest := t.latestRun(inst)
	if latest == nil || latest.Phase.IsTerminal() {
		return
	}

	sameOrReplacement := latest.ID == lost.ID || latest.Replaces == lost.ID
	if sameOrReplacement && latest.Restarts < count {
		n := *latest
		n.Restarts = count
		t.put(&n)
	}
}

// settle charges an unsettled run for the time that hasn't been billed yet. It does nothing for other runs.
func (t runRules) settle(node string, r model.RunLifetime) {
	m := billing.Unsettled.Get(t, "id", node, r.Run)
	if m == nil {
		return
	}

	old := runs.Get(t, "id", r.Run)
	n := *old
	t.books().Settle(m, &n, r)
	t.put(&n)
	t.instances.addPastCost(n.Instance, n.Cost-old.Cost)
	if n.Cost > old.Cost {
		t.addEventOf("run.settled", &n, "", fmt.Sprintf("charged %s for running %s while node %s was unreachable",
			words.Money(n.Cost-old.Cost), words.Millis(n.ChargedMS-old.ChargedMS), nodeName(t, node)))
	}
}

// settleAll settles all of a node's unsettled runs without charging for more time. Call it when the node will never
// report their lifetimes.
func (t runRules) settleAll(node string) {
	for m := range billing.Unsettled.Scan(t, "id", node) {
		t.settle(node, model.RunLifetime{Run: m.Run})
	}
}
