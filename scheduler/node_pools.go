package scheduler

import (
	"fmt"
	"slices"

	"berth/internal/words"
	"berth/state/fit"
)

// A pool is the set of nodes with the same value of the label pool, and a workspace can be limited to some pools. A run
// can also select nodes by their labels or names. Both together are the rule of the run (Request.Nodes).

// ruleFilter fails for nodes that a run doesn't select, that its workspace may not use, or that take no runs at all.
var ruleFilter = &filter{
	code:       CodeWaitingForNode,
	problems:   fit.RuleProblems,
	isPossible: func(c candidate) bool { return c.problems&fit.RuleProblems == 0 },
	describe:   func(c candidate) string { return c.demand.request.Nodes.Describe(c.node.info.settings()) },
}

func (n *NodeInfo) settings() fit.NodeSettings {
	return fit.NodeSettings{Name: n.Name, Labels: n.Labels, NoRuns: n.Status&fit.NodeWithoutRuns != 0}
}

// mayUse reports whether the labels and the pool of a node allow the run.
func (d *demand) mayUse(n *nodeState) bool { return d.request.Nodes.Check(n.info.settings()) == 0 }

// explainOnAllowedNodes returns why runs could never start on the nodes that they may use; nil: they could. check
// returns such a reason for a list of nodes, which the message calls by the given name.
//
// If other nodes would be large enough, the code is CodeNoMatchingNode. With this code a new run is refused, but a run
// that already waits stays in the queue: a change of labels must not end waiting runs.
func explainOnAllowedNodes(nodes []nodeState, d *demand, check func(nodes []nodeState, d *demand, name string) *Reason) *Reason {
	if !slices.ContainsFunc(nodes, func(n nodeState) bool { return !d.mayUse(&n) }) {
		return check(nodes, d, "the cluster")
	}

	allowed := slices.DeleteFunc(slices.Clone(nodes), func(n nodeState) bool { return !d.mayUse(&n) })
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

	unlimited := *d
	unlimited.ignoresRule = true
	if check(nodes, &unlimited, "the cluster") == nil {
		reason.Code = CodeNoMatchingNode
		reason.Summary = "waiting for a node: doesn't fit on any eligible node"
	}

	reason.Message = fmt.Sprintf("restricted to %d of %s (%s): %s",
		len(allowed), words.Count(len(nodes), "node"), d.request.Nodes.Limits(settingsOf(nodes)), reason.Message)
	return reason
}

func settingsOf(nodes []nodeState) []fit.NodeSettings {
	all := make([]fit.NodeSettings, len(nodes))
	for i := range nodes {
		all[i] = nodes[i].info.settings()
	}
	return all
}
