package native

import (
	"cmp"
	"context"
	"slices"

	"berth/api"
	"berth/model"
	"berth/state"
)

// A kill switch stops all runs and blocks new ones while it's on. Each workspace has one, and so does the cluster.

type killSwitchInput struct {
	api.WorkspaceTarget
	Body model.SetKillSwitchRequest
}

type clusterKillSwitchInput struct{ Body model.SetKillSwitchRequest }

func registerKillSwitches(r *api.Router) {
	api.AddObject(r, "GET /workspaces/{id}/kill-switch", "get-kill-switch",
		"Get a workspace's kill switch and the runs it would stop", api.WithTarget(getKillSwitch))
	api.AddObject(r, "POST /workspaces/{id}/kill-switch", "set-kill-switch",
		"Turn a workspace's kill switch on or off. Turning it on stops all runs and blocks new ones",
		api.WithTarget(setKillSwitch))
	api.AddObject(r, "GET /cluster/kill-switch", "get-cluster-kill-switch",
		"Get the cluster's kill switch and the runs it would stop", getClusterKillSwitch)
	api.AddObject(r, "POST /cluster/kill-switch", "set-cluster-kill-switch",
		"Turn the cluster's kill switch on or off. Turning it on stops all runs in every workspace and blocks new ones",
		setClusterKillSwitch)
}

func getKillSwitch(_ context.Context, v *api.View, w *model.Workspace, _ *workspaceInput) (*model.KillSwitch, error) {
	return describeKillSwitch(v, w), nil
}

func setKillSwitch(
	ctx context.Context, v *api.View, w *model.Workspace, in *killSwitchInput,
) (*model.KillSwitch, error) {
	return applyKillSwitch(ctx, v, w, in.Body.Active, &state.UpdateWorkspace{ID: w.ID, KillSwitch: &in.Body.Active})
}

func getClusterKillSwitch(_ context.Context, v *api.View, _ *api.ReadOptions) (*model.KillSwitch, error) {
	if err := v.RequireClusterAdmin("use the cluster's kill switch"); err != nil {
		return nil, err
	}
	return describeKillSwitch(v, nil), nil
}

func setClusterKillSwitch(ctx context.Context, v *api.View, in *clusterKillSwitchInput) (*model.KillSwitch, error) {
	if err := v.RequireClusterAdmin("use the cluster's kill switch"); err != nil {
		return nil, err
	}
	return applyKillSwitch(ctx, v, nil, in.Body.Active, &state.UpdateCluster{KillSwitch: &in.Body.Active})
}

// describeKillSwitch returns a workspace's kill switch, with the runs that it would stop or is stopping. A nil w means
// the cluster's kill switch.
func describeKillSwitch(v *api.View, w *model.Workspace) *model.KillSwitch {
	k := newKillSwitch(v, w)
	for _, run := range activeRuns(v, w) {
		if isStoppable(run) || isStoppedBySwitch(run) {
			addStoppedRun(v, k, run)
		}
	}
	addOfflineRuns(v, k)
	return k
}

// applyKillSwitch proposes change, which turns a kill switch on or off. It returns the switch with the runs that it
// just stopped. A nil w means the cluster's kill switch.
func applyKillSwitch(
	ctx context.Context, v *api.View, w *model.Workspace, on bool, change state.Command,
) (*model.KillSwitch, error) {
	// Remember which runs are about to be stopped, since some finish right away and are then no longer active.
	stoppable := slices.DeleteFunc(activeRuns(v, w), func(run *model.Run) bool { return !isStoppable(run) })
	if _, err := v.Propose(ctx, change); err != nil {
		return nil, err
	}

	if w != nil {
		w = cmp.Or(v.Workspace(w.ID), w) // reload it to get the switch's new state
	}

	k := newKillSwitch(v, w)
	if !on {
		return k, nil
	}

	// List the runs that are still stopping, and then those that finished right away.
	for _, run := range activeRuns(v, w) {
		if isStoppedBySwitch(run) {
			addStoppedRun(v, k, run)
		}
	}
	for _, earlier := range stoppable {
		if run := v.Run(earlier.ID); run != nil && run.Phase.IsTerminal() && isStoppedBySwitch(run) {
			addStoppedRun(v, k, run)
		}
	}

	addOfflineRuns(v, k)
	return k, nil
}

// addOfflineRuns adds runs that were stopped earlier, but may still be running up costs on an unreachable node.
func addOfflineRuns(v *api.View, k *model.KillSwitch) {
	for _, run := range v.OfflineRuns(v.Now()) {
		listed := slices.ContainsFunc(k.Unreachable, func(s model.StoppedRun) bool { return s.Run == run.ID })
		if !listed && (k.Workspace == "" || k.Workspace == run.Workspace) {
			addStoppedRun(v, k, run)
		}
	}
}

// newKillSwitch returns a workspace's kill switch with empty lists of runs. A nil w means the cluster's kill switch.
func newKillSwitch(v *api.View, w *model.Workspace) *model.KillSwitch {
	k := &model.KillSwitch{
		Active:      v.Cluster().KillSwitch,
		Name:        v.Cluster().Name,
		Runs:        []model.StoppedRun{},
		Unreachable: []model.StoppedRun{},
	}

	if w != nil {
		k.Active = w.KillSwitch
		k.Workspace = w.ID
		k.Name = w.Slug
	}
	return k
}

// isStoppable reports whether a kill switch would stop an active run.
func isStoppable(run *model.Run) bool { return run.Desired == model.RunDesiredRunning }

func isStoppedBySwitch(run *model.Run) bool { return run.StopReason == model.ReasonKillSwitch }

// activeRuns returns the active runs in a workspace, or in all workspaces if w is nil.
func activeRuns(v *api.View, w *model.Workspace) (runs []*model.Run) {
	if w != nil {
		return slices.Collect(v.ActiveRuns(w.ID))
	}
	for w := range v.Workspaces("") {
		runs = slices.AppendSeq(runs, v.ActiveRuns(w.ID))
	}
	return runs
}

// addStoppedRun adds a run to k. Runs on unreachable nodes go in a separate list.
func addStoppedRun(v *api.View, k *model.KillSwitch, run *model.Run) {
	s := model.StoppedRun{
		Run:       run.ID,
		Instance:  run.Instance,
		Workspace: run.Workspace,
		User:      run.User,
		Kind:      run.Kind,
		Phase:     run.Phase,
		Node:      run.Node,
	}

	if inst := v.Instance(run.Instance); inst != nil {
		s.Name = inst.Name
	}

	n := v.Node(run.Node)
	if n != nil {
		s.NodeName = n.Name
	}

	if n != nil && !n.Reachable {
		s.Deadline = v.OfflineDeadline(run)
		k.Unreachable = append(k.Unreachable, s)
	} else {
		k.Runs = append(k.Runs, s)
	}
}
