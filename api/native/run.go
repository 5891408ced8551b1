package native

import (
	"cmp"
	"context"
	"iter"
	"slices"

	"berth/api"
	"berth/model"
	"berth/model/sealedenv"
	"berth/state"
)

type listRunsInput struct {
	api.Scope
	api.Paging
	Instance string `query:"instance" doc:"filter by instance ID"`
	Volume   string `query:"volume" doc:"filter by volume ID"`
	Phase    string `query:"phase" enum:"pending,assigned,pulling,starting,running,stopping,succeeded,failed,stopped,lost" doc:"filter by phase"`
	Node     string `query:"node" doc:"node ID or name"`
	Kind     string `query:"kind" enum:"interactive,job,external" doc:"filter by kind"`
	Latest   bool   `query:"latest" doc:"only the latest run of each existing instance, plus runs reported by external systems"`
}

type instanceRunsInput struct {
	InstanceTarget
	api.Paging
	After uint64 `query:"after" doc:"only runs whose modify_index is greater than this"`
}

type runInput struct {
	ID string `path:"id"`
	api.ReadOptions
}

func registerRuns(r *api.Router) {
	api.AddRoute(r, "GET /runs", "list-runs", "List runs in a workspace (* for all), oldest first", listRuns)
	api.AddObject(r, "GET /runs/{id}", "get-run", "Get a run", getRun)
	api.AddRoute(r, "GET /instances/{id}/runs", "list-instance-runs",
		"List an instance's runs, oldest first", api.WithTarget(listInstanceRuns))
}

func listRuns(_ context.Context, v *api.View, in *listRunsInput) (*api.PageResponse[model.Run], error) {
	workspaces, err := findWorkspaces(v, in.Ref())
	if err != nil {
		return nil, err
	}

	instance := model.CanonicalID(in.Instance)
	var node string
	if in.Node != "" {
		n, err := v.FindNode(in.Node)
		if err != nil {
			return nil, err
		}
		node = n.ID
	}

	// matchesCount applies the phase and kind filters, both to single runs and to the stored counts used for the total.
	matchesCount := func(c *model.StatusCount) bool {
		return matchesFilter(in.Phase, c.Status) && matchesFilter(in.Kind, string(c.Kind))
	}

	matches := func(run *model.Run) bool {
		return matchesCount(&model.StatusCount{Kind: run.Kind, Status: string(run.Phase)}) &&
			matchesInstance(instance, run) &&
			!v.HidesRun(run) &&
			matchesFilter(node, run.Node) &&
			(!in.Latest || isLatest(v, run))
	}

	// Avoid scanning whole workspaces if the request is about a single volume or instance.
	if indexed, ok := findIndexedRuns(v, in.Volume, instance); ok {
		indexed = slices.DeleteFunc(indexed, func(run *model.Run) bool {
			return !matches(run) || !slices.Contains(workspaces, v.Workspace(run.Workspace))
		})
		slices.SortFunc(indexed, func(a, b *model.Run) int { return cmp.Compare(a.ID, b.ID) })
		return paginateRuns(v, "runs of "+in.Volume+instance, &in.Paging, slices.Values(indexed))
	}

	list := api.LongList[model.Run]{
		Name: "runs",
		Key:  runKey,
		Show: func(run *model.Run) *model.Run { return presentRun(v, run) },
		From: func(key string) iter.Seq[*model.Run] {
			return api.Filter(rowsFrom(workspaces, key, v.Runs), matches)
		},
	}

	// The state only keeps counts by phase and kind, so the total is unknown with any other filter. It's also unknown
	// for a caller inside a container, who can't see every run.
	insideContainer := v.Caller.Run != ""
	if instance == "" && node == "" && !in.Latest && !insideContainer {
		list.Total = sumCounts(workspaces, v.RunCounts, matchesCount)
	}
	return list.Page(v, &in.Paging)
}

// matchesInstance reports whether a run passes a filter by instance ID. The filter can also be the ID of the
// multi-container job (Group) or the job array that the run's instance belongs to.
func matchesInstance(filter string, run *model.Run) bool {
	return matchesFilter(filter, run.Instance) || run.Group == filter || run.Array == filter
}

// findIndexedRuns returns all runs of a volume or an instance without reading any other runs. If ok is false, the
// result may be incomplete, and the caller must scan the workspaces instead.
func findIndexedRuns(v *api.View, volumeID, instance string) (runs []*model.Run, ok bool) {
	if volumeID != "" {
		if volume := v.Volume(volumeID); volume != nil {
			runs = slices.Collect(v.RunsOn(volume))
		}
		return runs, true
	}

	// InstanceRuns follows each run back to the one it replaced. It stops at the first deleted run, even though older
	// runs may still exist.
	runs = slices.Collect(v.InstanceRuns(instance))
	replacesDeleted := func(run *model.Run) bool { return run.Replaces != "" && v.Run(run.Replaces) == nil }
	return runs, len(runs) > 0 && !slices.ContainsFunc(runs, replacesDeleted)
}

func runKey(run *model.Run) string { return rowKey(run.Workspace, run.ID) }

// isLatest reports whether a run is the latest run of an existing instance. External runs, which happen outside of
// berth, have no instance and always count as the latest.
func isLatest(v *api.View, run *model.Run) bool {
	if run.Instance == "" {
		return true
	}
	inst := v.Instance(run.Instance)
	return inst != nil && inst.Run == run.ID
}

// paginateRuns returns one page of runs, as the caller is allowed to see them.
func paginateRuns(
	v *api.View, list string, in *api.Paging, rows iter.Seq[*model.Run],
) (*api.PageResponse[model.Run], error) {
	return api.Paginate(v, list, in, rows, runKey, func(run *model.Run) *model.Run { return presentRun(v, run) })
}

func getRun(_ context.Context, v *api.View, in *runInput) (*model.Run, error) {
	run, err := v.FindRun(in.ID)
	if err != nil {
		return nil, err
	}
	return presentRun(v, run), nil
}

func listInstanceRuns(
	_ context.Context, v *api.View, inst *model.Instance, in *instanceRunsInput,
) (*api.PageResponse[model.Run], error) {
	changed := api.Filter(v.InstanceRuns(inst.ID), func(run *model.Run) bool {
		return in.After == 0 || run.ModifyIndex > in.After
	})
	return paginateRuns(v, "runs of "+inst.ID, &in.Paging, changed)
}

// presentRun returns a copy of a run with its cost so far and its lease (the time that's already paid for). The command
// and its environment are only visible to the owner of the run or its instance, and to the workspace's owners and
// admins.
func presentRun(v *api.View, run *model.Run) *model.Run {
	shown := *v.WithMeter(run, v.Now())
	shown.Borrowed = state.IsBorrowed(v.View, run)
	shown.Spec.Env = sealedenv.Masked(run.Spec.Env)

	inst := v.Instance(run.Instance)
	canSeeCommand := v.CheckOwner(run) == nil || (inst != nil && v.CheckOwner(inst) == nil)
	if !canSeeCommand {
		shown.Spec = run.Spec.ForMembers()
		shown.StartedOverAfter = "" // it's from the job's files
	}
	return &shown
}
