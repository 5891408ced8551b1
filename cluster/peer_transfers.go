package cluster

import (
	"net/http"
	"time"

	"berth/cluster/link"
	"berth/cluster/trust"
	"berth/internal/bandwidth"
)

// peerTransfers holds the bulk transfers (requests that move a lot of data) with one berthd process on another node.
// A transfer outlives the session, or connection, that it started on, and resumes on the next one.
type peerTransfers struct {
	*link.Transfers
	peer      trust.Peer
	processID string // the random ID of the peer's berthd process, which changes when it restarts
}

// transfersFor returns the transfers that a new session should resume. If the peer has restarted or changed its role,
// its old transfers are aborted, and it gets a new, empty set.
func (m *mesh) transfersFor(peer trust.Peer, conn *peerConn, handler http.Handler) *link.Transfers {
	m.mu.Lock()
	defer m.mu.Unlock()

	if existing := m.transfers[peer.Node]; existing != nil {
		// conn.processID is empty if the session broke before the peer sent its ID. Assume that it hasn't restarted.
		sameProcess := existing.processID == conn.processID || conn.processID == ""
		if existing.peer == peer && sameProcess {
			return existing.Transfers
		}
		m.tasks.Go(existing.Close)
	}

	t := link.NewTransfers(peer, bandwidth.Node, handler, m.canFailOver)
	if m.closed {
		t.Close()
	}

	if m.transfers == nil {
		m.transfers = map[string]*peerTransfers{}
	}
	m.transfers[peer.Node] = &peerTransfers{Transfers: t, peer: peer, processID: conn.processID}
	return t
}

// canFailOver reports whether a stalled transfer can be given up in favor of another server. That's true on a worker
// with at least one session that has been up for link.FailoverTime: the worker's own network is working, and any server
// can answer its requests.
func (m *mesh) canFailOver() bool {
	if m.link.Identity().Peer().Role != trust.Worker {
		return false
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	for _, conns := range m.conns {
		if time.Since(conns[0].since) >= link.FailoverTime {
			return true
		}
	}
	return false
}

// bulkClient returns the HTTP client for bulk transfers with a node, even while the node is disconnected. It returns
// nil if the node has never been connected.
func (m *mesh) bulkClient(node string) *http.Client {
	m.mu.Lock()
	defer m.mu.Unlock()
	if t := m.transfers[node]; t != nil {
		return t.Client()
	}
	return nil
}

// abortTransfers aborts all transfers in the background. The caller must hold m.mu.
func (m *mesh) abortTransfers() {
	for _, t := range m.transfers {
		m.tasks.Go(t.Close)
	}
	clear(m.transfers)
}

// close aborts all transfers and waits for the mesh's tasks. The caller must already have canceled the tasks' contexts.
func (m *mesh) close() {
	m.mu.Lock()
	m.closed = true
	m.abortTransfers()
	m.mu.Unlock()
	m.tasks.Wait()
}
