package score

import (
	"slices"

	"berth/state/fit"
)

// nodeGroups puts similar nodes together, so that the time of a choice depends on the number
// of groups. A large cluster has few groups: there are few sizes of nodes and of runs.
type nodeGroups struct {
	all     []*nodeGroup
	byClass map[nodeClass]*nodeGroup
	byNode  []*nodeGroup // nil: the node takes no new runs
	changed []int        // nodes that may be in the wrong group
}

// nodeClass has the properties that all nodes of a group have in common. Apart from storage, a run fits on all of these
// nodes or on none, and has the same cost (see Scorer.cost) on each.
type nodeClass struct {
	summary
	allowsSharing bool
	// uniqueNode is the node's index plus 1 if the summary isn't enough to tell which runs fit, as with MIG slices or
	// mixed GPUs. Such a node forms a group alone. uniqueNode is 0 for all other nodes.
	uniqueNode int
}

type nodeGroup struct {
	nodeClass
	index      int   // in nodeGroups.all
	nodes      []int // in ascending order
	value      float64
	valueRound uint32 // Scorer.priceRound at which value was computed
	costs      []cachedCost
}

// cachedCost is the cost of a shape (a kind of request) on a node of a group.
type cachedCost struct {
	shapeID uint32
	round   uint32 // Scorer.priceRound at which cost was computed; 0: not computed
	cost    float64
}

// cachedCostsPerGroup is the number of shapes for which a group caches costs.
const cachedCostsPerGroup = 64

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

// updateGroups puts all nodes into groups on the first call, later only changed nodes.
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

// MarkChanged must be called after each change of a node.
func (s *Scorer) MarkChanged(node int) {
	if s.groups.byNode != nil {
		s.groups.changed = append(s.groups.changed, node)
	}
}

// ResetNodes must be called when nodes have joined or left, or have moved to other positions.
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
	group.nodes, g.byNode[node] = slices.Insert(group.nodes, i, node), group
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

	last := g.all[len(g.all)-1]
	g.all[group.index] = last
	last.index = group.index
	g.all = g.all[:len(g.all)-1]
	delete(g.byClass, group.nodeClass)
}

// classOf returns the class of a node; nil: the node takes no new runs.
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
		if d.Info.Parent != "" || fit.HardwareOf(&d.Info.Info) != fit.HardwareOf(&n.Devices[0].Info.Info) {
			class.uniqueNode = node + 1
		}
	}

	// A summary describes at most maxPartlyFree partly used GPUs, and can't tell more than maxKinds kinds of GPUs apart.
	if held > maxPartlyFree || class.kind == maxKinds-1 {
		class.uniqueNode = node + 1
	}
	return class
}

// mayFit reports whether a shape fits on the nodes of a group, storage aside. For a unique
// node, it is always true.
func (g *nodeGroup) mayFit(p *shape) bool {
	return g.uniqueNode > 0 || g.fits(p) && (g.allowsSharing || p.wantsWholeGPUs())
}

// EqualNodes returns the nodes on which a run costs the same as on the given node, in ascending order. The caller
// must not change the result.
func (s *Scorer) EqualNodes(node int) []int {
	if s.groups.byNode == nil || s.groups.byNode[node] == nil {
		return nil
	}
	return s.groups.byNode[node].nodes
}

// firstFitting returns the first node of a group on which the run fits; -1: there is none.
func (g *nodeGroup) firstFitting(nodes Nodes) int {
	for _, node := range g.nodes {
		if nodes.Fits(node) {
			return node
		}
	}
	return -1
}
