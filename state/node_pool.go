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

// A pool is the nodes with the same value of the label pool. A pool that any workspace lists in Workspace.Pools is
// closed: only the workspaces that list it start runs there. In this list, label.Open stands for all nodes outside of
// closed pools.

// NodeRuleOf returns which nodes a run of a workspace may use. An unknown workspace has no pools.
func NodeRuleOf(in memdb.Reader, workspace string, r *model.Resources) fit.NodeRule {
	var pools []string
	if w := workspaces.Get(in, "id", workspace); w != nil {
		pools = w.Pools
	}
	return fit.NewNodeRule(r.NodeSelector, pools, closedPools(in))
}

func mayRunOn(in memdb.Reader, run *model.Run, node *model.Node) bool {
	return NodeRuleOf(in, run.Workspace, &run.Resources).Allows(node)
}

// closedPools returns the sorted pools that workspaces name. Of the workspaces with equal pools, closedPools reads only one.
func closedPools(in memdb.Reader) (pools []string) {
	w := memdb.First(workspaces.Scan(in, "pools"))
	for w != nil {
		pools = append(pools, w.Pools...)
		nextKey := strings.Join(w.Pools, ",") + " " // sorts just after all workspaces with these pools
		w = memdb.First(workspaces.ScanFrom(in, "pools", nextKey))
	}
	slices.Sort(pools)
	return slices.DeleteFunc(slices.Compact(pools), func(pool string) bool { return pool == label.Open })
}

// changePools gives a workspace other pools. An unchanged value needs no permission, so a client can send the answer of a
// GET back.
func (t workspaceRules) changePools(w *model.Workspace, wanted *[]string) error {
	if wanted == nil {
		return nil
	}

	pools := slices.Compact(slices.Sorted(slices.Values(*wanted)))
	if slices.Equal(pools, []string{label.Open}) {
		pools = nil
	}
	if !slices.Equal(pools, w.Pools) && !t.env.isClusterAdmin() {
		return t.deniedError("changing a workspace's pools requires cluster admin rights")
	}

	w.Pools = pools
	return nil
}

// describePoolChange names the effects of new pools of a workspace that an operator may not expect; empty: none.
func describePoolChange(in memdb.Reader, old, w *model.Workspace) string {
	var all []fit.NodeSettings
	for n := range nodes.Scan(in, "id") {
		all = append(all, fit.SettingsOf(n))
	}

	var parts []string
	for _, pool := range w.Pools {
		switch {
		case pool == label.Open || slices.Contains(old.Pools, pool):
		case !slices.ContainsFunc(all, func(n fit.NodeSettings) bool { return n.Labels[label.Pool] == pool }):
			parts = append(parts, fmt.Sprintf("pool %s has no nodes yet (%s)", pool, fit.DescribePools(all)))
		default:
			parts = append(parts, fmt.Sprintf("pool %s is now restricted to the workspaces assigned to it", pool))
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

// openedPools returns the pools that are open after the change of a workspace. old is the row before the change.
func openedPools(in memdb.Reader, old *model.Workspace) []string {
	closed := closedPools(in)
	return slices.DeleteFunc(slices.Clone(old.Pools), func(pool string) bool { return pool == label.Open || slices.Contains(closed, pool) })
}

func describeOpenedPool(pool string) string {
	return fmt.Sprintf("pool %s is now open to all workspaces", pool)
}

// releasePools is called after a workspace was archived. Only a cluster admin may open a pool to all workspaces this way.
func (t workspaceRules) releasePools(old *model.Workspace) error {
	var parts []string
	for _, pool := range openedPools(t, old) {
		if !t.env.isClusterAdmin() {
			return t.deniedError(fmt.Sprintf(
				"only a cluster admin can archive or delete workspace %s, since that would open pool %s to all workspaces", old.Slug, pool))
		}
		parts = append(parts, describeOpenedPool(pool))
	}
	t.result.Notice = strings.Join(parts, "; ")
	return nil
}

// checkGuaranteeInPools refuses the number of GPUs that is guaranteed to a workspace if the nodes that the workspace may
// use have too few GPUs. The guarantees of the workspaces that can use no other nodes count too. w may differ from the
// row of the workspace.
func checkGuaranteeInPools(in memdb.Reader, w *model.Workspace) error {
	closed := closedPools(in)
	others := int64(0)
	own := fit.NewNodeRule("", w.Pools, closed)
	for other := range workspaces.Scan(in, "guaranteed") {
		rule := fit.NewNodeRule("", other.Pools, closed)
		if other.ID != w.ID && countGPUs(in, func(n *model.Node) bool { return rule.Allows(n) && !own.Allows(n) }) == 0 {
			others += other.GuaranteedMilli() / gpu.MilliPerDevice
		}
	}

	if n, total := w.GuaranteedMilli()/gpu.MilliPerDevice, countGPUs(in, own.Allows); n > 0 && others+n > total {
		return model.InvalidField("guaranteed_gpus", "can't guarantee that many GPUs (%d): this workspace's nodes have %s, with %d guaranteed to "+
			"other workspaces. Use at most %d, or add a pool", n, words.Count(int(total), "GPU"), others, max(0, total-others))
	}
	return nil
}

// countGPUs counts the whole GPUs of some nodes.
func countGPUs(in memdb.Reader, isCounted func(*model.Node) bool) (n int64) {
	for node := range memdb.Filter(nodes.Scan(in, "id"), isCounted) {
		n += int64(memdb.Count(devices.Scan(in, "node", node.ID), IsWholeGPU))
	}
	return n
}
