package state

import (
	"fmt"
	"slices"
	"strings"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
	"berth/model/label"
	"berth/state/fit"
	"berth/state/memdb"
)

// Pools let a cluster admin set nodes aside for certain workspaces. A pool is the set of nodes that have the same value
// for the label "pool". Once any workspace lists a pool in Workspace.Pools, the pool is "closed": only the workspaces
// that list it can start runs there. In Workspace.Pools, the special name label.Open stands for all nodes that aren't
// in a closed pool.

// NodeRuleOf returns the rule that decides which nodes a run with resources r may use in the given workspace. An
// unknown workspace is treated as having no pools.
func NodeRuleOf(in memdb.Reader, workspace string, r *model.Resources) fit.NodeRule {
	var pools []string
	if w := workspaces.Get(in, "id", workspace); w != nil {
		pools = w.Pools
	}
	return fit.NewNodeRule(r.NodeSelector, pools, closedPools(in))
}

func canRunOn(in memdb.Reader, run *model.Run, node *model.Node) bool {
	return NodeRuleOf(in, run.Workspace, &run.Resources).Allows(node)
}

// closedPools returns the pools that any workspace lists, sorted.
func closedPools(in memdb.Reader) (pools []string) {
	// Many workspaces can have the same list of pools, so read just one workspace for each distinct list.
	w := memdb.First(workspaces.Scan(in, "pools"))
	for w != nil {
		pools = append(pools, w.Pools...)
		nextKey := strings.Join(w.Pools, ",") + " " // sorts just after all workspaces with these pools
		w = memdb.First(workspaces.ScanFrom(in, "pools", nextKey))
	}

	slices.Sort(pools)
	return slices.DeleteFunc(slices.Compact(pools), func(pool string) bool { return pool == label.Open })
}

// changePools sets a workspace's pools, unless wanted is nil. Only a cluster admin can change them, but anyone can set
// them to their current value, so that a client can send back what it has read.
func (t workspaceRules) changePools(w *model.Workspace, wanted *[]string) error {
	if wanted == nil {
		return nil
	}

	pools := slices.Compact(slices.Sorted(slices.Values(*wanted)))
	if slices.Equal(pools, []string{label.Open}) {
		pools = nil // listing only the open nodes is the same as listing no pools
	}
	if !slices.Equal(pools, w.Pools) && !t.env.isClusterAdmin() {
		return t.deniedError("changing a workspace's pools requires cluster admin rights")
	}

	w.Pools = pools
	return nil
}

// describePoolChange describes the effects of a workspace's new pools that an operator might not expect, or returns ""
// if there are none.
func describePoolChange(in memdb.Reader, old, w *model.Workspace) string {
	var allNodes []fit.NodeSettings
	for n := range nodes.Scan(in, "id") {
		allNodes = append(allNodes, fit.SettingsOf(n))
	}

	// Describe the pools that were added, then the ones that were removed.
	var parts []string
	for _, pool := range w.Pools {
		if pool == label.Open || slices.Contains(old.Pools, pool) {
			continue
		}

		inPool := func(n fit.NodeSettings) bool { return n.Labels[label.Pool] == pool }
		if slices.ContainsFunc(allNodes, inPool) {
			parts = append(parts, fmt.Sprintf("pool %s is now restricted to the workspaces assigned to it", pool))
		} else {
			parts = append(parts, fmt.Sprintf("pool %s has no nodes yet (%s)", pool, fit.DescribePools(allNodes)))
		}
	}

	for _, pool := range openedPools(in, old) {
		parts = append(parts, describeOpenedPool(pool))
	}

	if err := checkGuaranteeInPools(in, w); err != nil {
		parts = append(parts, "these pools don't have enough GPUs to cover the workspace's guarantee")
	}
	return strings.Join(parts, "; ")
}

// openedPools returns the pools that a workspace used to list and that no workspace lists now. old is the workspace
// before the change.
func openedPools(in memdb.Reader, old *model.Workspace) []string {
	closed := closedPools(in)
	return slices.DeleteFunc(slices.Clone(old.Pools), func(pool string) bool {
		return pool == label.Open || slices.Contains(closed, pool)
	})
}

func describeOpenedPool(pool string) string {
	return fmt.Sprintf("pool %s is now open to all workspaces", pool)
}

// releasePools tells the caller, in the result's notice, which pools have become open to everyone because a workspace
// was archived. Only a cluster admin may open a pool, so it returns an error if anyone else would. Call releasePools
// after writing the archived workspace.
func (t workspaceRules) releasePools(old *model.Workspace) error {
	var parts []string
	for _, pool := range openedPools(t, old) {
		if !t.env.isClusterAdmin() {
			return t.deniedError(fmt.Sprintf(
				"only a cluster admin can archive or delete workspace %s, since that would open pool %s to all workspaces",
				old.Slug, pool))
		}
		parts = append(parts, describeOpenedPool(pool))
	}
	t.result.Notice = strings.Join(parts, "; ")
	return nil
}

// checkGuaranteeInPools rejects a workspace's guarantee (the number of GPUs that it is entitled to) if the nodes that
// the workspace may use have too few GPUs to cover it. w doesn't have to be stored yet.
func checkGuaranteeInPools(in memdb.Reader, w *model.Workspace) error {
	closed := closedPools(in)
	const noSelector = ""
	ownRule := fit.NewNodeRule(noSelector, w.Pools, closed)

	// If all the GPUs that another workspace can use are on w's nodes, its guarantee must be met there too. Add up
	// those guarantees.
	var guaranteedToOthers int64
	for other := range workspaces.Scan(in, "guaranteed") {
		if other.ID == w.ID {
			continue
		}
		otherRule := fit.NewNodeRule(noSelector, other.Pools, closed)
		elsewhere := func(n *model.Node) bool { return otherRule.Allows(n) && !ownRule.Allows(n) }
		if countGPUs(in, elsewhere) == 0 {
			guaranteedToOthers += other.GuaranteedMilli() / gpu.MilliPerDevice
		}
	}

	wanted := w.GuaranteedMilli() / gpu.MilliPerDevice
	total := countGPUs(in, ownRule.Allows)
	if wanted > 0 && guaranteedToOthers+wanted > total {
		return model.InvalidField("guaranteed_gpus",
			"can't guarantee that many GPUs (%d): this workspace's nodes have %s, with %d guaranteed to "+
				"other workspaces. Use at most %d, or add a pool",
			wanted, words.Count(int(total), "GPU"), guaranteedToOthers, max(0, total-guaranteedToOthers))
	}
	return nil
}

// countGPUs counts the whole GPUs on the nodes that satisfy match.
func countGPUs(in memdb.Reader, match func(*model.Node) bool) (n int64) {
	for node := range memdb.Filter(nodes.Scan(in, "id"), match) {
		n += int64(memdb.Count(devices.Scan(in, "node", node.ID), IsWholeGPU))
	}
	return n
}
