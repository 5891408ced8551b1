package simrack

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"berth/cluster"
	"berth/model"
)

// Join adds stopped hosts to server's cluster, starts them, and waits until they are ready. For workers, it also runs
// "berth admin node accept" to approve their hardware.
func (r *Rack) Join(server *Host, role string, hosts ...*Host) {
	r.t.Helper()
	if len(hosts) == 0 {
		return
	}

	request := model.CreateJoinTokenRequest{Role: role, Uses: len(hosts)}
	token, err := server.Client().CreateJoinToken(r.t.Context(), request)
	r.Must(err)

	for _, h := range hosts {
		h.connect()
		_, err := cluster.Join(r.t.Context(), h.joinConfig(token.Address, token.Token))
		r.Must(err)
		h.Start()
	}

	for _, h := range hosts {
		r.Within(time.Minute, server.checkReady(h))
		if role == model.NodeWorker {
			server.Berth("admin", "node", "accept", h.Name)
		}
	}
}

func (h *Host) joinConfig(server, token string) cluster.JoinConfig {
	return cluster.JoinConfig{Dir: h.Dir, Server: server, Token: token, Name: h.Name, Listen: h.Address()}
}

// Rejoin runs the equivalent of berthd rejoin on a stopped host. The server address may be empty.
func (h *Host) Rejoin(server string) error {
	h.connect()
	_, err := cluster.Rejoin(h.rack.t.Context(), h.joinConfig(server, ""))
	return err
}

// Recover runs the equivalent of berthd recover on a stopped server.
func (h *Host) Recover() error {
	h.connect()
	recovery, err := cluster.OpenRecovery(h.Dir, "", h.log)
	if err != nil {
		return err
	}

	if err := recovery.CheckOthersStopped(h.rack.t.Context()); err != nil {
		return errors.Join(err, recovery.Close())
	}
	err = recovery.Recover(time.Now())
	return errors.Join(err, recovery.Close())
}

// checkReady returns a check that asks this host whether a node is ready.
func (h *Host) checkReady(node *Host) func(context.Context) error {
	return func(ctx context.Context) error {
		n, err := h.Client().Nodes.Get(ctx, node.Name)
		if err != nil {
			return err
		}
		if !n.Ready {
			return fmt.Errorf("%s isn't ready: %s", node.Name, n.Message)
		}
		return nil
	}
}

// AwaitVoters waits until this host reports that the number of healthy Raft voters is exactly want.
func (h *Host) AwaitVoters(want int) {
	h.rack.t.Helper()
	h.rack.Within(time.Minute, func(ctx context.Context) error {
		servers, err := h.Client().Servers(ctx)
		if err != nil {
			return err
		}

		voters := slices.DeleteFunc(slices.Clone(servers), func(s model.Server) bool { return !s.Voter || !s.Healthy })
		if len(voters) != want {
			return fmt.Errorf("want %d healthy voters: %+v", want, servers)
		}
		return nil
	})
}
