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

// clockWarning is how far cluster time can be ahead of this server's clock before `berth status` shows a warning. Small
// differences between servers' clocks are normal.
const clockWarning = time.Minute

func registerStatus(r *api.Router) {
	api.AddObject(r, "GET /status", "get-status", "Get cluster totals and operator warnings", getStatus)
}

type statusInput struct {
	api.ReadOptions
	All bool `query:"all" doc:"return one warning per object instead of grouping identical problems, and all of ending_soon"`
}

// getStatus builds the overview that `berth status` shows: totals for the cluster, and warnings about anything that
// needs attention. A warning's More field is the command that shows details or fixes the problem.
func getStatus(ctx context.Context, v *api.View, in *statusInput) (*model.Overview, error) {
	server := v.Service.Cluster.Status()
	overview := &model.Overview{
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

	// Cluster time (v.At) never goes backward, so it stays ahead of the wall clock (v.Now) after a clock is set back.
	if ahead := v.At().Sub(v.Now()); ahead > clockWarning {
		about := model.StatusWarning{
			Severity: model.SeverityError,
			Code:     "clock_ahead",
			Kind:     "cluster",
			More:     "berth admin cluster clock reset",
		}
		warn(overview, about, message.New(
			"cluster time (%s) is %s ahead of this server's clock and is frozen until the clock catches up",
			words.ExactTime(v.At()), words.Duration(ahead)).
			Advise("If the server's clock is correct, run `%s`", about.More))
	}

	if text := v.DescribeUpgrade(); text != "" {
		warn(overview, model.StatusWarning{Severity: model.SeverityInfo, Code: "upgrade_unfinished", Kind: "cluster"},
			message.Plain(text))
	}

	// Nodes and their GPUs.
	for n := range v.Nodes() {
		shown := v.DescribeNode(n)
		countNode(overview, shown)
		warnAboutNode(overview, shown)
		warnAboutStorage(v, overview, shown)
		warnAboutNewServer(v, overview, n)
		warnAboutDevices(v, overview, n)
		warnAboutDrains(v, overview, n)
		warnAboutNotices(v, overview, n)
	}

	for d := range v.Devices() {
		countDevice(overview, state.WithReservation(v.View, d))
	}

	// Cluster-wide checks.
	warnAboutEvictions(v, overview)
	warnAboutGuarantees(v, overview)
	warnAboutReservations(v, overview)
	warnAboutShares(v, overview)
	countBackups(v, overview)

	// Workspaces, with their instances and runs.
	lateBackups := v.LateBackups(v.Now())
	warnAboutBackups(v, overview, &model.Workspace{}, lateBackups) // cluster-wide images belong to no workspace
	for w := range v.VisibleWorkspaces() {
		overview.Workspaces++
		warnAboutWorkspace(v, overview, w)
		warnAboutBackups(v, overview, w, lateBackups)
		for c := range v.InstanceCounts(w.ID) {
			overview.Instances[string(c.InstanceStatus())] += c.Count
		}
		for c := range v.RunCounts(w.ID) {
			overview.Runs[c.Status] += c.Count
		}
	}

	overview.EndingSoon = endingSoon(v)
	if !in.All && len(overview.EndingSoon) > maxEndings {
		overview.EndingSoonOmitted = len(overview.EndingSoon) - maxEndings
		overview.EndingSoon = overview.EndingSoon[:maxEndings]
	}

	overview.LongestWaiting = longestWaiting(v)
	warnAboutPrices(v, overview)
	warnAboutTargets(v, overview)

	// Add the health checks, then sort the warnings and merge identical problems.
	overview.Warnings = append(overview.Warnings, health.Check(ctx, v, server)...)
	overview.Warnings = health.Arrange(overview.Warnings)
	if !in.All {
		overview.Warnings = health.Group(overview.Warnings)
	}
	return overview, nil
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

// maxEndings limits how many expiring objects the cluster's status lists by default.
const maxEndings = 20

// endingSoon returns the visible instances that are about to be stopped or deleted, soonest first.
func endingSoon(v *api.View) []model.ExpiringObject {
	// A warning is either stored on the instance or comes from its active run, so collect both kinds of instances.
	candidates := map[string]*model.Instance{}
	for inst := range v.WarnedInstances() {
		candidates[inst.ID] = inst
	}

	for w := range v.VisibleWorkspaces() {
		for run := range v.ActiveRuns(w.ID) {
			candidates[run.Instance] = v.Instance(run.Instance) // nil for an external run, which has no instance
		}
	}

	var expiring []model.ExpiringObject
	for _, id := range slices.Sorted(maps.Keys(candidates)) {
		inst := candidates[id]
		if inst == nil || !v.CanSee(inst.Workspace) {
			continue
		}

		for _, warning := range instanceWarnings(v, inst) {
			expiring = append(expiring, model.ExpiringObject{
				Workspace: inst.Workspace,
				Instance:  id,
				Name:      inst.Name,
				Owner:     inst.Owner,
				Run:       inst.Run,
				Warning:   warning,
			})
		}
	}

	slices.SortFunc(expiring, func(x, y model.ExpiringObject) int {
		return cmp.Or(x.EndsAt.Compare(y.EndsAt), cmp.Compare(x.Run, y.Run))
	})
	return expiring
}
