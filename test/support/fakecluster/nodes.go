package fakecluster

import (
	"errors"

	"berth/model"
	"berth/state"
)

// byLeader is the caller for state changes that a real cluster's leader would make on its own.
var byLeader = state.Caller{Principal: "leader", Role: model.RoleSystem}

// SetReachable sets whether the leader is in contact with the node.
func (c *cluster) SetReachable(reachable bool) error {
	return c.propose(byLeader, &state.SetReachable{Node: NodeID, Reachable: reachable})
}

// ReportOrphans reports that the node has found containers from another cluster, and has quarantined them.
func (c *cluster) ReportOrphans(containers ...string) error {
	orphans := []model.Orphan{}
	for _, id := range containers {
		orphans = append(orphans, model.Orphan{Container: id, Cluster: "another", Reason: "other_cluster"})
	}
	return c.report(model.Report{Orphans: &orphans})
}

// AddNode admits a new server node with a made-up join token. The node sends no report until BootNode is called.
func (c *cluster) AddNode(name string) error {
	// The arguments are arbitrary hex digits that keep the two IDs apart.
	token := c.store.NewID('e')
	node := c.store.NewID('a')
	return errors.Join(
		c.propose(byLeader, &state.CreateToken{ID: token, Role: model.NodeServer, Hash: "hash"}),
		c.propose(byLeader, &state.AdmitNode{
			Token:   token,
			Secret:  "hash",
			Node:    node,
			Name:    name,
			Role:    model.NodeServer,
			Address: name + ":7181",
			Key:     "key",
			From:    "10.0.0.2",
		}),
	)
}

// BootNode sends a report for a node that AddNode created. The node looks like the first one, but has no GPUs.
func (c *cluster) BootNode(name string) (err error) {
	template := *c.View().Node(NodeID)
	template.Facts.Name = name

	for n := range c.View().Nodes() {
		if n.Name == name {
			err = c.report(model.Report{
				Node:   n.ID,
				Facts:  &template.Facts,
				Images: &template.Images,
				Ready:  &model.Readiness{Ready: true},
			})
		}
	}
	return err
}
