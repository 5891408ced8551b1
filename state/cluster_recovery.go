package state

import (
	"strings"

	"berth/internal/message"
	"berth/model"
)

// A recovery restores a snapshot on one node after all servers are lost (cluster/recovery). The other nodes get some time
// to connect, and then count as lost.

// BeginRecovery follows RestoreSnapshot, and makes a node the only server.
type BeginRecovery struct {
	Node     string         `cbor:"1,keyasint"`
	Recovery model.Recovery `cbor:"2,keyasint"`
	// Bucket has the address and the login with which the snapshot was read; nil: it was in a directory.
	Bucket *model.Bucket `cbor:"3,keyasint,omitempty"`
	// MovedStore is the Backup.Target whose directory is on this node now; nil: none.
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

	n := *t.cluster()
	n.Recovery.WaitSeconds = c.Recovery.WaitSeconds
	n.Recovery.TrustsBackups = c.Recovery.TrustsBackups
	n.IsKeySaved = true // the operator has just brought the key
	if c.Bucket != nil {
		n.Bucket, n.LastClaim = c.Bucket, c.Bucket.Claim.ID
	}

	clusters.Put(t, &n)
	return nil
}

// makeOnlyServer turns the other servers into workers: nobody dials them, and berthd rejoin brings one back with its volumes.
func (t nodeRules) makeOnlyServer(id string) {
	for old := range nodes.Scan(t, "id") {
		n := *old
		n.Reachable = n.ID == id
		n.NextRole = ""
		t.put(&n)
		if isServer(&n) && n.ID != id {
			t.demote(&n)
		}
	}

	switch self := nodes.Get(t, "id", id); {
	case self == nil: // its first report brings its name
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

func (t *entryTx) moveStore(from, to string) {
	for c := range backups.Scan(t, "id") {
		if n := *c; n.Target == from {
			n.Target = to
			backups.Put(t, &n)
		}
	}
}

// ReplaceNamesake follows BeginRecovery. It removes the old node with the name of the new server, which took its place.
type ReplaceNamesake struct {
	Node string `cbor:"1,keyasint"`
	Name string `cbor:"2,keyasint"`
}

func (c *ReplaceNamesake) apply(t *entryTx) error {
	for n := range nodes.Scan(t, "id") {
		if n.ID != c.Node && !n.Reachable && strings.EqualFold(n.Name, c.Name) {
			t.nodes.lose([]string{n.ID}, t.cluster().Recovery.TrustsBackups)
		}
	}
	t.nodes.removeReplaced(c.Node, c.Name)
	return nil
}

// EndRecovery declares the nodes lost that haven't connected since the recovery.
type EndRecovery struct{}

func (*EndRecovery) apply(t *entryTx) error {
	n := *t.cluster()
	if n.Recovery.WaitSeconds == 0 {
		return nil
	}
	t.nodes.lose(t.view().AwaitedNodes(), n.Recovery.TrustsBackups)
	n = *t.cluster()
	n.Recovery.WaitSeconds = 0
	n.Recovery.TrustsBackups = false
	clusters.Put(t, &n)
	return nil
}

// AwaitedNodes returns the ids of the nodes that EndRecovery would declare lost.
func (v View) AwaitedNodes() (ids []string) {
	for n := range v.Nodes() {
		if !n.Reachable && n.Reason == reasonRestored {
			ids = append(ids, n.ID)
		}
	}
	return ids
}
