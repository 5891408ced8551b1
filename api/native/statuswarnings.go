package native

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"time"

	"berth/api"
	"berth/gpu"
	"berth/model"
	"berth/state"
	"berth/words"
)

// warn appends a copy of about, with the formatted message, to the warnings of s.
func warn(s *model.Overview, about model.StatusWarning, format string, args ...any) {
	about.Message = fmt.Sprintf(format, args...)
	s.Warnings = append(s.Warnings, about)
}

func warnAboutNode(s *model.Overview, n *model.Node) {
	note := model.StatusWarning{Severity: model.SeverityWarning, Kind: "node", ID: n.ID, Name: n.Name, Command: "berth node get " + n.Name}
	failure, simulated, orphans := note, note, note
	failure.Severity, simulated.Severity, orphans.Command = model.SeverityError, model.SeverityInfo, "berth node orphans "+n.Name
	switch {
	case !n.Reachable && !n.FencedAt.IsZero():
		warn(s, failure, "node %s is unreachable: %s", n.Name, n.RunsMessage)
	case !n.Reachable:
		warn(s, failure, "node %s is unreachable: %s. Is the host on, does its network work, and does berthd run there (systemctl status berthd)?", n.Name, n.RunsMessage)
	case !n.Ready:
		warn(s, failure, "node %s is not ready (%s): %s", n.Name, words.Reason(n.Reason), n.Message)
	}
	if n.CordonReason != "" {
		warn(s, failure, "node %s takes no new runs: %s", n.Name, n.CordonReason)
	}
	if n.Waiting != nil {
		accept := note
		accept.Command = "berth node accept " + n.Name
		warn(s, accept, "node %s reports new or changed hardware, which gets no runs until a cluster admin accepts it: %s", n.Name, accept.Command)
	}
	for _, problem := range []string{n.Facts.CapacityNote, n.Facts.Weakness, n.Facts.DNSProblem, n.Facts.DiskProblem, n.Facts.RDMA.Problem} {
		if problem != "" {
			warn(s, note, "node %s: %s", n.Name, problem)
		}
	}
	if n.Facts.GPUSource == "simulated" {
		warn(s, simulated, "node %s: its GPUs are SIMULATED, there is no hardware behind them", n.Name)
	}
	if message := n.Facts.GPUMessage; message != "" && n.Facts.GPUSource != "none" { // a host without GPUs needs no warning
		warn(s, note, "node %s: %s", n.Name, message)
	}
	if len(n.Orphans) > 0 {
		warn(s, orphans, "node %s has %d quarantined containers: berth node orphans %s shows them", n.Name, len(n.Orphans), n.Name)
	}
}

// newServerTime is how long berth status shows that a server has joined. Operators who look once a day see it.
const newServerTime = 24 * time.Hour

// warnAboutNewServer tells cluster admins that a server has joined. A stranger with a stolen join token could do that
// too, and then read all secrets of the cluster.
func warnAboutNewServer(v *api.View, s *model.Overview, n *model.Node) {
	if n.Role != model.NodeServer || n.JoinedFrom == "" || v.Now().Sub(n.CreatedAt) >= newServerTime || !v.IsClusterAdmin() {
		return
	}
	about := model.StatusWarning{Severity: model.SeverityInfo, Kind: "node", ID: n.ID, Name: n.Name, Command: "berth cluster token ls"}
	warn(s, about, "node %s joined as a server from %s on %s, and has the keys for all secrets. If you don't know this host, a join token was stolen: %s",
		n.Name, n.JoinedFrom, n.CreatedAt.Format("2006-01-02 15:04 UTC"), about.Command)
}

// warnAboutDevices adds a warning for each kind of problem that GPUs of a node have. The warning describes the
// problem of the first GPU. A MIG slice isn't counted if its parent GPU has the same problem.
func warnAboutDevices(s *model.Overview, n *model.Node, devices iter.Seq[*gpu.Device]) {
	affected := map[string][]*gpu.Device{} // by reason
	reasonOf := map[string]string{}        // by UUID
	var reasons []string                   // in the order of the devices
	for d := range devices {
		if p := d.Problem(); p != (gpu.Fault{}) && !p.IsIntended() {
			reasonOf[d.UUID] = p.Reason
			if affected[p.Reason] == nil {
				reasons = append(reasons, p.Reason)
			}
			affected[p.Reason] = append(affected[p.Reason], d)
		}
	}
	for _, reason := range reasons {
		gpus := slices.DeleteFunc(affected[reason], func(d *gpu.Device) bool { return reasonOf[d.Parent] == reason })
		first := gpus[0]
		subject, since := first.NameOn(n.Name), cmp.Or(first.FaultySince, first.Since)
		about := model.StatusWarning{Severity: model.SeverityError, Kind: "device", ID: first.UUID, Name: subject, Command: "berth device get " + first.UUID}
		others := ""
		if more := len(gpus) - 1; more > 0 {
			about.Command = "berth device ls --node " + n.Name
			subject = fmt.Sprintf("%s and %d more GPUs there", subject, more)
			others = "; all GPUs: " + about.Command
		}
		warn(s, about, "%s can't be used since %s (%s): %s%s", subject, since.Format("2006-01-02 15:04 UTC"), reason, first.Problem().Message, others)
	}
}

