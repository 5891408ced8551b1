package cluster

import (
	"net/http"
	"time"

	"berth/cluster/link"
	"berth/cluster/trust"
	"berth/internal/bandwidth"
)

// peerTransfers are the bulk transfers with one process of a node. They outlive its sessions.
type peerTransfers struct {
	*link.Transfers
	peer    trust.Peer
	process string // see mesh.process
}

// transfersFor returns the transfers that a new session continues. Those of an earlier process or role fail right away.
func (m *mesh) transfersFor(peer trust.Peer, conn *peerConn, handler http.Handler) *link.Transfers {
	m.mu.Lock()
	defer m.mu.Unlock()

	if old := m.transfers[peer.Node]; old != nil {
		// The process is unknown if the session broke at its first request.
		if old.peer == peer && (old.process == conn.process || conn.process == "") {
			return old.Transfers
		}
		m.tasks.Go(old.Close)
	}

	t := link.NewTransfers(peer, bandwidth.Node, handler, m.canFailOver)
	if m.closed {
		t.Close()
	}
	if m.transfers == nil {
		m.transfers = map[string]*peerTransfers{}
	}

	m.transfers[peer.Node] = &peerTransfers{t, peer, conn.process}
	return t
}

// canFailOver reports whether this is a worker whose link works: any server can answer its requests.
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

// bulkClient returns the HTTP client for transfers with a node, even during an outage; nil: it has never been connected.
func (m *mesh) bulkClient(node string) *http.Client {
	m.mu.Lock()
	defer m.mu.Unlock()
	if t := m.transfers[node]; t != nil {
		return t.Client()
	}
	return nil
}

// abortTransfers needs mu.
func (m *mesh) abortTransfers() {
	for _, t := range m.transfers {
		m.tasks.Go(t.Close)
	}
	clear(m.transfers)
}

// close aborts all transfers, and waits for the mesh's tasks. Their contexts must have ended.
func (m *mesh) close() {
	m.mu.Lock()
	m.closed = true
	m.abortTransfers()
	m.mu.Unlock()
	m.tasks.Wait()
}
