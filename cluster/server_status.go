package cluster

import (
	"context"
	"fmt"
	"time"

	"berth/cluster/autopilot"
	"berth/internal/words"
	"berth/model"
)

// Servers returns the cluster's servers and their health, as the leader sees them. A follower asks the leader.
func (c *Cluster) Servers(ctx context.Context) ([]model.Server, error) {
	if r := c.leader.route(); r.client != nil {
		var out []model.Server
		err := c.leader.call(ctx, r, pathServers, struct{}{}, &out)
		return out, err
	}

	// The autopilot loop tracks the servers' health, and runs only on the leader.
	a := c.autopilot.Load()
	if a == nil {
		return nil, model.Errorf(model.CodeUnavailable, "%s", c.ExplainNoLeader())
	}

	servers := a.servers()
	out := make([]model.Server, 0, len(servers))
	for i := range servers {
		// A server that has lost its log may still be listed under its old Raft ID too. Show it only once.
		if !servers[i].IsReplaced {
			out = append(out, a.describeServer(&servers[i], servers))
		}
	}
	return out, nil
}

// describeServer returns the status of s as the API shows it. servers lists all servers, including s.
func (a *autopilotLoop) describeServer(s *autopilot.Server, servers []autopilot.Server) model.Server {
	node := nodeOfServer(s)
	out := model.Server{
		Node:           node,
		Address:        s.Address,
		Voter:          s.IsVoter,
		Leader:         s.IsLeader,
		Healthy:        s.SilentFor == 0,
		MissingEntries: s.MissingEntries,
		Message:        autopilot.WhyNoVote(s, servers, a.c.cfg.Timers.StabilizationTime),
	}

	if n := a.c.View().Node(node); n != nil {
		out.Name = n.Name
	}

	// If this server refuses the node's connections, the reason is all there is to show.
	if reason := a.c.refusals.get(node); reason != "" {
		out.Message = reason
		return out
	}

	// The leader doesn't poll itself, so it uses its own report.
	report := a.c.report()
	if !s.IsLeader {
		a.mu.Lock()
		defer a.mu.Unlock()
		h := a.health[node]
		if h == nil {
			return out // the server has never answered this leader
		}
		report = h.report
		out.ClockOffsetMS = h.clockOffset.Milliseconds()
	}

	out.Version = report.Version
	out.Term = report.Term
	out.Index = report.LastIndex
	out.CertificateExpiresAt = report.Certificate

	// Show only the most serious problem.
	offset := time.Duration(out.ClockOffsetMS) * time.Millisecond
	switch {
	case s.DivergedAt > 0:
		out.Message = fmt.Sprintf(
			"stopped: state diverged from the majority at index %d. On that node, run: berthd rejoin", s.DivergedAt)
	case s.IsLeaving:
		out.Message = "demotion pending: waiting for quorum among the other servers and for any replacement to become a voter"
	case s.SilentFor > 0:
		out.IsSilent = true
		out.Message = "no response for " + words.Duration(s.SilentFor)
	case offset.Abs() > autopilot.MaxClockSkew:
		direction := "ahead of"
		if offset < 0 {
			direction = "behind"
		}
		out.Message = fmt.Sprintf("clock is %s %s the leader's. Check time sync on both nodes",
			words.Duration(offset.Abs()), direction)
	}
	return out
}
