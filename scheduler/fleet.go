package scheduler

import "berth/scheduler/score"

// Fleet places requests one after another on a set of nodes, for simulations: it knows no queue. It
// reads only changed nodes again. It isn't safe for concurrent use.
type Fleet struct {
	nodes  []nodeState
	mix    score.Mix
	scores score.Scorer
}

// NewFleet returns a Fleet on these nodes. The caller may change a node later, and must call
// Refresh then.
func NewFleet(nodes []*NodeInfo) *Fleet {
	f := &Fleet{nodes: make([]nodeState, len(nodes))}
	f.scores.Mix = &f.mix
	for i, n := range nodes {
		f.nodes[i] = newNode(n)
	}
	sortNodes(f.nodes)
	return f
}

// Place returns the node that a request gets, and the indexes of its devices; nil: the request fits on no node. The
// caller must add the run to the node. Each request is added to f.mix, the statistics from which the scores of nodes
// predict later requests.
func (f *Fleet) Place(request *Request) (on *NodeInfo, devices []int) {
	f.mix.Add(request.Resources)
	d := newDemand(request)
	d.sizeFixed = true // in recorded requests, 0 cores means none
	n, chosen := findBest(f.nodes, &f.scores, d)
	if n == nil {
		return nil, nil
	}
	n.allocate(d, chosen)
	f.scores.MarkChanged(n.index)
	return n.info, chosen
}

// Refresh must be called after a change of a node, unless the change follows from Place.
func (f *Fleet) Refresh(node string) {
	if i, ok := findNode(f.nodes, node); ok {
		f.nodes[i].reset(f.nodes[i].info)
		f.scores.MarkChanged(i)
	}
}
