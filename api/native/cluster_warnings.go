package native

import (
	"fmt"
	"time"

	"berth/api"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
)

// warn adds a warning to the overview that `berth status` shows. It takes the message from text and all other fields
// from about. about.More is the command that shows details or fixes the problem.
func warn(s *model.Overview, about model.StatusWarning, text message.Text) {
	about.Text = text
	s.Warnings = append(s.Warnings, about)
}

// aboutNode returns a warning about a node, without a message.
func aboutNode(n *model.Node, severity model.Severity, code, reason string) model.StatusWarning {
	return model.StatusWarning{
		Severity: severity,
		Code:     code,
		Reason:   reason,
		Kind:     "node",
		ID:       n.ID,
		Name:     n.Name,
		More:     "berth admin node get " + n.Name,
	}
}

// warnAboutNode adds the warnings about a node's state in the cluster, and then those about its host. A lost node gets
// only one warning.
func warnAboutNode(s *model.Overview, n *model.Node) {
	if !n.Reachable && n.IsLost {
		warn(s, aboutNode(n, model.SeverityInfo, "node_lost", ""),
			message.New("node %s is lost: %s", n.Name, n.RunsMessage))
		return
	}

	fenced := !n.FencedAt.IsZero() // an operator has confirmed that nothing is still running on the node
	switch {
	case !n.Reachable && fenced:
		warn(s, aboutNode(n, model.SeverityError, "node_unreachable", "fenced"),
			message.New("node %s is unreachable: %s", n.Name, n.RunsMessage))
	case !n.Reachable:
		warn(s, aboutNode(n, model.SeverityError, "node_unreachable", ""),
			message.New("node %s is unreachable: %s", n.Name, n.RunsMessage).
				Advise("Check the node's power and network, and run systemctl status berthd on it. "+
					"If the server addresses changed, run berthd connect ADDRESS on the node"))
	case !n.Ready:
		warn(s, aboutNode(n, model.SeverityError, "node_not_ready", n.Reason),
			n.Prefix("node %s isn't ready (%s): ", n.Name, words.Reason(n.Reason)))
	}

	if n.CordonReason != "" {
		warn(s, aboutNode(n, model.SeverityError, "node_suspended", ""),
			message.New("node %s was cordoned automatically: %s", n.Name, n.CordonReason))
	}

	if n.NextRole != "" {
		warn(s, aboutNode(n, model.SeverityInfo, "role_changing", ""),
			message.New("node %s is changing from %s to %s", n.Name, n.Role, n.NextRole).
				Advise("If this takes more than a few minutes, check `berth admin cluster status` and the node's berthd log"))
	}

	if n.Waiting != nil { // hardware that's waiting to be accepted
		accept := aboutNode(n, model.SeverityWarning, model.WarningHardwareWaiting, "")
		accept.More = "berth admin node accept " + n.Name
		warn(s, accept, message.New(
			"node %s has new or changed hardware that can't be used until a cluster admin accepts it", n.Name).
			Advise("To accept it: `%s`", accept.More))
	}

	warnAboutHost(s, n)
}

// warnAboutHost adds the problems that a node has reported about its host, meaning its operating system and hardware.
func warnAboutHost(s *model.Overview, n *model.Node) {
	facts := []struct{ code, problem string }{
		{"overcommitted", n.Facts.CapacityNote},
		{"weak_isolation", n.Facts.Weakness},
		{"disk_full", n.Facts.DiskProblem},
		{"logs_nearly_full", n.Facts.LogProblem},
		{"rdma", n.Facts.RDMA.Problem},
	}
	for _, fact := range facts {
		if fact.problem != "" {
			warn(s, aboutNode(n, model.SeverityWarning, fact.code, ""),
				message.New("node %s: %s", n.Name, fact.problem))
		}
	}

	if problem := n.Facts.DNSProblem; problem.Message != "" {
		warn(s, aboutNode(n, model.SeverityWarning, "dns", ""), problem.Prefix("node %s: ", n.Name))
	}
	if problem := n.Facts.GangNetworkProblem(); problem.Message != "" {
		warn(s, aboutNode(n, model.SeverityInfo, model.WarningGangNetwork, ""), problem.Prefix("node %s: ", n.Name))
	}

	if n.Facts.GPUSource == "simulated" {
		warn(s, aboutNode(n, model.SeverityInfo, "gpus_simulated", ""),
			message.New("node %s has SIMULATED GPUs, not real hardware", n.Name))
	}

	// Report driver problems only on nodes with GPUs. Other nodes don't need a driver.
	if problem := n.Facts.GPUMessage; problem != "" && n.Facts.GPUSource != "none" {
		warn(s, aboutNode(n, model.SeverityWarning, "gpu_driver", ""), message.New("node %s: %s", n.Name, problem))
	}

	if len(n.Orphans) > 0 {
		orphans := aboutNode(n, model.SeverityWarning, "quarantined_containers", "")
		orphans.More = "berth admin node orphans " + n.Name
		warn(s, orphans, message.New("node %s has %s", n.Name, words.Count(len(n.Orphans), "quarantined container")).
			Advise("For details: `berth admin node orphans %s`", n.Name))
	}
}

