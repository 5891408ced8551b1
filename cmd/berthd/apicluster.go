package main

import (
	"fmt"
	"time"

	"berth/api"
	"berth/api/oidc"
	"berth/cluster"
	"berth/cluster/leader"
	"berth/model"
	"berth/scheduler"
	"berth/state"
	"berth/state/backup"
)

// apiCluster adds this daemon's warnings and addresses to the cluster that the API uses.
type apiCluster struct {
	*cluster.Cluster
	leader       *leader.Leader
	snapshots    *backup.Schedule
	tls          TLSConfig
	certificates []*certificateFiles
	ssh          *model.SSHGateway
	proxy        string // host and port of the reverse proxy; empty: none
}

func (c apiCluster) Status() api.ClusterStatus {
	s := c.Cluster.Status()
	out := api.ClusterStatus{Leader: s.Leader, Term: s.Term, Age: s.SinceLeader, SSH: c.ssh, Warnings: append(c.snapshots.Warnings(), c.RefusedServers()...)}
	if err := c.leader.HistoryError(); err != nil {
		out.Warnings = append(out.Warnings, fmt.Sprintf("old history isn't deleted, because its export failed: %v", err))
	}
	for _, certificate := range c.certificates {
		if warning := certificate.warning(time.Now()); warning != "" {
			out.Warnings = append(out.Warnings, warning)
		}
	}
	if c.tls.API && c.tls.Certificate == "" {
		out.Address, out.Authority = c.Address(), c.AuthorityHash()
	} else if c.tls.API {
		out.Address, out.Authority = c.certificates[0].describeLogin(c.Address(), c.tls.Domain) // the API's certificate is the first
	}
	if c.proxy != "" {
		out.Address, out.Authority = c.proxy, ""
	}
	if s.Leader == "" {
		out.LeaderProblem = c.ExplainNoLeader()
		out.Warnings = append(out.Warnings, fmt.Sprintf("changes have waited for %s: %s", s.SinceLeader.Round(time.Second), out.LeaderProblem))
	}
	return out
}

func explainRun(view state.View, run *model.Run) model.Placement {
	return toPlacement(view, scheduler.Explain(view, run))
}

func newDryRun(p *scheduler.Planner) func(state.View, *model.Run, int, []string) []model.Placement {
	return func(view state.View, run *model.Run, count int, without []string) (out []model.Placement) {
		for _, d := range p.DryRun(view, scheduler.RequestForRun(view, run), count, without) {
			out = append(out, toPlacement(view, d))
		}
		return out
	}
}

func toPlacement(view state.View, d scheduler.Decision) model.Placement {
	if d.Reason != nil {
		return model.Placement{Reason: string(d.Reason.Code), Message: d.Reason.Message, Impossible: d.Reason.Final(), Expected: d.Expected}
	}
	out := model.Placement{Fits: true, Node: d.Node, Devices: d.Devices, Message: "it fits now"}
	if n := view.Node(d.Node); n != nil {
		out.Message = "it fits now, on " + n.Name
	}
	return out
}

// configure lets the API accept tokens of the identity provider, and lets browsers sign in there.
func (a *AuthConfig) configure(config *api.Config) error {
	if !a.isEnabled() {
		return nil
	}
	verifier, err := oidc.New(oidc.Config{
		Issuer: a.Issuer, JWKSFile: a.JWKSFile, Audience: a.Audience,
		UserClaim: a.UserClaim, WorkspaceClaim: a.WorkspaceClaim, RoleClaim: a.RoleClaim, AdminRole: a.AdminRole,
	})
	if err != nil {
		return err
	}
	config.TokenVerifier, config.KeyLifetime = verifier, time.Duration(a.KeyDays)*24*time.Hour
	config.ProviderHost = verifier.Host()
	if a.ClientID == "" {
		return nil
	}
	login, err := oidc.NewLogin(verifier, oidc.LoginConfig{ClientID: a.ClientID, SecretFile: a.ClientSecretFile, Scopes: a.Scopes})
	if err != nil {
		return err
	}
	config.LoginProvider = login
	return nil
}
