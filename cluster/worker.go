package cluster

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"net/http"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"berth/cluster/link"
	"berth/cluster/nodeapi"
	"berth/cluster/trust"
	"berth/model"
)

// Worker connects a host without a copy of the log to all servers of the cluster. Any server
// serves the host's agent, and every server can call the agent. Its methods may be called by
// any goroutine.
type Worker struct {
	*nodeapi.Client // for the host's agent

	dir        string
	log        *slog.Logger
	identity   atomic.Pointer[trust.Identity]
	mesh       *mesh
	agent      http.Handler
	membership *savedMembership
	fatal      *fatalError
	nextServer atomic.Value // node id of the server that the next request tries first
}

// OpenWorker prepares a host with the role worker. The host must have joined the cluster.
func OpenWorker(dir string, log *slog.Logger) (*Worker, error) {
	w := &Worker{dir: dir, log: log, fatal: newFatalError()}
	w.Client = nodeapi.NewClient(w.callServer, w.updateServers)
	var err error
	if w.membership, err = openMembership(dir); err != nil {
		return nil, err
	}
	identity, err := trust.LoadIdentity(filepath.Join(dir, identityFile))
	if err != nil {
		return nil, fmt.Errorf("this host is a worker without a certificate: %w", err)
	}
	w.identity.Store(identity)
	w.mesh = &mesh{log: log, notifier: &notifier{}, process: rand.Text(), onDuplicate: w.fatal.Set, handlerFor: func(*link.Session) http.Handler { return w.agent },
		link: link.Config{Identity: w.identity.Load, Admit: admitServers, CheckRaftGroup: w.checkRaftGroup, Log: log}}
	return w, nil
}

// admitServers accepts every server of the authority: a worker doesn't have the list of
// members.
func admitServers(p trust.Peer, _ string) error {
	if p.Role != trust.Server {
		return fmt.Errorf("%s isn't a server", p)
	}
	return nil
}

// checkRaftGroup refuses servers with data from before a recovery. berthd recover begins a new Raft group, which the
// certificate of the recovered server names. When the worker first sees the new group, the worker saves the group and
// closes all its sessions.
func (w *Worker) checkRaftGroup(server trust.Peer, group model.RaftGroup) error {
	switch known := w.membership.get().RaftGroup; {
	case known.HasReplaced(group):
		return model.Errorf(model.CodeDenied, "%s has data from before the latest berthd recover", server)
	case group.HasReplaced(known):
		w.log.Warn("the cluster was recovered: this host leaves the servers with the old data", "recovered", server)
		if err := w.membership.update(func(m *Membership) { m.RaftGroup = group }); err != nil {
			w.log.Error("can't save which servers have the present data", "error", err)
		}
		w.mesh.disconnect()
	}
	return nil
}

// SetAgent sets the agent of this host for requests from servers. It must be called before Run.
func (w *Worker) SetAgent(agent model.NodeService) { w.agent = link.ServeAgent(agent) }

// Run keeps the sessions to all servers until ctx ends. Run returns an error if another host has the
// identity of this host.
func (w *Worker) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(w.fatal, cancel)()
	w.mesh.tasks.Go(func() { w.mesh.renewIdentity(ctx, &w.identity, time.Now, w.renewIdentity) })
	w.mesh.maintain(ctx, w.serverAddresses)
	w.mesh.tasks.Wait()
	return w.fatal.Get()
}

func (w *Worker) serverAddresses() map[string]string {
	addresses := map[string]string{}
	for _, s := range w.membership.get().Servers {
		addresses[s.Node] = s.Address
	}
	return addresses
}

func (w *Worker) updateServers(servers []nodeapi.ServerAddress) {
	if len(servers) == 0 || slices.Equal(servers, w.membership.get().Servers) {
		return
	}
	if err := w.membership.update(func(m *Membership) { m.Servers = servers }); err != nil {
		w.log.Error("can't save the addresses of the servers", "error", err)
	}
	w.mesh.notifier.Notify()
}

// callServer sends a request to the server that answered last, and to the next server when a
// server can't be reached. If a server doesn't answer in time, the next request begins with another
// server. Two servers may carry out the same request.
func (w *Worker) callServer(ctx context.Context, path string, in, out any) error {
	err := error(model.Errorf(model.CodeUnavailable, "no server can be reached"))
	order := w.serverOrder()
	for i, id := range order {
		client := w.mesh.client(id)
		if client == nil {
			continue
		}
		if err = link.Call(ctx, client, path, in, out); err == nil || model.CodeOf(err) != model.CodeUnavailable {
			w.nextServer.Store(id)
			return err
		}
		if ctx.Err() != nil { // the request's time ran out while this server was asked
			w.nextServer.Store(order[(i+1)%len(order)])
			break
		}
	}
	return err
}

// serverOrder returns the ids of all servers in the order in which a request tries them.
func (w *Worker) serverOrder() (ids []string) {
	next := w.nextServer.Load()
	for _, s := range w.membership.get().Servers {
		if s.Node == next {
			ids = slices.Insert(ids, 0, s.Node)
		} else {
			ids = append(ids, s.Node)
		}
	}
	return ids
}

// ConnectedServers returns the ids of the servers with which this host has a session.
func (w *Worker) ConnectedServers() []string {
	return slices.DeleteFunc(w.serverOrder(), func(id string) bool { return w.mesh.client(id) == nil })
}

// ConnectionError returns why this host has no session with a server; nil: it has a session, or the first attempts
// haven't ended yet. A refusal by a server is preferred to other errors, because a refusal has a reason.
func (w *Worker) ConnectionError() (found error) {
	if len(w.ConnectedServers()) > 0 {
		return nil
	}
	for _, id := range w.serverOrder() {
		if err := w.mesh.dialError(id); found == nil || model.CodeOf(err) == model.CodeDenied {
			found = err
		}
	}
	return found
}

// APITransport returns a transport to the API of a server; nil: no server can be reached.
func (w *Worker) APITransport() http.RoundTripper {
	for _, id := range w.serverOrder() {
		if client := w.mesh.client(id); client != nil {
			return link.APITransport(client)
		}
	}
	return nil
}

// renewIdentity asks for the next certificate. An expired certificate still allows that request.
func (w *Worker) renewIdentity(ctx context.Context) error {
	old := w.identity.Load()
	var out certificateAnswer
	if err := w.callServer(ctx, pathCertificate, struct{}{}, &out); err != nil {
		return err
	}
	next, err := trust.NewIdentity(old.Key(), out.Chain)
	if err != nil {
		return err
	}
	w.identity.Store(next)
	return next.Save(filepath.Join(w.dir, identityFile))
}