// newServerTime is how long `berth status` keeps showing the notice that a server has joined. It's long enough for
// operators who check once a day.
const newServerTime = 24 * time.Hour

// warnAboutNewServer tells cluster admins that a server has joined, so that they notice an intruder. Anyone with a
// stolen join token could add a server, and could then read all of the cluster's secrets.
func warnAboutNewServer(v *api.View, s *model.Overview, n *model.Node) {
	joinedAsServer := n.Role == model.NodeServer && n.JoinedFrom != ""
	if !joinedAsServer || v.Now().Sub(n.CreatedAt) >= newServerTime || !v.IsClusterAdmin() {
		return
	}

	about := model.StatusWarning{
		Severity: model.SeverityInfo,
		Code:     "server_joined",
		Reason:   n.JoinedFrom,
		Kind:     "node",
		ID:       n.ID,
		Name:     n.Name,
		More:     "berth admin cluster token ls",
	}
	warn(s, about, message.New("server %s joined from %s on %s and can decrypt all secrets",
		n.Name, n.JoinedFrom, words.Time(n.CreatedAt)).
		Advise("If you don't recognize it, a join token may have been stolen. To list tokens: `%s`", about.More))
}

// warnAboutWorkspace adds a workspace's warnings: its kill switch, rejected cost reports, expiring jobs, and
// limits that are nearly reached or have no effect.
func warnAboutWorkspace(v *api.View, s *model.Overview, w *model.Workspace) {
	about := func(code string) model.StatusWarning {
		return model.StatusWarning{
			Severity: model.SeverityWarning,
			Code:     code,
			Kind:     "workspace",
			ID:       w.ID,
			Name:     w.Slug,
		}
	}

	if w.KillSwitch && !w.IsArchived() {
		killSwitch := about("kill_switch")
		killSwitch.More = "berth workspace kill-switch off " + w.Slug
		warn(s, killSwitch, message.New("kill switch is on in workspace %s, so no runs can start", w.Slug).
			Advise("To turn it off: `%s`", killSwitch.More))
	}

	denials := v.Costs(v.Now()).Denials(w.ID, model.DayOf(v.Now()))
	if n := denials[model.CodeCostTooHigh]; n > 0 && v.CanManage(w.ID) {
		refused := about("costs_refused")
		refused.More = "berth events"
		warn(s, refused,
			message.New("workspace %s: rejected %s from external runs today because the cost was too high",
				w.Slug, words.Count(n, "cost report")).
				Advise("To see the sender: `%s`", refused.More))
	}

	warnAboutExpiry(v, s, w)
	warnAboutStateSize(v, s, w)

	// Each gap explains why a limit can't be enforced on some active runs.
	for _, gap := range v.Costs(v.Now()).LimitGaps(w.ID) {
		warn(s, about("limit_without_effect"), message.New("workspace %s: %s", w.Slug, gap))
	}
}

// warnAboutPrices adds a warning for each GPU type without a price, since workspaces with a budget can't use it.
func warnAboutPrices(v *api.View, s *model.Overview) {
	prices := v.Prices()
	if len(prices) == 0 && !hasMoneyLimit(v) {
		return // the cluster doesn't track costs
	}

	for _, name := range unpricedGPUTypes(v, prices) {
		about := model.StatusWarning{
			Severity: model.SeverityWarning,
			Code:     "no_price",
			Reason:   name,
			Kind:     "price",
			ID:       name,
			Name:     name,
			More:     fmt.Sprintf("berth admin price set gpu %s AMOUNT", model.ShellWord(name)),
		}
		warn(s, about,
			message.New("GPU type %s has no price, so workspaces with a budget or a spending limit can't use it", name).
				Advise("To set a price: `%s`", about.More))
	}
}

// hasMoneyLimit reports whether the cluster or any visible workspace has a budget or a spending limit.
func hasMoneyLimit(v *api.View) bool {
	for w := range v.VisibleWorkspaces() {
		if !w.IsArchived() && model.HasBudget(&w.Limits.LimitTable) {
			return true
		}
	}
	return model.HasBudget(&v.Cluster().Limits)
}
