package scheduler

import (
	"fmt"
	"slices"

	"berth/internal/words"
	"berth/state/fit"
)

// A pool is a set of nodes with the same value for the "pool" label, and a workspace can be restricted to certain
// pools. A run can also select nodes by label or name. Together, these make up the run's node rule (Request.Nodes).

// ruleFilter rejects nodes that the run doesn't select, that its workspace may not use, or that take no runs at all.
var ruleFilter = &filter{
	code:       CodeWaitingForNode,
	problems:   fit.RuleProblems,
	isPossible: func(c candidate) bool { return c.problems&fit.RuleProblems == 0 },
	describe:   func(c candidate) string { return c.demand.request.Nodes.Describe(c.node.info.settings()) },
}

func (n *NodeInfo) settings() fit.NodeSettings {
	return fit.NodeSettings{Name: n.Name, Labels: n.Labels, NoRuns: n.Status&fit.NodeWithoutRuns != 0}
}

// ruleAllows reports whether the run's node rule allows node n.
func (d *demand) ruleAllows(n *nodeState) bool { return d.request.Nodes.Check(n.info.settings()) == 0 }

// explainOnAllowedNodes returns the reason why a run could never start on the nodes that it may use, or nil if it
// could. The reason comes from check, and explainOnAllowedNodes adds how the nodes are restricted. check receives the
// nodes to test and a name for them, such as "the cluster", to use in its message.
//
// If the run would fit on a node that it may not use, the code is CodeNoMatchingNode. That code rejects a new run but
// leaves a waiting one in the queue, because relabeling nodes must not fail waiting runs.
func explainOnAllowedNodes(
	nodes []nodeState, d *demand, check func(nodes []nodeState, d *demand, name string) *Reason,
) *Reason {
	isExcluded := func(n nodeState) bool { return !d.ruleAllows(&n) }
	if !slices.ContainsFunc(nodes, isExcluded) {
		return check(nodes, d, "the cluster")
	}

	allowed := slices.DeleteFunc(slices.Clone(nodes), isExcluded)
	if len(allowed) == 0 {
		return &Reason{
			Code:    CodeNoMatchingNode,
			Message: d.request.Nodes.ExplainNoNode(settingsOf(nodes)),
			Summary: "waiting for a node: all nodes are excluded by --on, pools or node settings",
		}
	}

	reason := check(allowed, d, "this set of nodes")
	if reason == nil {
		return nil
	}

	if reason.Code == CodeImageIncompatible {
		return withCompatibleNodes(reason, nodes, d)
	}

	// If the run would fit without the node rule, it's the rule that is in the way.
	unrestricted := *d
	unrestricted.ignoresRule = true
	if check(nodes, &unrestricted, "the cluster") == nil {
		reason.Code = CodeNoMatchingNode
		reason.Summary = "waiting for a node: doesn't fit on any eligible node"
	}

	limits := d.request.Nodes.Limits(settingsOf(nodes))
	reason.Message = fmt.Sprintf("restricted to %d of %s (%s): %s",
		len(allowed), words.Count(len(nodes), "node"), limits, reason.Message)
	return reason
}

func settingsOf(nodes []nodeState) []fit.NodeSettings {
	all := make([]fit.NodeSettings, len(nodes))
	for i := range nodes {
		all[i] = nodes[i].info.settings()
	}
	return all
}
