package state

import (
	"fmt"
	"strings"

	"berth/model"
	"berth/state/billing"
)

// An active run has a "limit gap" if it escapes a price, budget or max duration that the operator would expect to
// apply. For example, a budget can't stop a run whose GPUs have no price.

// LimitGaps returns warnings about the limit gaps among a workspace's active runs. There is one warning per reason,
// which names the affected instances.
func (m Costs) LimitGaps(workspace string) (warnings []string) {
	var reasons []string
	names := map[string][]string{} // keyed by reason
	for r := range m.ActiveRuns(workspace) {
		for _, gap := range []string{m.limitGap(r), maxDurationGap(m.Workspace(workspace), r)} {
			if gap == "" {
				continue
			}
			if names[gap] == nil {
				reasons = append(reasons, gap)
			}
			names[gap] = append(names[gap], instanceName(m, r))
		}
	}

	for _, reason := range reasons {
		list := names[reason]
		if omitted := len(list) - maxGapNames; omitted > 0 {
			list = append(list[:maxGapNames], fmt.Sprintf("%d more", omitted))
		}
		warnings = append(warnings, strings.Join(list, ", ")+": "+reason)
	}
	return warnings
}

// maxGapNames is how many instances one warning names.
const maxGapNames = 5

// limitGap returns why a price or budget that has been set doesn't apply to an active run. It returns the empty string
// if there is no such gap.
func (m Costs) limitGap(run *model.Run) string {
	// An external run executes outside the cluster, so node prices don't apply to it.
	if !run.Phase.IsActive() || run.Kind == model.KindExternal {
		return ""
	}

	hasBudget := m.HasBudget(run.Workspace, run.User)
	meter := m.Meter(run.ID)
	node := m.Node(run.Node)

	// current is what the run would cost if it were placed now.
	current := quoteFor(m, &run.Resources, &Suggestion{Node: run.Node, Devices: run.Devices})
	isFree := run.Rate == 0

	// The leader applies a first price at once, except during an upgrade from a version that couldn't.
	if m.Cluster().Version < new(PriceRuns).SinceVersion() {
		if rate, _ := m.pricesDue(run, billing.Meters.Get(m, run.ID)); rate > run.Rate {
			return "started before a price was set; that price applies once all nodes are upgraded"
		}
	}

	// The remaining gaps let a run escape a budget.
	if !hasBudget {
		return ""
	}

	// A budget stops a run through a deadline that the run's node enforces. An unreachable node may never have received
	// the deadline.
	missedDeadline := meter != nil && !meter.DeadlineConfirmed && node != nil && !node.Reachable
	if run.Rate > 0 && missedDeadline {
		return fmt.Sprintf("may exceed the budget because node %s was unreachable when the budget was set", node.Name)
	}
	if isFree && current.UnpricedType != "" {
		return fmt.Sprintf("budgets don't apply because GPU type %s has no price. To set one: berth admin price set gpu %s AMOUNT",
			current.UnpricedType, model.ShellWord(current.UnpricedType))
	}
	return ""
}
