package fit

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"berth/internal/words"
	"berth/model"
	"berth/model/label"
)

// A pool is a set of nodes with the same value of the label "pool". Each workspace has a list of pools. A pool that is
// in any such list is closed: only the workspaces that list it may use it. All other nodes are open, and label.Open
// stands for them in a list of pools.

// NodeRule says which nodes a run may use: the nodes that the run selects, in the pools that its workspace may use. The
// zero value allows all nodes that take runs. Runs with equal values may use the same nodes.
type NodeRule struct {
	selector string
	// The lists are separated by commas. Empty pools mean label.Open.
	pools  string // of the workspace
	closed string // pools that any workspace names; empty if the workspace can't use open nodes anyway
}

// NewNodeRule returns the rule for a run with a valid selector. pools are those of the run's workspace, and closed are
// the pools of all workspaces.
func NewNodeRule(selector string, pools, closed []string) NodeRule {
	r := NodeRule{selector: selector, pools: strings.Join(pools, ",")}
	if len(pools) == 0 || slices.Contains(pools, label.Open) {
		r.closed = strings.Join(closed, ",")
	}
	return r
}

// NodeSettings has the name of a node, and what cluster admins have set.
type NodeSettings struct {
	Name   string
	Labels map[string]string
	NoRuns bool
}

// SettingsOf returns the NodeSettings of a node.
func SettingsOf(n *model.Node) NodeSettings { return NodeSettings{n.Name, n.Labels, n.NoRuns} }

// RuleProblems are all problems that [NodeRule.Check] can return.
const RuleProblems = NodeWithoutRuns | PoolForbidden | NotSelected

// Check returns why the rule keeps a run off a node.
func (r NodeRule) Check(n NodeSettings) Problems {
	problems := when(n.NoRuns, NodeWithoutRuns) | when(!r.allowsPool(n.Labels[label.Pool]), PoolForbidden)
	if r.selector == "" {
		return problems
	}
	selector, err := label.Parse(r.selector)
	return problems | when(err != nil || !selector.Matches(n.Name, n.Labels), NotSelected)
}

// Allows reports whether a run may use a node.
func (r NodeRule) Allows(n *model.Node) bool { return r.Check(SettingsOf(n)) == 0 }

// allowsPool reports whether the workspace may use the nodes of a pool. An empty pool stands for the nodes without a pool.
func (r NodeRule) allowsPool(pool string) bool {
	return hasItem(r.pools, pool) || (r.pools == "" || hasItem(r.pools, label.Open)) && !hasItem(r.closed, pool)
}

func hasItem(list, item string) bool {
	for list != "" {
		var first string
		if first, list, _ = strings.Cut(list, ","); first == item {
			return true
		}
	}
	return false
}

// Describe says why the rule keeps a run off a node, in words that begin with "is"; empty: the run may use the node.
func (r NodeRule) Describe(n NodeSettings) string {
	switch problems := r.Check(n); {
	case problems&NodeWithoutRuns != 0:
		return "is set to take no runs"
	case problems&NotSelected != 0:
		return "is not selected by --on " + r.selector
	case problems == 0:
		return ""
	case r.pools == "":
		return "is in the pool " + n.Labels[label.Pool] + ", which is only for other workspaces"
	}
	return "is outside the pools of the workspace (" + r.pools + ")"
}

// Limits names the parts of the rule that keep a run off some of the nodes, such as "--on rack=3".
func (r NodeRule) Limits(nodes []NodeSettings) string {
	var problems Problems
	for _, n := range nodes {
		problems |= r.Check(n)
	}
	var parts []string
	if problems&NotSelected != 0 {
		parts = append(parts, "--on "+r.selector)
	}
	if problems&PoolForbidden != 0 && r.pools != "" {
		parts = append(parts, "pools of the workspace: "+r.pools)
	} else if problems&PoolForbidden != 0 {
		parts = append(parts, "pools of other workspaces: "+r.closed)
	}
	if problems&NodeWithoutRuns != 0 {
		parts = append(parts, "some nodes take no runs")
	}
	return strings.Join(parts, "; ")
}

// ExplainNoNode says why the rule allows none of the nodes, and lists what the nodes have instead.
func (r NodeRule) ExplainNoNode(nodes []NodeSettings) string {
	selected := slices.DeleteFunc(slices.Clone(nodes), func(n NodeSettings) bool { return r.Check(n)&NotSelected != 0 })
	taking := slices.DeleteFunc(slices.Clone(selected), func(n NodeSettings) bool { return n.NoRuns })
	which := "node"
	if r.selector != "" {
		which = "node that matches --on " + r.selector
	}
	switch {
	case len(selected) == 0:
		return fmt.Sprintf("no node matches --on %s; %s", r.selector, r.describeValues(nodes))
	case len(taking) == 0:
		return fmt.Sprintf("each %s is set to take no runs: a cluster admin can add a node, or run berth admin node set NODE --runs on", which)
	case r.pools == "":
		return fmt.Sprintf("each %s is in a pool that is only for other workspaces (%s): "+
			"a cluster admin can allow a pool with berth workspace set WORKSPACE --pools %s,POOL",
			which, listValues(label.Pool, taking), label.Open)
	}
	return fmt.Sprintf("no %s is in the pools of the workspace (%s); %s. A cluster admin can change the pools with berth workspace set WORKSPACE --pools POOL",
		which, r.pools, DescribePools(nodes))
}

// DescribePools returns a clause with the pools that have nodes.
func DescribePools(nodes []NodeSettings) string {
	if pools := listValues(label.Pool, nodes); pools != "" {
		return "the pools of the nodes are " + pools
	}
	return "no node is in a pool"
}

// describeValues lists the values that the nodes have for the keys of the selector.
func (r NodeRule) describeValues(nodes []NodeSettings) string {
	selector, _ := label.Parse(r.selector) // the selector is valid
	var parts []string
	for _, t := range selector {
		part := fmt.Sprintf("the values of %s are %s", t.Key, listValues(t.Key, nodes))
		if listValues(t.Key, nodes) == "" {
			part = fmt.Sprintf("no node has the label %s (%s)", t.Key, describeKeys(nodes))
		}
		if !slices.Contains(parts, part) {
			parts = append(parts, part)
		}
	}
	return strings.Join(parts, "; ") + ": berth admin node ls shows the labels"
}

func describeKeys(nodes []NodeSettings) string {
	keys := map[string]string{}
	for _, n := range nodes {
		maps.Copy(keys, n.Labels)
	}
	if len(keys) == 0 {
		return "no node has labels"
	}
	return "existing labels: " + joinFirst(slices.Sorted(maps.Keys(keys)))
}

// listValues returns the values that the nodes have for a key.
func listValues(key string, nodes []NodeSettings) string {
	var values []string
	for _, n := range nodes {
		if value := label.ValueOf(key, n.Name, n.Labels); value != "" {
			values = append(values, value)
		}
	}
	slices.Sort(values)
	return joinFirst(slices.Compact(values))
}

// maxListed limits the number of keys or values in a message.
const maxListed = 12

func joinFirst(names []string) string {
	if len(names) <= maxListed {
		return strings.Join(names, ", ")
	}
	return strings.Join(names[:maxListed], ", ") + " and " + words.Count(len(names)-maxListed, "other")
}
