package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"berth/cluster/link"
	"berth/cluster/trust"
	"berth/internal/retry"
	"berth/model"
	"berth/state"
)

// ErrRestart ends Cluster.Run or Worker.Run if the host must be opened again, because the host has another role.
var ErrRestart = errors.New("berthd must start again")

// pathRole is the request of a host for the files of its role. Like a rejoin, the request needs no session, because
// servers refuse sessions with a certificate for another role.
const pathRole = "/role"

// roleRequest is the body of pathRole. The certificate of the connection says which node asks.
type roleRequest struct {
	joinRequest        // only Address, Version and Now
	Problem     string `json:"problem,omitempty"` // why the host can't be a server
}

// handleRole completes the promotion of a worker if a cluster admin has ordered the promotion. The answer has the
// certificate for the role that the node has in the state, and for a server also the keys.
func (c *Cluster) handleRole(ctx context.Context, in roleRequest) (joinAnswer, error) {
	certificate, _ := link.JoiningHost(ctx)
	peer, err := trust.VerifyCertificate(certificate, c.network.authority.Certificate(), c.cfg.Now())
	if err != nil && !errors.Is(err, trust.ErrExpired) {
		return joinAnswer{}, model.Errorf(model.CodeDenied, "%v", err)
	}
	key := trust.KeyHash(certificate.PublicKey)
	if err := checkRoleRequest(c.View(), peer, key); err != nil { // first without the leader, so that a worker can't fill the log
		return joinAnswer{}, err
	}
	view, err := c.Consistent(ctx)
	if err != nil {
		return joinAnswer{}, err
	}
	if err := checkRoleRequest(view, peer, key); err != nil {
		return joinAnswer{}, err
	}
	if view.Node(peer.Node).NextRole == trust.Server {
		if view, err = c.promoteWorker(ctx, peer.Node, key, &in); err != nil {
			return joinAnswer{}, err
		}
	}
	peer.Role = view.Node(peer.Node).Role
	chain, err := c.network.authority.Issue(certificate.PublicKey, peer, c.cfg.Now())
	if err != nil {
		return joinAnswer{}, err
	}
	return c.newJoinAnswer(view, peer.Role, chain), nil
}

// promoteWorker proposes the promotion of a worker, and returns a view in which the node is a server. The command also
// succeeds if it ends the order because of a problem, so only the state afterwards says whether the host may get the keys.
func (c *Cluster) promoteWorker(ctx context.Context, node, key string, in *roleRequest) (view state.View, err error) {
	promote := &state.PromoteNode{Node: node, Key: key, Address: in.Address, Problem: in.Problem}
	if err := in.check(c.View().Cluster().Version, c.cfg.Now()); err != nil {
		promote.Problem = model.ErrorOf(err).Message
	}
	if _, err := c.Propose(ctx, promote, state.Caller{Role: model.RoleSystem}); err != nil {
		return view, err
	}
	if view, err = c.Consistent(ctx); err != nil {
		return view, err
	}
	switch n := view.Node(node); {
	case n == nil:
		return view, errNoMember(trust.Peer{Node: node, Role: trust.Worker})
	case n.Role != trust.Server:
		return view, model.Errorf(model.CodeConflict, "this host stays a worker: %s", n.RoleProblem)
	default:
		c.log.Warn("a worker has become a server, and gets the keys for all secrets", "name", n.Name, "address", n.Address)
		return view, nil
	}
}

// checkRoleRequest refuses hosts that aren't members, and workers that stay workers.
func checkRoleRequest(view state.View, peer trust.Peer, key string) error {
	switch node := view.Node(peer.Node); {
	case node == nil:
		return errNoMember(peer)
	case node.Key != key:
		return errOtherKey(peer, node)
	case peer.Role == trust.Worker && node.Role == trust.Worker && node.NextRole == "":
		return model.Errorf(model.CodeDenied, "no cluster admin has ordered that %s becomes a server", node.Name)
	}
	return nil
}

