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
func (t runRules) applyLifetime(node string, report model.RunLifetime) {
	// An active run has a meter, which tracks the time charged so far. Charge it for the rest.
	if meter := billing.Meters.Get(t, report.Run); meter != nil && meter.Node == node {
		lifetime, unused := meter.ClampTimes(report.LivedMS, report.Unused, t.at)
		t.books().Charge(report.Run, lifetime, unused)
	}

	// A run that the cluster has already ended is settled instead.
	t.settle(node, report)

	run := runs.Get(t, "id", report.Run)
	if run != nil && run.Node == node && run.Kind == model.KindJob {
		t.carryRestarts(run, report.Restarts)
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
		updated := *latest
		updated.Restarts = count
		t.put(&updated)
	}
}

// settle charges an unsettled run for the time that hasn't been billed yet. It does nothing for other runs.
func (t runRules) settle(node string, report model.RunLifetime) {
	meter := billing.Unsettled.Get(t, "id", node, report.Run)
	if meter == nil {
		return
	}

	before := runs.Get(t, "id", report.Run)
	settled := *before
	t.books().Settle(meter, &settled, report) // updates the run's cost and charged time
	t.put(&settled)

	t.instances.addPastCost(settled.Instance, settled.Cost-before.Cost)
	if settled.Cost > before.Cost {
		t.addEventOf("run.settled", &settled, "", fmt.Sprintf("charged %s for running %s while node %s was unreachable",
			words.Money(settled.Cost-before.Cost), words.Millis(settled.ChargedMS-before.ChargedMS), nodeName(t, node)))
	}
}

// settleAll settles all of a node's unsettled runs without charging for more time. Call it when the node will never
// report their lifetimes.
func (t runRules) settleAll(node string) {
	for meter := range billing.Unsettled.Scan(t, "id", node) {
		t.settle(node, model.RunLifetime{Run: meter.Run})
	}
}
