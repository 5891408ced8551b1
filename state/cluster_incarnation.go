package state

import (
	"errors"
	"time"

	"berth/internal/message"
	"berth/model"
)

// Restoring a snapshot, or recovering from a single server's data, can lose log entries that the nodes have already
// acted on. So each restore or recovery increases a counter, the cluster's incarnation, which lets nodes recognize
// outdated data.

// incarnationGap is how much the incarnation is raised if the lost entries may have raised it too. Nodes reject an
// incarnation that's lower than one they've seen, so the new one has to be safely above any that was lost.
const incarnationGap = 1000

// nextIncarnation returns the incarnation to use after the saved cluster, from a snapshot, replaces the current one. If
// they are different clusters, the saved one may have reached higher incarnations after the snapshot, so it adds a gap.
func nextIncarnation(current, saved *model.Cluster) uint64 {
	if current.ID != saved.ID {
		return max(current.Incarnation, saved.Incarnation) + incarnationGap
	}
	return max(current.Incarnation, saved.Incarnation) + 1
}

// startIncarnation starts a new incarnation. The nodes may have seen entries that are missing from this state, so
// nothing is placed on a node until it reports again.
//
// Every run's lease (the prepaid time that it may continue) is issued again, as after a node reboot. A lost entry may
// have extended a lease, so the deadline in this state could stop the run too early. A reissued lease can't expire
// until the node has confirmed the new deadline.
func (t restorer) startIncarnation(number uint64) {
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

	t.books().ResetDeadlines()   // reissues the leases
	t.volumes.forgetAllEmpty()   // a job may have run again, and made files, in a lost entry
	t.retention.repeatWarnings() // a user may have answered a deletion warning in a lost entry
	t.forgetMoves()              // a volume move may have finished in a lost entry

	// A gang is a job that spans several runs, which must all become ready by a deadline. Clear the deadline, because
	// the gang may have started in a lost entry. If it hasn't, the next node report sets a new one. The "connected"
	// index holds the runs of the gangs that have been placed on nodes.
	for old := range runs.Scan(t, "connected") {
		n := *old
		n.GangDeadline = time.Time{}
		n.ModifyIndex = t.index
		runs.Put(t, &n)
	}
}

// reasonRestored is the Node.Reason of a node that hasn't reported in the current incarnation.
const reasonRestored = "restored"

// markUnreported keeps new runs off a node until its agent reports again. The caller must store the node.
func (t restorer) markUnreported(n *model.Node) {
	n.Ready = false
	n.Reason = reasonRestored
	n.Since = t.at
	n.ModifyIndex = t.index
	n.Text = message.New("no heartbeat since the cluster was restored")
}

// RaiseIncarnation is the first command applied after a recovery from a single server's data (see Store.Recover).
type RaiseIncarnation struct {
	RaftGroup model.RaftGroup `cbor:"1,keyasint,omitzero"` // the new group that the recovery starts
}

func (c *RaiseIncarnation) apply(t *entryTx) error {
	// Delete the uploaded snapshot parts of an unfinished restore.
	parts.DeleteAll(t, "id")

	t.restorer.startIncarnation(t.cluster().Incarnation + incarnationGap)
	t.startReadingStores() // the backup stores may hold backups that only the lost entries knew about

	cluster := *t.cluster()
	cluster.RaftGroup = c.RaftGroup
	clusters.Put(t, &cluster)
	t.addEventOf("cluster.recovered", t.cluster(), "", "cluster recovered from a single server's data")
	return nil
}

// Recover applies an entry directly, without going through Raft. The resulting state is the starting point for a new
// Raft log.
func (s *Store) Recover(entry []byte) (Result, error) {
	last := meta.Get(s.db.Load().Read(), "id", metaKey) // the position of the last applied entry
	if last == nil {
		return Result{}, errors.New("cluster state is empty")
	}

	// An offset of 1 places the entry right after the last one in the log.
	return s.applyOne(Entry{Index: last.logIndex(), Data: entry}, 1)
}
