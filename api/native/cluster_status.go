package native

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"berth/api"
	"berth/api/health"
	"berth/gpu"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// clockWarning is how far cluster time can be ahead of this server's clock before the status warns about it. Small
// differences between servers' clocks are normal.
const clockWarning = time.Minute

func registerStatus(r *api.Router) {
	api.AddObject(r, "GET /status", "get-status", "Get cluster totals and operator warnings", getStatus)
}

type statusInput struct {
	api.ReadOptions
	All bool `query:"all" doc:"return one warning per object instead of grouping identical problems"`
}

func getStatus(ctx context.Context, v *api.View, in *statusInput) (*model.Overview, error) {
	server := v.Service.Cluster.Status()
	s := &model.Overview{
		Cluster:   v.Cluster(),
		User:      v.Caller.User,
		Server:    v.NodeID,
		Version:   v.Version,
		Leader:    server.Leader,
		Term:      server.Term,
		Index:     v.Index(),
		Address:   server.Address,
		Authority: server.Authority,
		Devices:   map[string]int{},
		Runs:      map[string]int{},
		Instances: map[string]int{},
		Warnings:  []model.StatusWarning{},
	}

	if ahead := v.At().Sub(v.Now()); ahead > clockWarning {
		about := model.StatusWarning{
			Severity: model.SeverityError,
			Code:     "clock_ahead",
			Kind:     "cluster",
			More:     "berth admin cluster clock reset",
		}
		warn(s, about, message.New(
			"cluster time (%s) is %s ahead of this server's clock and is frozen until the clock catches up",
			words.ExactTime(v.At()), words.Duration(ahead)).
			Advise("If the server's clock is correct, run `%s`", about.More))
	}

	if text := v.DescribeUpgrade(); text != "" {
		warn(s, model.StatusWarning{Severity: model.SeverityInfo, Code: "upgrade_unfinished", Kind: "cluster"},
			message.Plain(text))
	}

	for n := range v.Nodes() {
		shown := v.DescribeNode(n)
		countNode(s, shown)
		warnAboutNode(s, shown)
		warnAboutStorage(v, s, shown)
		warnAboutNewServer(v, s, n)
		warnAboutDevices(v, s, n)
		warnAboutDrains(v, s, n)
		warnAboutNotices(v, s, n)
	}

	for d := range v.Devices() {
		countDevice(s, state.WithReservation(v.View, d))
	}

	warnAboutEvictions(v, s)
	warnAboutGuarantees(v, s)
	warnAboutReservations(v, s)
	warnAboutShares(v, s)
	countBackups(v, s)

	late := v.LateBackups(v.Now())
	warnAboutBackups(v, s, &model.Workspace{}, late) // for cluster-wide images
	for w := range v.VisibleWorkspaces() {
		s.Workspaces++
		warnAboutWorkspace(v, s, w)
		warnAboutBackups(v, s, w, late)
		for c := range v.InstanceCounts(w.ID) {
			s.Instances[string(c.InstanceStatus())] += c.Count
		}
		for c := range v.RunCounts(w.ID) {
			s.Runs[c.Status] += c.Count
		}
	}

	s.EndingSoon = endingSoon(v)
	s.LongestWaiting = longestWaiting(v)
	warnAboutPrices(v, s)
	warnAboutTargets(v, s)

	s.Warnings = append(s.Warnings, health.Check(ctx, v, server)...)
	s.Warnings = health.Arrange(s.Warnings)
	if !in.All {
		s.Warnings = health.Group(s.Warnings)
	}
	return s, nil
}

func countNode(s *model.Overview, n *model.Node) {
	s.Nodes.Total++
	switch {
	case !n.Reachable:
		s.Nodes.Unreachable++
	case n.Ready:
		s.Nodes.Ready++
	}
	if n.Cordoned || n.Draining || !n.FencedAt.IsZero() {
		s.Nodes.Cordoned++
	}
}

func countDevice(s *model.Overview, d *gpu.Device) {
	s.Devices[string(d.State)]++
	if d.Missing || d.Health != gpu.Healthy {
		s.Devices["unhealthy"]++
	}
}

// longestWaiting returns the oldest visible run that's waiting for resources, or nil if there is none. Runs that are
// only waiting out a restart delay don't count.
func longestWaiting(v *api.View) *model.WaitingRun {
	for run := range v.PendingRuns() {
		inst := v.Instance(run.Instance)
		if inst == nil || !v.CanSee(run.Workspace) || run.Reason == model.ReasonRestartBackoff {
			continue
		}

		shown := PresentInstance(v, inst)
		return &model.WaitingRun{
			Run:       run.ID,
			Instance:  inst.ID,
			Name:      inst.Name,
			Workspace: run.Workspace,
			User:      run.User,
			Since:     run.Times.Created,
			Reason:    shown.Reason,
			Message:   shown.Message,
		}
	}
	return nil
}

// maxEndings limits how many expiring objects the cluster's status lists.
const maxEndings = 20

// endingSoon returns the visible instances that are about to be stopped or deleted, soonest first.
func endingSoon(v *api.View) []model.ExpiringObject {
	candidates := map[string]*model.Instance{}
	for inst := range v.WarnedInstances() {
		candidates[inst.ID] = inst
	}

	for w := range v.VisibleWorkspaces() {
		for run := range v.ActiveRuns(w.ID) {
			candidates[run.Instance] = v.Instance(run.Instance) // nil for an external run
		}
	}

	var all []model.ExpiringObject
	for _, id := range slices.Sorted(maps.Keys(candidates)) {
		inst := candidates[id]
		if inst == nil || !v.CanSee(inst.Workspace) {
			continue
		}

		for _, warning := range instanceWarnings(v, inst) {
			all = append(all, model.ExpiringObject{
				Workspace: inst.Workspace,
				Instance:  id,
				Name:      inst.Name,
				Owner:     inst.Owner,
				Run:       inst.Run,
				Warning:   warning,
			})
		}
	}

	slices.SortFunc(all, func(x, y model.ExpiringObject) int {
		return cmp.Or(x.EndsAt.Compare(y.EndsAt), cmp.Compare(x.Run, y.Run))
	})
	return all[:min(len(all), maxEndings)]
}
