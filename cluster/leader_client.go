package cluster

import (
	"context"
	"fmt"
	"net/http"

	"github.com/hashicorp/raft"

	"berth/cluster/link"
)

// leaderClient finds the leader, and sends requests to the leader if it is another server.
type leaderClient struct {
	nodeID string
	raft   *raft.Raft
	mesh   *mesh
}

// route is the way to the leader at one moment.
type route struct {
	leader  string          // node id; empty: no leader is known
	client  *http.Client    // of the leader; nil: this server leads, or has no session with a leader
	changed <-chan struct{} // closed when the route may have changed
}

func (l *leaderClient) route() route {
	r := route{changed: l.mesh.notifier.Changed()}
	_, id := l.raft.LeaderWithID()
	r.leader = NodeOf(id)
	if r.leader != "" && r.leader != l.nodeID {
		r.client = l.mesh.client(r.leader)
	}
	return r
}

func (l *leaderClient) isLeader(r *route) bool {
	return r.client == nil && l.raft.State() == raft.Leader
}

// call sends a request to the leader of a route. It returns link.ErrBroken as soon as another
// server leads: a connection to a stopped host fails only after seconds.
func (l *leaderClient) call(ctx context.Context, r route, path string, in, out any) error {
	calling, cancel := context.WithCancel(ctx)
	defer cancel()

	go func() {
		for now := l.route(); now.leader == "" || now.leader == r.leader; now = l.route() {
			if !waitFor(calling, now.changed, nil) {
				return
			}
		}
		cancel()
	}()

	err := link.Call(calling, r.client, path, in, out)
	if err != nil && calling.Err() != nil && ctx.Err() == nil {
		return fmt.Errorf("%w: leader changed", link.ErrBroken)
	}
	return err
}

// watchLeader closes route.changed of all routes when the leader changes.
func (c *Cluster) watchLeader() {
	changes := make(chan raft.Observation, 16)
	observer := raft.NewObserver(changes, false, func(o *raft.Observation) bool {
		_, ok := o.Data.(raft.LeaderObservation)
		return ok
	})

	c.raft.RegisterObserver(observer)
	defer c.raft.DeregisterObserver(observer)

	for {
		select {
		case <-changes:
			c.network.mesh.notifier.Notify()
		case <-c.ctx.Done():
			return
		}
	}
}

// Paths on which a server asks the leader. A server that doesn't lead says so and doesn't
// pass the request on.
const (
	pathPropose         = "/server/propose"
	pathIndex           = "/server/index"
	pathLeaderHeartbeat = "/server/beat"
)
