package main

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"berth/cluster"
	"berth/cluster/leader"
	"berth/cluster/trust"
	"berth/model"
	"berth/packaging"
	"berth/state"
)

var admin = state.Caller{Principal: "alice", Role: model.RoleClusterAdmin}

// startServers runs a cluster's servers in this process, with real Raft logs and all of a leader's loops.
func (b *bench) startServers(count int) []*cluster.Cluster {
	first := b.startServer("host-1", nil)
	b.await("a new cluster", func() bool { return first.View().Cluster() != nil })

	limits := model.LimitChanges{MaxConcurrentRuns: model.Some(int64(1_000_000))}
	must(first.Propose(b.ctx, &state.UpdateWorkspace{ID: "lab", Limits: limits}, admin))

	all := []*cluster.Cluster{first}
	for len(all) < count {
		token := b.inviteServer(first)
		all = append(all, b.startServer(fmt.Sprint("host-", len(all)+1), &token))
	}

	b.await("all servers to vote", func() bool {
		servers, _ := first.Servers(b.ctx) // empty during an election
		voters := slices.DeleteFunc(servers, func(s model.Server) bool { return !s.Voter })
		return len(voters) == count
	})
	return all
}

// inviteServer returns a token for one more server.
func (b *bench) inviteServer(member *cluster.Cluster) model.IssuedJoinToken {
	propose := func(cmd state.Command, secret string) (state.Result, string, error) {
		res, err := member.Propose(b.ctx, cmd, admin)
		return res, secret, err
	}
	request := model.CreateJoinTokenRequest{Role: trust.Server, Uses: 1, TTLSeconds: 3600}
	return must(member.Invite(b.ctx, propose, request))
}

// startServer joins a cluster with token, or creates one if token is nil.
func (b *bench) startServer(name string, token *model.IssuedJoinToken) *cluster.Cluster {
	dir := filepath.Join(b.dir, name)
	check(os.Mkdir(dir, 0o700))

	// The server must know its address before it listens, so find a free port first.
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	address := listener.Addr().String()
	check(listener.Close())

	if token != nil {
		join := cluster.JoinConfig{Dir: dir, Server: token.Address, Token: token.Token, Name: name, Listen: address}
		must(cluster.Join(b.ctx, join))
	}
	return b.openServer(dir, name, address)
}

// openServer runs the server of a data directory. Without an address, no other node can connect.
func (b *bench) openServer(dir, name, address string) *cluster.Cluster {
	work := leader.New(leader.Config{
		Log:        slog.New(slog.DiscardHandler),
		History:    leader.HistoryConfig{Retention: 24 * time.Hour},
		NewCluster: state.InitCluster{ID: "cluster", Name: "bench", Workspace: "lab"},
		Now:        time.Now,
		Boottime:   boottime,
		Templates:  packaging.Templates(),
	})

	var server *cluster.Cluster
	server = must(cluster.Open(cluster.Config{
		Dir:         dir,
		NodeID:      must(cluster.LoadNodeID(dir)),
		Name:        name,
		Store:       state.New(),
		Listen:      address,
		Prepare:     work.Prepare,
		OnHeartbeat: work.RecordHeartbeat,
		RunLeader:   func(ctx context.Context, term uint64) error { return work.Run(ctx, server, term) },
		Timers:      cluster.Timers{StabilizationTime: time.Second},
	}))
	b.goUntilCleanup(server.Run)
	return server
}

// goUntilCleanup calls run in a goroutine. When the step ends, it cancels run's context and waits for it.
func (b *bench) goUntilCleanup(run func(context.Context) error) {
	ctx, stop := context.WithCancel(b.ctx)
	ended := make(chan error)
	go func() { ended <- run(ctx) }()
	b.cleanup(func(context.Context) error {
		stop()
		return <-ended
	})
}

func boottime() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &t) // only fails for clocks that the kernel lacks
	return time.Duration(t.Nano())
}
