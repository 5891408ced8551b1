package cluster

import (
	"context"
	"fmt"
	"net/http"

	"github.com/hashicorp/raft"

	"berth/cluster/link"
)

// leaderClient finds the Raft leader, and lets a follower send requests to it.
type leaderClient struct {
	nodeID string
	raft   *raft.Raft
	mesh   *mesh // the connections to other nodes
}

// route describes how to reach the leader at one point in time.
type route struct {
	// leader is the leader's node ID, or empty if no leader is known.
	leader string

	// client sends requests to the leader. It's nil if this server is the leader or isn't connected to the leader.
	client *http.Client

	// changed is closed when the route may be out of date.
	changed <-chan struct{}
}

// route returns the current route to the leader.
func (l *leaderClient) route() route {
	r := route{changed: l.mesh.notifier.Changed()}
	_, id := l.raft.LeaderWithID()
	r.leader = NodeOf(id)
	if r.leader != "" && r.leader != l.nodeID {
		r.client = l.mesh.client(r.leader)
	}
	return r
}

// isLeader reports whether this server should act as the leader: r has no other server to forward to, and Raft is in
// the leader state.
func (l *leaderClient) isLeader(r *route) bool {
	return r.client == nil && l.raft.State() == raft.Leader
}

// call sends a request to the leader on r. It returns link.ErrBroken as soon as another server becomes the leader,
// because a connection to a machine that's down takes seconds to fail.
func (l *leaderClient) call(ctx context.Context, r route, path string, in, out any) error {
	callCtx, cancel := context.WithCancel(ctx)
	defer cancel()

	// Cancel the call if another server becomes the leader.
	go func() {
		for {
			current := l.route()
			if current.leader != "" && current.leader != r.leader {
				cancel()
				return
			}
			if !waitFor(callCtx, current.changed, nil) {
				return
			}
		}
	}()

	err := link.Call(callCtx, r.client, path, in, out)
	leaderChanged := callCtx.Err() != nil && ctx.Err() == nil
	if err != nil && leaderChanged {
		return fmt.Errorf("%w: leader changed", link.ErrBroken)
	}
	return err
}

// watchLeader closes every route's changed channel whenever the leader changes, until the server shuts down.
func (c *Cluster) watchLeader() {
	changes := make(chan raft.Observation, 16)
	observer := raft.NewObserver(changes, false /* blocking */, func(o *raft.Observation) bool {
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

// Followers use these paths to call the leader. A server that's no longer the leader rejects such a request instead of
// forwarding it.
const (
	pathPropose         = "/server/propose"
	pathIndex           = "/server/index"
	pathLeaderHeartbeat = "/server/beat"
)
