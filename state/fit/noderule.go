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

// A pool is the set of nodes that have the same value for the label "pool". Each workspace has a list of pools. A pool
// that appears in any of those lists is closed, meaning that only the workspaces that list it can use it. All other
// nodes are open, and label.Open stands for them in a list of pools.

// NodeRule says which nodes a run can use. A node must match the run's selector, and be in a pool that the run's
// workspace can use. The zero value allows every node that accepts runs.
//
// The lists are stored as strings so that rules can be compared with ==. Runs with equal rules can use the same nodes.
type NodeRule struct {
	selector string // the label selector that the user passed to --on, or empty if there is none

	// pools lists the workspace's pools, separated by commas. An empty list is the same as label.Open.
	pools string

	// closed lists the closed pools in the same way. It's left empty if the workspace can't use open nodes anyway.
	closed string
}

// NewNodeRule returns the rule for a run. selector must be valid. pools are the pools of the run's workspace, and
// closed are the pools of all workspaces.
func NewNodeRule(selector string, pools, closed []string) NodeRule {
	r := NodeRule{selector: selector, pools: strings.Join(pools, ",")}
	if len(pools) == 0 || slices.Contains(pools, label.Open) {
		r.closed = strings.Join(closed, ",")
	}
	return r
}

// NodeSettings holds a node's name and the admin settings that a NodeRule looks at.
type NodeSettings struct {
	Name   string
	Labels map[string]string
	NoRuns bool
}

// SettingsOf returns the NodeSettings for n.
func SettingsOf(n *model.Node) NodeSettings {
	return NodeSettings{Name: n.Name, Labels: n.Labels, NoRuns: n.NoRuns}
}

// RuleProblems is the set of all problems that [NodeRule.Check] can return.
const RuleProblems = NodeWithoutRuns | PoolForbidden | NotSelected

// Check returns the reasons why the rule keeps a run off n.
func (r NodeRule) Check(n NodeSettings) Problems {
	pool := n.Labels[label.Pool]
	problems := when(n.NoRuns, NodeWithoutRuns) | when(!r.allowsPool(pool), PoolForbidden)
	if r.selector == "" {
		return problems
	}

	selector, err := label.Parse(r.selector)
	selected := err == nil && selector.Matches(n.Name, n.Labels)
	return problems | when(!selected, NotSelected)
}

// Allows reports whether the rule lets a run use n.
func (r NodeRule) Allows(n *model.Node) bool { return r.Check(SettingsOf(n)) == 0 }

// allowsPool reports whether the workspace can use the nodes in pool. An empty name stands for nodes without a pool.
func (r NodeRule) allowsPool(pool string) bool {
	if hasItem(r.pools, pool) {
		return true
	}
	usesOpenNodes := r.pools == "" || hasItem(r.pools, label.Open)
	return usesOpenNodes && !hasItem(r.closed, pool)
}

// hasItem reports whether a comma-separated list contains item.
func hasItem(list, item string) bool {
	for list != "" {
		first, rest, _ := strings.Cut(list, ",")
		if first == item {
			return true
		}
		list = rest
	}
	return false
}

// Describe says why the rule keeps a run off n, in a phrase that follows the node's name. It returns "" if the run can
// use the node.
func (r NodeRule) Describe(n NodeSettings) string {
	problems := r.Check(n)
	switch {
	case problems == 0:
		return ""
	case problems&NodeWithoutRuns != 0:
		return "has runs disabled"
	case problems&NotSelected != 0:
		return "doesn't match --on " + r.selector
	case r.pools == "": // the workspace can use only open nodes
		return "is in pool " + n.Labels[label.Pool] + ", which is restricted to other workspaces"
	}
	return "isn't in the workspace's pools (" + r.pools + ")"
}

// Limits describes the parts of the rule that keep a run off at least one of the nodes, such as "--on rack=3".
func (r NodeRule) Limits(nodes []NodeSettings) string {
	var problems Problems
	for _, n := range nodes {
		problems |= r.Check(n)
	}

	var parts []string
	if problems&NotSelected != 0 {
		parts = append(parts, "--on "+r.selector)
	}
	if problems&PoolForbidden != 0 {
		if r.pools != "" {
			parts = append(parts, "workspace pools: "+r.pools)
		} else {
			parts = append(parts, "restricted pools: "+r.closed)
		}
	}
	if problems&NodeWithoutRuns != 0 {
		parts = append(parts, "runs disabled on some nodes")
	}
	return strings.Join(parts, "; ")
}

// ExplainNoNode says why the rule allows none of the nodes, and lists the labels or pools that they do have.
func (r NodeRule) ExplainNoNode(nodes []NodeSettings) string {
	selected := slices.DeleteFunc(slices.Clone(nodes), func(n NodeSettings) bool { return r.Check(n)&NotSelected != 0 })
	enabled := slices.DeleteFunc(slices.Clone(selected), func(n NodeSettings) bool { return n.NoRuns })

	which := "node" // the noun phrase for the nodes that the message is about
	if r.selector != "" {
		which = "node matching --on " + r.selector
	}

	switch {
	case len(selected) == 0:
		return fmt.Sprintf("no node matches --on %s; %s", r.selector, r.describeValues(nodes))
	case len(enabled) == 0:
		return fmt.Sprintf("runs are disabled on every %s. Ask a cluster admin to add a node or run berth admin node set NODE --runs on", which)
	case r.pools == "": // the workspace can use only open nodes
		return fmt.Sprintf("every %s is in a pool restricted to other workspaces (%s). "+
			"Ask a cluster admin for access: berth workspace set WORKSPACE --pools %s,POOL",
			which, listValues(label.Pool, enabled), label.Open)
	}

	return fmt.Sprintf("no %s is in the workspace's pools (%s); %s. Ask a cluster admin for access: berth workspace set WORKSPACE --pools POOL",
		which, r.pools, DescribePools(nodes))
}

// DescribePools returns a clause that lists the pools that the nodes are in.
func DescribePools(nodes []NodeSettings) string {
	if pools := listValues(label.Pool, nodes); pools != "" {
		return "existing pools: " + pools
	}
	return "no nodes are in a pool"
}

// describeValues lists the values that the nodes have for each key in the selector.
func (r NodeRule) describeValues(nodes []NodeSettings) string {
	selector, _ := label.Parse(r.selector) // the selector is valid
	var parts []string
	for _, t := range selector {
		values := listValues(t.Key, nodes)
		part := fmt.Sprintf("known values for %s: %s", t.Key, values)
		if values == "" {
			part = fmt.Sprintf("label %s isn't set on any node (%s)", t.Key, describeKeys(nodes))
		}
		if !slices.Contains(parts, part) {
			parts = append(parts, part)
		}
	}
	return strings.Join(parts, "; ") + ". To list node labels: berth admin node ls"
}

// describeKeys returns a clause that lists the label keys that are set on the nodes.
func describeKeys(nodes []NodeSettings) string {
	keys := map[string]string{}
	for _, n := range nodes {
		maps.Copy(keys, n.Labels)
	}
	if len(keys) == 0 {
		return "no nodes have labels"
	}
	return "existing labels: " + joinFirst(slices.Sorted(maps.Keys(keys)))
}

// listValues lists the distinct values that the nodes have for key, for use in a message.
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

// joinFirst joins the first maxListed names with commas, and says how many were left out.
func joinFirst(names []string) string {
	if len(names) <= maxListed {
		return strings.Join(names, ", ")
	}
	return strings.Join(names[:maxListed], ", ") + " and " + words.Count(len(names)-maxListed, "other")
}
