package scheduler

import "berth/scheduler/score"

// Fleet places requests one after another on a set of nodes, for simulations: it knows no queue. It
// reads only changed nodes again. It isn't safe for concurrent use.
type Fleet struct {
	hosts  []host
	mix    score.Mix
	scores score.Scorer
}

// NewFleet returns a Fleet on these nodes. The caller may change a node later, and must call
// Refresh then.
func NewFleet(nodes []*NodeInfo) *Fleet {
	f := &Fleet{hosts: make([]host, len(nodes))}
	f.scores.Mix = &f.mix
	for i, n := range nodes {
		f.hosts[i] = newHost(n)
	}
	sortHosts(f.hosts)
	return f
}

// Place returns the node that a request gets, and the indexes of its devices; nil: the request fits on no node. The
// caller must add the run to the node. Each request is added to f.mix, the statistics from which the scores of hosts
// predict later requests.
func (f *Fleet) Place(request *Request) (on *NodeInfo, devices []int) {
	f.mix.Add(request.Resources)
	d := newDemand(request)
	d.sizeFixed = true // in recorded requests, 0 cores means none
	h, chosen := findBest(f.hosts, &f.scores, d)
	if h == nil {
		return nil, nil
	}
	h.allocate(d, chosen)
	f.scores.MarkChanged(h.index)
	return h.node, chosen
}

// Refresh must be called after a change of a node, unless the change follows from Place.
func (f *Fleet) Refresh(node string) {
	if i, ok := findHost(f.hosts, node); ok {
		f.hosts[i].reset(f.hosts[i].node)
		f.scores.MarkChanged(i)
	}
}
