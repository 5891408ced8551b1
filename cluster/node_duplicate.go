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

// A host that boots from a copy of another host's disk has the same node id and key. To detect such a duplicate, each
// berthd has a random process id (mesh.process), for which its peers ask at the beginning of a session. If two
// processes answer for one node, the process that has connected later must end.

// Paths of the requests that find two hosts with the same identity.
const (
	pathProcess   = "/peer/process"
	pathDuplicate = "/peer/duplicate"
)

// maxProcessID limits the size of mesh.process of a peer in bytes, because the text stays in memory until
// the session ends.
const maxProcessID = 64

var errDuplicate error = message.Errorf("another machine with the same node identity is already connected (cloned disk?)").
	Advise("If this machine is the clone, run `berthd clear --move-files`, start berthd, then run `berthd join`")

// withDuplicateCheck answers the requests of isDuplicate and refuseDuplicate. All other
// requests wait until checked is closed. Only a server may say that this host is a duplicate.
func (m *mesh) withDuplicateCheck(peer trust.Peer, checked <-chan struct{}, next http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle(pathProcess, http.MaxBytesHandler(link.Handle(func(context.Context, struct{}) (string, error) { return m.process, nil }), nodeapi.MaxQuestionBytes))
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

// isDuplicate reports whether another process with the identity of a session's peer still answers in an
// older session: then the peer runs on a copy of the other host's disk. After a reboot of a host, no process
// answers in the older session.
func (m *mesh) isDuplicate(ctx context.Context, s *link.Session, candidate *peerConn) bool {
	process, err := m.processOf(ctx, candidate)
	older := m.newest(s.Peer().Node)
	if err != nil || older == nil {
		return false
	}

	m.mu.Lock()
	same := older.process == process
	m.mu.Unlock()

	if same {
		return false
	}

	other, err := m.processOf(ctx, older)
	return err == nil && other != process
}

// isAnswering reports whether a process with the identity of a node answers in a session.
func (m *mesh) isAnswering(ctx context.Context, node string) bool {
	conn := m.newest(node)
	if conn == nil {
		return false
	}
	_, err := m.processOf(ctx, conn)
	return err == nil
}

// refuseDuplicate makes a peer end with errDuplicate, and closes the session.
func (m *mesh) refuseDuplicate(ctx context.Context, s *link.Session) {
	m.log.Error("rejected connection: another machine with the same node identity is connected (cloned disk?)",
		"peer", s.Peer(), "address", s.RemoteAddr())
	_ = link.Call(ctx, s.Client(), pathDuplicate, struct{}{}, nil) // the session ends in any case
	s.Close()                                                      //nolint:errcheck // as above
}

// processOf asks the peer of a session for its process id, and stores the id in conn.
func (m *mesh) processOf(ctx context.Context, conn *peerConn) (process string, err error) {
	if err := link.CallNode(ctx, conn.client, pathProcess, struct{}{}, &process); err != nil {
		return "", err
	}
	if len(process) > maxProcessID {
		return "", fmt.Errorf("peer process ID is too long (%d bytes)", len(process))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	conn.process = process
	return process, nil
}
