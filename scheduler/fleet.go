package scheduler

import "berth/scheduler/score"

// Fleet places requests one at a time on a set of nodes, without a queue. It's meant for simulations, and only rereads
// nodes that have changed. It isn't safe for concurrent use.
type Fleet struct {
	nodes  []nodeState
	mix    score.Mix
	scores score.Scorer
}

// NewFleet returns a Fleet for the given nodes. A caller that changes a node later must call Refresh.
func NewFleet(nodes []*NodeInfo) *Fleet {
	f := &Fleet{nodes: make([]nodeState, len(nodes))}
	f.scores.Mix = &f.mix
	for i, n := range nodes {
		f.nodes[i] = newNode(n)
	}
	sortNodes(f.nodes)
	return f
}

// Place returns the node and the device indexes for a request, or a nil node if the request fits nowhere. The caller
// must add the run to the node's NodeInfo. Place also counts every request in the statistics that it uses to predict
// later requests.
func (f *Fleet) Place(request *Request) (on *NodeInfo, devices []int) {
	f.mix.Add(request.Resources)

	d := newDemand(request)
	d.sizeFixed = true // simulations replay recorded requests, in which 0 CPUs means none, not the default
	n, chosen := findBest(f.nodes, &f.scores, d)
	if n == nil {
		return nil, nil
	}

	n.allocate(d, chosen)
	f.scores.MarkChanged(n.index)
	return n.info, chosen
}

// Refresh rereads a node. Call it after any change to the node that didn't result from Place.
func (f *Fleet) Refresh(node string) {
	if i, ok := findNode(f.nodes, node); ok {
		f.nodes[i].reset(f.nodes[i].info)
		f.scores.MarkChanged(i)
	}
}
