package nodeapi

import (
	"context"
	"errors"

	"berth/internal/message"
	"berth/model"
	"berth/state"
)

// Report records the agent's observations. If it returns nil, they have been committed. A report that is too large or
// describes another node never reaches the Raft log.
func (s *Server) Report(ctx context.Context, r model.Report) error {
	if r.Node != s.node {
		return model.Errorf(model.CodeDenied, "node %s can't report for another node", s.node)
	}
	if err := r.Validate(); err != nil {
		s.log.Warn("rejected node report", "node", s.node, "error", err)
		return errors.Join(err, s.markNotReady(ctx, err))
	}
	return s.propose(ctx, r)
}

func (s *Server) propose(ctx context.Context, r model.Report) error {
	_, err := s.cluster.Propose(ctx, &state.Report{Report: r}, state.Caller{Principal: s.node, Role: model.RoleNode})
	return err
}

// reasonReportRefused is the reason shown for a node that isn't ready because it sent an invalid report.
const reasonReportRefused = "report_refused"

// markNotReady marks the node as not ready, so that operators can see why its reports aren't getting through.
func (s *Server) markNotReady(ctx context.Context, why error) error {
	n := s.cluster.View().Node(s.node)
	if n == nil || n.Reason == reasonReportRefused {
		return nil
	}

	return s.propose(ctx, model.Report{
		Node:  s.node,
		Stamp: n.Stamp,
		Ready: &model.Readiness{
			Reason: reasonReportRefused,
			Text: message.New("cluster rejected a status report from this node: %s", why.Error()).
				Advise("Check that the node runs the same berthd build as the cluster, then restart berthd"),
		},
	})
}

// Heartbeat forwards a heartbeat to the leader. Heartbeats aren't written to the Raft log. There's no need to retry a
// lost one, because the agent sends another every model.HeartbeatInterval.
func (s *Server) Heartbeat(ctx context.Context, heartbeat model.Heartbeat) error {
	if heartbeat.Node != s.node {
		return model.Errorf(model.CodeDenied, "node %s can't send heartbeats for another node", s.node)
	}
	if err := heartbeat.Validate(); err != nil {
		return err
	}
	return s.cluster.Heartbeat(ctx, heartbeat)
}
