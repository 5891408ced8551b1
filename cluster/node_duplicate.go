package cluster

import (
	"context"
	"fmt"
	"net/http"

	"berth/cluster/link"
	"berth/cluster/nodeapi"
	"berth/cluster/trust"
	"berth/internal/message"
)

// A machine that boots from a clone of another's disk has the same node ID and key. To detect this, every berthd picks
// a random process ID (unrelated to its PID), which its peers ask for whenever a session (a connection between two
// nodes) starts. If two different processes answer for one node, the one that connected later has to exit.

// These paths are used to detect and stop a duplicate.
const (
	pathProcess   = "/peer/process"
	pathDuplicate = "/peer/duplicate"
)

// maxProcessID is the longest process ID that a peer may send, in bytes. It's limited because the ID stays in memory
// until the session ends.
const maxProcessID = 64

var errDuplicate error = message.Errorf(
	"another machine with the same node identity is already connected (cloned disk?)").
	Advise("If this machine is the clone, run `berthd clear --move-files`, start berthd, then run `berthd join`")

// withDuplicateCheck wraps the handler for a session's requests. The requests that the peer sends for its own duplicate
// check are answered right away. All others wait until checked is closed, meaning that the peer has passed this node's
// check.
func (m *mesh) withDuplicateCheck(peer trust.Peer, checked <-chan struct{}, next http.Handler) http.Handler {
	mux := http.NewServeMux()
	handleProcess := link.Handle(func(context.Context, struct{}) (string, error) {
		return m.processID, nil
	})
	mux.Handle(pathProcess, http.MaxBytesHandler(handleProcess, nodeapi.MaxQuestionBytes))

	// Only a server may tell this node that it's a duplicate.
	if peer.Role == trust.Server {
		mux.Handle(pathDuplicate, link.Handle(func(context.Context, struct{}) (struct{}, error) {
			m.onDuplicate(errDuplicate)
			return struct{}{}, nil
		}))
	}

	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		if !waitFor(r.Context(), checked, nil) {
			panic(http.ErrAbortHandler)
		}
		next.ServeHTTP(w, r)
	})
	return mux
}

// isDuplicate reports whether the peer on the new session s is a clone of a node that's already connected. That's the
// case if the node's older session still answers, with a different process ID. After an ordinary reboot, nothing
// answers on the older session. candidate is the peerConn for s.
//
// A peer that doesn't answer is never considered a duplicate.
func (m *mesh) isDuplicate(ctx context.Context, s *link.Session, candidate *peerConn) bool {
	newProcess, err := m.fetchProcessID(ctx, candidate)
	if err != nil {
		return false
	}
	older := m.newest(s.Peer().Node)
	if older == nil {
		return false
	}

	m.mu.Lock()
	sameProcess := older.processID == newProcess
	m.mu.Unlock()
	if sameProcess {
		return false
	}

	olderProcess, err := m.fetchProcessID(ctx, older)
	return err == nil && olderProcess != newProcess
}

// isAnswering reports whether node has a session on which it still answers.
func (m *mesh) isAnswering(ctx context.Context, node string) bool {
	conn := m.newest(node)
	if conn == nil {
		return false
	}
	_, err := m.fetchProcessID(ctx, conn)
	return err == nil
}

// refuseDuplicate tells the peer to exit with errDuplicate, and closes the session.
func (m *mesh) refuseDuplicate(ctx context.Context, s *link.Session) {
	m.log.Error("rejected connection: another machine with the same node identity is connected (cloned disk?)",
		"peer", s.Peer(), "address", s.RemoteAddr())
	_ = link.Call(ctx, s.Client(), pathDuplicate, struct{}{}, nil) // the session ends in any case
	s.Close()                                                      //nolint:errcheck // as above
}

// fetchProcessID asks a peer for its process ID, and stores it in conn.
func (m *mesh) fetchProcessID(ctx context.Context, conn *peerConn) (process string, err error) {
	if err := link.CallNode(ctx, conn.client, pathProcess, struct{}{}, &process); err != nil {
		return "", err
	}
	if len(process) > maxProcessID {
		return "", fmt.Errorf("peer process ID is too long (%d bytes)", len(process))
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	conn.processID = process
	return process, nil
}
