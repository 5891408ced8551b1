package score

import (
	"slices"

	"berth/state/fit"
)

// nodeGroups groups similar nodes, so that the time to choose one depends on the number of groups instead of nodes.
// Even a large cluster has few groups, because nodes and runs only come in a few sizes.
type nodeGroups struct {
	all     []*nodeGroup
	byClass map[nodeClass]*nodeGroup
	byNode  []*nodeGroup // each node's group, or nil for a node that isn't accepting runs
	changed []int        // nodes that may be in the wrong group
}

// nodeClass holds the properties that all nodes in a group share. Storage aside, a run fits on either all of them or
// none, and costs the same on each.
type nodeClass struct {
	summary       // the node's free CPU, memory and GPUs
	allowsSharing bool

	// uniqueNode puts a node in a group of its own when its summary isn't enough to tell which runs fit, as with MIG
	// slices or mixed GPUs. It's the node's index plus 1 in that case, and 0 otherwise.
	uniqueNode int
}

// nodeGroup is the set of nodes in one class.
type nodeGroup struct {
	nodeClass
	index      int     // position in nodeGroups.all
	nodes      []int   // in ascending order
	value      float64 // cached result of Scorer.value
	valueRound uint32  // the Scorer.priceRound in which value was computed
	costs      []cachedCost
}

// cachedCost is the cost of placing one shape of request on any node in a group.
type cachedCost struct {
	shapeID uint32
	round   uint32 // the Scorer.priceRound in which cost was computed, or 0 if it hasn't been
	cost    float64
}

// cachedCostsPerGroup is the number of shapes for which a group caches costs.
const cachedCostsPerGroup = 64

// cachedCost returns the cache slot for a shape, evicting any other shape that was using it.
func (g *nodeGroup) cachedCost(shapeID uint32) *cachedCost {
	if g.costs == nil {
		g.costs = make([]cachedCost, cachedCostsPerGroup)
	}

	c := &g.costs[shapeID%cachedCostsPerGroup]
	if c.shapeID != shapeID {
		*c = cachedCost{shapeID: shapeID}
	}
	return c
}

// updateGroups assigns every node to a group on the first call. After that, it only reassigns the changed nodes.
func (s *Scorer) updateGroups(nodes Nodes) {
	g := &s.groups
	if len(g.byNode) != nodes.Len() {
		*g = nodeGroups{byClass: map[nodeClass]*nodeGroup{}, byNode: make([]*nodeGroup, nodes.Len())}
		for i := range nodes.Len() {
			g.add(i, s.classOf(nodes, i))
		}
	}

	for _, i := range g.changed {
		g.remove(i)
		g.add(i, s.classOf(nodes, i))
	}
	g.changed = g.changed[:0]
}

// MarkChanged tells the Scorer that a node has changed. Call it after every change.
func (s *Scorer) MarkChanged(node int) {
	if s.groups.byNode != nil {
		s.groups.changed = append(s.groups.changed, node)
	}
}

// ResetNodes makes the Scorer reread all nodes. Call it when nodes have been added, removed or reordered.
func (s *Scorer) ResetNodes() { s.groups = nodeGroups{} }

func (g *nodeGroups) add(node int, class *nodeClass) {
	if class == nil {
		return
	}

	group := g.byClass[*class]
	if group == nil {
		group = &nodeGroup{nodeClass: *class, index: len(g.all)}
		g.byClass[*class] = group
		g.all = append(g.all, group)
	}

	i, _ := slices.BinarySearch(group.nodes, node)
	group.nodes = slices.Insert(group.nodes, i, node)
	g.byNode[node] = group
}

func (g *nodeGroups) remove(node int) {
	group := g.byNode[node]
	if group == nil {
		return
	}

	g.byNode[node] = nil
	i, _ := slices.BinarySearch(group.nodes, node)
	group.nodes = slices.Delete(group.nodes, i, i+1)
	if len(group.nodes) > 0 {
		return
	}

	// The group is empty. Delete it by moving the last group into its slot.
	last := g.all[len(g.all)-1]
	g.all[group.index] = last
	last.index = group.index
	g.all = g.all[:len(g.all)-1]
	delete(g.byClass, group.nodeClass)
}

// classOf returns a node's class, or nil if the node isn't accepting runs.
func (s *Scorer) classOf(nodes Nodes, node int) *nodeClass {
	n, ok := nodes.Describe(node)
	if !ok {
		return nil
	}

	class := &nodeClass{summary: s.summarize(&n), allowsSharing: n.AllowsSharing}
	held := 0
	for i := range n.Devices {
		d := &n.Devices[i]
		if d.HeldMilli > 0 {
			held++
		}

		isSlice := d.Info.Parent != ""
		if isSlice || fit.HardwareOf(&d.Info.Info) != fit.HardwareOf(&n.Devices[0].Info.Info) {
			class.uniqueNode = node + 1
		}
	}

	// A summary only covers maxPartlyFree partly used GPUs. It also distinguishes only maxKinds kinds of GPU, so the
	// last kind may stand for several.
	if held > maxPartlyFree || class.kind == maxKinds-1 {
		class.uniqueNode = node + 1
	}
	return class
}

// mayFit reports whether shape p fits on the group's nodes, storage aside. It's always true for a unique node.
func (g *nodeGroup) mayFit(p *shape) bool {
	if g.uniqueNode > 0 {
		return true
	}
	return g.fits(p) && (g.allowsSharing || p.wantsWholeGPUs())
}

// EqualNodes returns the nodes on which a run costs the same as on the given node, in ascending order. The caller must
// not modify the result.
func (s *Scorer) EqualNodes(node int) []int {
	if s.groups.byNode == nil || s.groups.byNode[node] == nil {
		return nil
	}
	return s.groups.byNode[node].nodes
}

// firstFitting returns the group's first node on which the run fits, or -1 if there is none.
func (g *nodeGroup) firstFitting(nodes Nodes) int {
	for _, node := range g.nodes {
		if nodes.Fits(node) {
			return node
		}
	}
	return -1
}