// finishDemotions proposes DemoteNode for each server that is to become a worker and has left Raft's configuration. The
// command follows the change of the configuration in the log, so the command is never committed before the change.
func (a *autopilotLoop) finishDemotions(ctx context.Context) error {
	configured := latestServers(configurationOf(a.c.raft))
	for n := range a.c.View().Nodes() {
		if _, isConfigured := configured[n.ID]; n.NextRole != trust.Worker || isConfigured {
			continue
		}
		if _, err := a.c.Propose(ctx, &state.DemoteNode{Node: n.ID}, state.Caller{Role: model.RoleSystem}); err != nil {
			return err
		}
		a.mu.Lock()
		delete(a.health, n.ID)
		delete(a.knownSince, n.ID)
		a.mu.Unlock()
	}
	return nil
}

// roleWatcher finds out whether the state has another role for this host than the running berthd has.
type roleWatcher struct {
	mesh       *mesh
	membership *savedMembership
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
		if pause = min(2*pause, maxRolePause); len(servers) == 0 {
			pause, logged = minRolePause, ""
		}
		for _, address := range servers {
			files, err := w.ask(ctx, address)
			if files != nil {
				end.Set(&roleChange{files})
				return
			}
			if err != nil && model.CodeOf(err) != model.CodeDenied && err.Error() != logged && ctx.Err() == nil {
				logged = err.Error()
				w.mesh.log.Warn("can't change or check the role of this host", "error", err)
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
func (w *roleWatcher) ask(ctx context.Context, server string) (*memberFiles, error) {
	own, old := w.mesh.link.Identity(), w.membership.get()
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
	files, err := newMemberFiles(w.membership.dir, own, &answer, true /* wasMember */)
	if err != nil || files.membership.Role == old.Role && own.Peer().Role == old.Role {
		return nil, err
	}
	if old.Role == trust.Server {
		// A cluster from an old snapshot, or from a server that was behind, may have missed the promotion of this host.
		// A worker deletes its log, which may be the only copy of the newer state.
		if group, err := trust.RaftGroupOf(own.Certificate()); err != nil || group.ID != files.membership.RaftGroup.ID {
			return nil, fmt.Errorf("the server at %s has other data, from a recovery or a restore, in which this host is a worker. "+
				"If the data there is the right one, run berthd rejoin %s on this host, which then deletes its own", server, server)
		}
	}
	if files.membership.Role == trust.Server {
		if request.Problem != "" { // after an interrupted promotion: the host's containers need berthd, as a worker if need be
			return nil, errors.New(request.Problem)
		}
		files.membership.Address = request.Address
	}
	files.membership.JoinedAt = old.JoinedAt
	return files, nil
}

// roleChange is the reason for the end of a node that has the files for another role in memory.
type roleChange struct{ files *memberFiles }

func (r *roleChange) Error() string { return "this host becomes a " + r.files.membership.Role }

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

// deleteServerFiles deletes the Raft log and the keys in the data directory of a worker, and the copies that berthd
// rejoin has kept. The files are left from a time as a server.
func deleteServerFiles(dir string, log *slog.Logger) error {
	folders, _ := fs.Glob(os.DirFS(dir), OldFilesPrefix+"rejoin-*") // the pattern is valid
	var errs []error
	for _, folder := range append(folders, ".") {
		for _, name := range []string{keysFile, raftFolder} {
			path := filepath.Join(dir, folder, name)
			if _, err := os.Lstat(path); err != nil {
				continue
			}
			log.Info("deleting a file of a server, because this host is a worker", "path", path)
			errs = append(errs, removeContents(path))
			if info, err := os.Lstat(path); err == nil && info.Mode().IsRegular() {
				errs = append(errs, os.Remove(path))
			} else {
				_ = os.Remove(path) // fails for a mount point, which is empty now
			}
		}
	}
	return errors.Join(errs...)
}

// removeContents deletes everything in a folder, which may be a mount point or a symbolic link to another disk.
func removeContents(path string) error {
	files, _ := os.ReadDir(path) // a regular file has no contents
	var errs []error
	for _, f := range files {
		errs = append(errs, os.RemoveAll(filepath.Join(path, f.Name())))
	}
	return errors.Join(errs...)
}
