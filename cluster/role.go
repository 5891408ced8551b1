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

// A cluster admin can promote a worker to a server, or demote a server to a worker. The role changes in the replicated
// state first. The node then gets the certificate and keys for its new role from a server, closes its Cluster or
// Worker, writes the files, and restarts. This file is the node's side, and role_server.go is the server's.

// ErrRestart is returned by Cluster.Run and Worker.Run when the node's role has changed. The caller must then open a
// new Cluster or Worker.
var ErrRestart = errors.New("berthd needs to restart")

// roleWatcher detects when the cluster has given this node a different role from the one that berthd is running as.
type roleWatcher struct {
	mesh      *mesh
	joinState *savedJoinState

	// isPromoted reports whether a server has told this worker to become a server.
	isPromoted func() bool

	// serverAddress returns the address that this node would have as a server, or an error if it can't be one.
	serverAddress func() (string, error)
}

const (
	// Role checks back off exponentially from minRolePause to maxRolePause.
	minRolePause = 200 * time.Millisecond
	maxRolePause = 10 * time.Second

	// roleTimeout limits one request to pathRole.
	roleTimeout = 15 * time.Second
)

// run watches this node's role until ctx is canceled. As soon as a server sends the files for a different role, it
// shuts the node down by setting fatal to a roleChange.
func (w *roleWatcher) run(ctx context.Context, fatal *fatalError) {
	loggedError := "" // keeps a repeated error from being logged again
	pause := minRolePause
	for retry.Sleep(ctx, pause, nil) {
		servers := w.serversToAsk()
		if len(servers) == 0 {
			pause = minRolePause
			loggedError = ""
			continue
		}
		pause = min(2*pause, maxRolePause)

		for _, address := range servers {
			files, err := w.fetchRole(ctx, address)
			if files != nil {
				fatal.Set(&roleChange{files})
				return
			}

			// A denial only means that the server has no new role for this node.
			unexpected := err != nil && model.CodeOf(err) != model.CodeDenied && ctx.Err() == nil
			if unexpected && err.Error() != loggedError {
				loggedError = err.Error()
				w.mesh.log.Warn("failed to check or change node role", "error", err)
			}
		}
	}
}

// serversToAsk returns the addresses of the servers that have rejected this node, possibly because of its role. For a
// promoted worker, it also includes the servers that it's connected to.
func (w *roleWatcher) serversToAsk() (addresses []string) {
	for node, address := range w.mesh.addresses.copyFound() {
		rejected := errors.Is(w.mesh.dialError(node), link.ErrRefused)
		if rejected || (w.isPromoted() && w.mesh.client(node) != nil) {
			addresses = append(addresses, address)
		}
	}
	return addresses
}

// fetchRole requests this node's role from a server. It returns the files for the new role, or nil if the role is
// unchanged.
func (w *roleWatcher) fetchRole(ctx context.Context, server string) (*nodeFiles, error) {
	own := w.mesh.link.Identity()
	current := w.joinState.get()

	// If this node can't be a server, still ask, and tell the server why it can't.
	address, addressErr := w.serverAddress()
	request := roleRequest{joinRequest: joinRequest{Address: address, Version: state.Version, Now: time.Now()}}
	if addressErr != nil {
		request.Problem = addressErr.Error()
	}

	ctx, cancel := context.WithTimeout(ctx, roleTimeout)
	defer cancel()

	var answer joinAnswer
	client := link.JoinClient(server, trust.AuthorityHash(own.Authority()), own)
	if err := link.Call(ctx, client, pathRole, request, &answer); err != nil {
		return nil, err
	}

	files, err := newNodeFiles(w.joinState.dir, own, &answer, true /* wasJoined */)
	if err != nil {
		return nil, err
	}
	// After an interrupted role change, the certificate and cluster.json may disagree, so check both.
	if files.joinState.Role == current.Role && own.Peer().Role == current.Role {
		return nil, nil //nolint:nilnil // the role is unchanged
	}

	// A server only accepts a demotion from its own Raft group. A cluster that was restored from an old snapshot, or
	// recovered from a lagging server, may have missed this node's promotion. Becoming a worker would then delete a
	// log that may be the only copy of the newer state.
	if current.Role == trust.Server {
		group, err := trust.RaftGroupOf(own.Certificate())
		if err != nil || group.ID != files.joinState.RaftGroup.ID {
			return nil, message.Errorf(
				"the server at %s was recovered or restored and now lists this node as a worker", server).
				Advise("To rejoin as a worker and delete this node's cluster state: `berthd rejoin %s`", server)
		}
	}

	if files.joinState.Role == trust.Server {
		// After an interrupted promotion, the cluster may list this node as a server even though it can't start as one.
		// Keep running as a worker in that case, because the node's containers need a running berthd.
		if request.Problem != "" {
			return nil, errors.New(request.Problem)
		}
		files.joinState.Address = request.Address
	}

	files.joinState.JoinAddress = current.JoinAddress
	return files, nil
}

// roleChange is the error that shuts a node down for a role change. It carries the files to write for the new role.
type roleChange struct{ files *nodeFiles }

func (r *roleChange) Error() string { return "changing node role to " + r.files.joinState.Role }

// finishRoleChange takes the error that a Cluster or Worker stopped with. If it's a roleChange, finishRoleChange writes
// the new role's files and returns ErrRestart. Any other error, or nil, is returned unchanged.
//
// The Cluster or Worker must already be closed. If berthd crashes before the last file is written, the node starts in
// its old role and fetches the files again.
func finishRoleChange(runErr error) error {
	change, ok := errors.AsType[*roleChange](runErr)
	if !ok {
		return runErr
	}
	if err := runSteps(change.files.writeSteps()); err != nil {
		return fmt.Errorf("%w: %w", change, err)
	}
	return fmt.Errorf("%w: %w", ErrRestart, change)
}
