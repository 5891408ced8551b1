package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"berth/cluster/link"
	"berth/cluster/trust"
	"berth/internal/message"
	"berth/internal/retry"
	"berth/model"
	"berth/state"
)

// A cluster admin can make a worker a server, or a server a worker. The role changes in the replicated state first. The
// host then gets the certificate and the keys for its new role from a server (role_server.go), closes its Cluster or
// Worker, writes the files, and starts again.

// ErrRestart ends Cluster.Run or Worker.Run if the caller must open a new Cluster or Worker, because the host has another
// role.
var ErrRestart = errors.New("berthd needs to restart")

// roleWatcher finds out whether the state has another role for this host than the running berthd has.
type roleWatcher struct {
	mesh      *mesh
	joinState *savedJoinState
	// isPromoted reports whether a server has said that this worker is to be a server.
	isPromoted func() bool
	// serverAddress returns the address of this host as a server, or why this host can't be a server.
	serverAddress func() (string, error)
}

const (
	minRolePause = 200 * time.Millisecond // between two checks of the role
	maxRolePause = 10 * time.Second
	roleTimeout  = 15 * time.Second // of a request to pathRole
)

// run ends the node with a roleChange as soon as a server has sent the files for another role. run returns when ctx ends.
func (w *roleWatcher) run(ctx context.Context, end *fatalError) {
	logged := ""
	for pause := minRolePause; retry.Sleep(ctx, pause, nil); {
		servers := w.serversToAsk()
		pause = min(2*pause, maxRolePause)
		if len(servers) == 0 {
			pause = minRolePause
			logged = ""
		}

		for _, address := range servers {
			files, err := w.ask(ctx, address)
			if files != nil {
				end.Set(&roleChange{files})
				return
			}
			if err != nil && model.CodeOf(err) != model.CodeDenied && err.Error() != logged && ctx.Err() == nil {
				logged = err.Error()
				w.mesh.log.Warn("failed to check or change node role", "error", err)
			}
		}
	}
}

// serversToAsk returns the addresses of the servers that have refused this host, perhaps because of its role. A promoted
// worker asks all servers that accept it, too.
func (w *roleWatcher) serversToAsk() (addresses []string) {
	for node, address := range w.mesh.addresses.copyFound() {
		if errors.Is(w.mesh.dialError(node), link.ErrRefused) || w.isPromoted() && w.mesh.client(node) != nil {
			addresses = append(addresses, address)
		}
	}
	return addresses
}

// ask asks a server for the role of this host, and returns the files for that role; nil: the role is unchanged.
func (w *roleWatcher) ask(ctx context.Context, server string) (*nodeFiles, error) {
	own := w.mesh.link.Identity()
	old := w.joinState.get()
	request := roleRequest{joinRequest: joinRequest{Version: state.Version, Now: time.Now()}}
	var err error
	if request.Address, err = w.serverAddress(); err != nil {
		request.Problem = err.Error()
	}

	ctx, cancel := context.WithTimeout(ctx, roleTimeout)
	defer cancel()

	var answer joinAnswer
	if err := link.Call(ctx, link.JoinClient(server, trust.AuthorityHash(own.Authority()), own), pathRole, request, &answer); err != nil {
		return nil, err
	}

	files, err := newNodeFiles(w.joinState.dir, own, &answer, true /* wasJoined */)
	if err != nil || files.joinState.Role == old.Role && own.Peer().Role == old.Role {
		return nil, err
	}

	if old.Role == trust.Server {
		// A cluster from an old snapshot, or from a server that was behind, may have missed the promotion of this host.
		// A worker deletes its log, which may be the only copy of the newer state.
		if group, err := trust.RaftGroupOf(own.Certificate()); err != nil || group.ID != files.joinState.RaftGroup.ID {
			return nil, message.Errorf("the server at %s was recovered or restored and now lists this node as a worker", server).
				Advise("To rejoin as a worker and delete this node's cluster state: `berthd rejoin %s`", server)
		}
	}

	if files.joinState.Role == trust.Server {
		// The state says "server", but this host can't be one. berthd goes on as a worker, because the containers need
		// it.
		if request.Problem != "" { // possible after an interrupted promotion
			return nil, errors.New(request.Problem)
		}
		files.joinState.Address = request.Address
	}

	files.joinState.JoinedAt = old.JoinedAt
	return files, nil
}

// roleChange is the reason for the end of a node that has the files for another role in memory.
type roleChange struct{ files *nodeFiles }

func (r *roleChange) Error() string { return "changing node role to " + r.files.joinState.Role }

// finishRoleChange writes the files of the next role if ended is a roleChange, and returns ErrRestart. The node must be
// closed. After a crash before the last file, the host starts with its old role, and gets the files again.
func finishRoleChange(ended error) error {
	change, ok := errors.AsType[*roleChange](ended)
	if !ok {
		return ended
	}
	if err := runSteps(change.files.writeSteps()); err != nil {
		return fmt.Errorf("%w: %w", change, err)
	}
	return fmt.Errorf("%w: %w", ErrRestart, change)
}
