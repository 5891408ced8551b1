package state

import (
	"strings"

	"berth/internal/message"
	"berth/model"
)

// The commands in this file rebuild a cluster after all of its servers have been lost (see cluster/recovery). One node
// restores a snapshot and becomes the only server (BeginRecovery). The cluster then waits a while for the other nodes
// to connect, and declares those that don't lost (EndRecovery).

// BeginRecovery is applied after RestoreSnapshot, and makes Node the only server.
type BeginRecovery struct {
	Node     string         `cbor:"1,keyasint"`
	Recovery model.Recovery `cbor:"2,keyasint"`
	// Bucket holds the address and credentials that were used to read the snapshot. It's nil if the snapshot was read
	// from a directory.
	Bucket *model.Bucket `cbor:"3,keyasint,omitempty"`
	// MovedStore names a backup store (by its Backup.Target) whose directory has been moved to Node. It's nil if no
	// store was moved.
	MovedStore *string `cbor:"4,keyasint,omitempty"`
}

func (c *BeginRecovery) apply(t *entryTx) error {
	if err := checkNotRemoved(t, c.Node); err != nil {
		return err
	}

	t.nodes.makeOnlyServer(c.Node)
	if c.MovedStore != nil {
		t.moveStore(*c.MovedStore, c.Node)
	}

	cluster := *t.cluster()
	cluster.Recovery.WaitSeconds = c.Recovery.WaitSeconds
	cluster.Recovery.TrustsBackups = c.Recovery.TrustsBackups
	cluster.IsKeySaved = true // the operator has just supplied the key
	if c.Bucket != nil {
		cluster.Bucket = c.Bucket
		cluster.LastClaim = c.Bucket.Claim.ID // a claim marks which copy of the cluster owns the bucket
	}

	clusters.Put(t, &cluster)
	return nil
}

// makeOnlyServer makes a node the only server, and turns the other servers into workers. As workers, the lost servers
// are no longer dialed, but "berthd rejoin" can still bring one back with its volumes.
func (t nodeRules) makeOnlyServer(id string) {
	for old := range nodes.Scan(t, "id") {
		node := *old
		node.Reachable = node.ID == id
		node.NextRole = ""
		t.put(&node)
		if isServer(&node) && node.ID != id {
			t.demote(&node)
		}
	}

	self := nodes.Get(t, "id", id)
	switch {
	case self == nil:
		// The node is new. Its ID stands in for its name until its first report.
		t.put(&model.Node{
			ID:        id,
			Name:      id,
			Role:      model.NodeServer,
			Reachable: true,
			Reason:    "starting",
			CreatedAt: t.at,
			Since:     t.at,
			Text:      message.New(agentStarting),
		})
	case !isServer(self):
		t.promote(self, "")
	}
}

// moveStore records that all backups in one store are now in another. from and to are values of Backup.Target.
func (t *entryTx) moveStore(from, to string) {
	for b := range backups.Scan(t, "id") {
		if b.Target == from {
			moved := *b
			moved.Target = to
			backups.Put(t, &moved)
		}
	}
}

// ReplaceNamesake is applied after BeginRecovery. It removes an old node that has the same name as the new server,
// since the server has taken that node's place.
type ReplaceNamesake struct {
	Node string `cbor:"1,keyasint"` // the new server's ID
	Name string `cbor:"2,keyasint"` // the new server's name
}

func (c *ReplaceNamesake) apply(t *entryTx) error {
	for n := range nodes.Scan(t, "id") {
		isNamesake := n.ID != c.Node && strings.EqualFold(n.Name, c.Name)
		if isNamesake && !n.Reachable {
			t.nodes.markLost([]string{n.ID}, t.cluster().Recovery.TrustsBackups)
		}
	}
	t.nodes.removeReplaced(c.Node, c.Name)
	return nil
}

// EndRecovery marks the nodes that haven't connected since the recovery as lost.
type EndRecovery struct{}

func (*EndRecovery) apply(t *entryTx) error {
	recovery := t.cluster().Recovery
	if recovery.WaitSeconds == 0 {
		return nil // the wait has already ended, or has no time limit
	}

	t.nodes.markLost(t.view().AwaitedNodes(), recovery.TrustsBackups)

	cluster := *t.cluster()
	cluster.Recovery.WaitSeconds = 0
	cluster.Recovery.TrustsBackups = false
	clusters.Put(t, &cluster)
	return nil
}

// AwaitedNodes returns the IDs of the nodes that haven't connected since the recovery. EndRecovery marks them as lost.
func (v View) AwaitedNodes() (ids []string) {
	for n := range v.Nodes() {
		if !n.Reachable && n.Reason == reasonRestored {
			ids = append(ids, n.ID)
		}
	}
	return ids
}
