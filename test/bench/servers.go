package main

import (
	"context"
	"errors"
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

// server is a cluster server in this process. The server listens on a loopback port and runs
// all loops of a leader.
type server struct {
	*cluster.Cluster
	dir, name, listen string
	stop              context.CancelFunc
	ended             chan error
}

func openServer(dir, name, listen string) (*server, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	id, err := cluster.LoadNodeID(dir)
	if err != nil {
		return nil, err
	}
	s := &server{dir: dir, name: name, listen: listen, ended: make(chan error, 1)}
	work := leader.New(leader.Config{
		Log: slog.New(slog.DiscardHandler), History: leader.HistoryConfig{Retention: 24 * time.Hour},
		NewCluster: state.InitCluster{ID: "cluster", Name: "bench", Workspace: "lab"}, Now: time.Now, Boottime: boottime,
		Templates: packaging.Templates(),
	})
	s.Cluster, err = cluster.Open(cluster.Config{
		Dir: dir, NodeID: id, Name: name, Store: state.New(), Listen: listen,
		Prepare: work.Prepare, OnHeartbeat: work.RecordHeartbeat,
		RunLeader: func(ctx context.Context, term uint64) error { return work.Run(ctx, s.Cluster, term) },
		Timers:    cluster.Timers{StabilizationTime: time.Second},
	})
	if err != nil {
		return nil, err
	}
	running, stop := context.WithCancel(context.Background())
	s.stop = stop
	go func() { s.ended <- s.Run(running) }()
	return s, nil
}

// waitForCluster waits until the leader has created the cluster.
func (s *server) waitForCluster(ctx context.Context) error {
	for view := s.View(); view.Cluster() == nil; view = s.View() {
		if err := view.Wait(ctx, state.TopicWorkspaces); err != nil {
			return err
		}
	}
	return nil
}

// close shuts the server down gracefully. The method Close stops the server like a crash.
func (s *server) close() error {
	s.stop()
	return <-s.ended
}

func boottime() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &t) // the call fails only for clocks that the kernel lacks
	return time.Duration(t.Nano())
}

// voters are the three servers of a cluster on loopback.
type voters []*server

func (h *host) openVoters(ctx context.Context, name string) (all voters, err error) {
	defer func() {
		if err != nil {
			err = errors.Join(err, all.close())
		}
	}()
	dir := filepath.Join(h.dir, name)
	first, err := openServer(filepath.Join(dir, "host-1"), "host-1", freePort())
	if err != nil {
		return nil, err
	}
	all = voters{first}
	if err := first.waitForCluster(ctx); err != nil {
		return all, err
	}
	if _, err := first.Propose(ctx, &state.UpdateWorkspace{ID: "lab",
		Limits: model.LimitChanges{MaxConcurrentRuns: model.Some(int64(1_000_000))}}, user("")); err != nil {
		return all, err
	}
	token, err := inviteAs(ctx, first.Cluster, user(""), model.CreateJoinTokenRequest{Role: trust.Server, Uses: 2, TTLSeconds: 3600})
	if err != nil {
		return all, err
	}
	for _, name := range []string{"host-2", "host-3"} {
		dir, listen := filepath.Join(dir, name), freePort()
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return all, err
		}
		if _, err := cluster.Join(ctx, cluster.JoinConfig{Dir: dir, Server: token.Address, Token: token.Token, Name: name, Listen: listen}); err != nil {
			return all, err
		}
		s, err := openServer(dir, name, listen)
		if err != nil {
			return all, err
		}
		all = append(all, s)
	}
	return all, all.whole(ctx)
}

// whole waits until all three servers vote and have the leader's entries.
func (v voters) whole(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	for {
		servers, err := v[0].Servers(ctx)
		voting := 0
		for _, m := range servers {
			if m.Voter && m.Healthy && m.MissingEntries < 100 {
				voting++
			}
		}
		if err == nil && voting == len(v) && len(v) == 3 {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("three voters: not within %s: %d, %w", waitTimeout, voting, errors.Join(err, ctx.Err()))
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// leader returns the leader. During an election, the method waits for the new leader.
func (v voters) leader() *server {
	for end := time.Now().Add(waitTimeout); time.Now().Before(end); time.Sleep(time.Millisecond) {
		for _, s := range v {
			if s.Status().Role == "leader" {
				return s
			}
		}
	}
	return v[0]
}

func (v voters) close() (err error) {
	for _, s := range slices.Backward(v) {
		err = errors.Join(err, s.close())
	}
	return err
}

// freePort returns an address without a listener.
func freePort() string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "127.0.0.1:0" // a later listen reports the error
	}
	defer l.Close()
	return l.Addr().String()
}

// inviteAs creates a join token in the name of a caller.
func inviteAs(ctx context.Context, c *cluster.Cluster, by state.Caller, in model.CreateJoinTokenRequest) (model.IssuedJoinToken, error) {
	return c.Invite(ctx, func(cmd state.Command, secret string) (state.Result, string, error) {
		res, err := c.Propose(ctx, cmd, by)
		return res, secret, err
	}, in)
}
