package state

import (
	"errors"
	"time"

	"berth/internal/message"
	"berth/model"
)

// The incarnation of a cluster is a number that rises with each restore or recovery, so that nodes recognise older data.

// incarnationGap is how far the incarnation is raised when later incarnations may have existed
// that the state doesn't know. Nodes that have seen them refuse lower numbers.
const incarnationGap = 1000

// nextIncarnation returns the incarnation after a restore. If the snapshot is of another
// cluster, that cluster may have had later incarnations.
func nextIncarnation(current, saved *model.Cluster) uint64 {
	if current.ID != saved.ID {
		return max(current.Incarnation, saved.Incarnation) + incarnationGap
	}
	return max(current.Incarnation, saved.Incarnation) + 1
}

// beginIncarnation makes the state wait for new reports of all nodes, since entries that the nodes know may be missing
// here. Nothing is placed on a node before its report. All leases (the times until which runs may go on) are granted
// again, as after a reboot: a later entry, now lost, may have extended a lease, and the old end would stop the run too
// early. A lease counts as expired only after the node has confirmed the new end.
func (t restorer) beginIncarnation(number uint64) {
	c := *t.cluster()
	c.Incarnation = number
	c.IncarnationSince = t.at
	c.ModifyIndex = t.index
	clusters.Put(t, &c)
	for old := range nodes.Scan(t, "id") {
		n := *old
		t.markUnreported(&n)
		nodes.Put(t, &n)
	}

	t.books().ResetDeadlines()
	t.retention.repeatWarnings()
	t.forgetMoves()

	// Remove the deadline by which the members of a placed gang must be ready: the gang may have started in a lost
	// entry. If it hasn't, the next report sets a new deadline.
	for old := range runs.Scan(t, "connected") {
		n := *old
		n.GangDeadline = time.Time{}
		n.ModifyIndex = t.index
		runs.Put(t, &n)
	}
}

// reasonRestored is the reason of a node that hasn't reported in the present incarnation.
const reasonRestored = "restored"

// markUnreported keeps new runs off a node until its agent reports again. The caller writes the node.
func (t restorer) markUnreported(n *model.Node) {
	n.Ready = false
	n.Reason = reasonRestored
	n.Since = t.at
	n.ModifyIndex = t.index
	n.Text = message.New("no heartbeat since the cluster was restored")
}

// RaiseIncarnation is the first entry after a recovery from the data of one server
// (Store.Recover).
type RaiseIncarnation struct {
	RaftGroup model.RaftGroup `cbor:"1,keyasint,omitzero"` // which begins with the recovery
}

func (c *RaiseIncarnation) apply(t *entryTx) error {
	// Delete the uploaded snapshot parts of an unfinished restore.
	parts.DeleteAll(t, "id")
	t.restorer.beginIncarnation(t.cluster().Incarnation + incarnationGap)
	t.beginReadingStores()
	n := *t.cluster()
	n.RaftGroup = c.RaftGroup
	clusters.Put(t, &n)
	t.addEventOf("cluster.recovered", t.cluster(), "", "cluster recovered from a single server's data")
	return nil
}

// Recover applies an entry that isn't in a log. A new log begins with the resulting state.
func (s *Store) Recover(entry []byte) (Result, error) {
	p := meta.Get(s.db.Load().Read(), "id", metaKey)
	if p == nil {
		return Result{}, errors.New("cluster state is empty")
	}
	return s.applyOne(Entry{Index: p.logIndex(), Data: entry}, 1)
}