// warnAboutEvictions adds a warning if runs stay on broken GPUs because of the limit on evictions.
func warnAboutEvictions(v *api.View, to *model.Overview) {
	plan := state.PlanEvictions(v.View, v.Now(), func(run *model.Run) bool { return v.CanMove(v.View, run) })
	if plan.Waiting == 0 {
		return
	}
	about := model.StatusWarning{Severity: model.SeverityWarning, Kind: "cluster", Command: "berth device ls"}
	warn(to, about, "runs that wait to leave their broken GPUs: %d; the next may leave at %s, because %s. If the GPUs work, check the driver: %s",
		plan.Waiting, plan.Next.Format("15:04 UTC"), state.EvictionLimitMessage, about.Command)
}

// warnAboutGuarantees adds a warning if the reachable nodes have too few working GPUs for all guarantees.
func warnAboutGuarantees(v *api.View, to *model.Overview) {
	guaranteed, working := state.GuaranteedGPUs(v.View), int64(0)
	for d := range v.Devices() {
		if state.IsWholeGPU(d) && !d.Problem().Severity.IsBroken() && v.Node(d.Node).Reachable {
			working++
		}
	}
	if guaranteed > working {
		about := model.StatusWarning{Severity: model.SeverityWarning, Kind: "cluster", Command: "berth device ls"}
		warn(to, about, "GPUs that are guaranteed to workspaces: %d; GPUs that work: %d. So runs may wait within their guarantee. To see the GPUs: %s", guaranteed, working, about.Command)
	}
}

// warnAboutWorkspace adds warnings about the kill switch, and about limits without an effect.
func warnAboutWorkspace(v *api.View, s *model.Overview, w *model.Workspace) {
	about := model.StatusWarning{Severity: model.SeverityWarning, Kind: "workspace", ID: w.ID, Name: w.Slug}
	if w.KillSwitch && !w.IsArchived() {
		killSwitch := about
		killSwitch.Command = "berth workspace kill-switch off " + w.Slug
		warn(s, killSwitch, "the kill switch of workspace %s is on, so no run starts there. To turn it off: %s", w.Slug, killSwitch.Command)
	}
	if n := v.Money(v.Now()).Denials(w.ID, model.DayOf(v.Now()))[model.CodeCostTooHigh]; n > 0 && v.CanManage(w.ID) {
		refused := about
		refused.Command = "berth events"
		warn(s, refused, "workspace %s: costs of external runs that were refused today, because they were too high: %d. To see who has reported them: %s", w.Slug, n, refused.Command)
	}
	for _, gap := range v.Money(v.Now()).LimitGaps(w.ID) {
		warn(s, about, "workspace %s: %s", w.Slug, gap)
	}
}

// warnAboutPrices adds a warning for each GPU type that workspaces with a budget can't use.
func warnAboutPrices(v *api.View, s *model.Overview) {
	prices := v.Prices()
	if len(prices) == 0 && !hasMoneyLimit(v) {
		return
	}
	for _, name := range unpricedGPUTypes(v, prices) {
		about := model.StatusWarning{Severity: model.SeverityWarning, Kind: "price", ID: name, Name: name,
			Command: fmt.Sprintf("berth price set gpu %s AMOUNT", model.ShellWord(name))}
		warn(s, about, "GPU type %s has no price, so workspaces with a budget or a spending limit can't use it: %s", name, about.Command)
	}
}

// hasMoneyLimit reports whether any visible workspace or the cluster has a budget or a spending
// limit.
func hasMoneyLimit(v *api.View) bool {
	for w := range v.VisibleWorkspaces() {
		if !w.IsArchived() && model.HasBudget(&w.Limits.LimitTable) {
			return true
		}
	}
	return model.HasBudget(&v.Cluster().Limits)
}
