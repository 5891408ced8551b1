package native

import (
	"context"
	"iter"
	"slices"

	"berth/api"
	"berth/model"
	"berth/state"
)

// An instance is a container with its settings, which can be stopped and started again. Two kinds of jobs look like one
// instance but have members: an array (one job, repeated with different values) and a gang (containers that start
// together). The functions present… add computed fields to an instance, and hide what the caller may not see.

// InstanceTarget is an instance in the path of a request.
type InstanceTarget struct {
	api.Target
	api.Scope
}

// Find returns the instance.
func (t InstanceTarget) Find(v *api.View) (*model.Instance, error) {
	return v.FindInstance(t.ID, t.Ref())
}

type listInstancesInput struct {
	api.Scope
	api.Paging
	Status     string `query:"status" enum:"PENDING,RUNNING,STOPPED,FAILED,DELETED" doc:"only instances with this status"`
	Name       string `query:"name" doc:"only the instance with this name"`
	Kind       string `query:"kind" enum:"interactive,job" doc:"only this kind"`
	Mine       bool   `query:"mine" doc:"only instances of the caller"`
	Current    bool   `query:"current" doc:"only instances that run or wait, and failed instances that aren't jobs"`
	MaxWaiting int    `query:"max_waiting" minimum:"0" doc:"of the waiting jobs, only this number of the newest; 0: all"`
	Array      string `query:"array" doc:"id or name of an array or a gang: only its members, all of them; *: also the members of all arrays that are in the queue or on nodes; absent: arrays, but no members"`
}

type instanceInput struct {
	InstanceTarget
	api.ReadOptions
}

func registerInstances(r *api.Router) {
	api.AddRoute(r, "GET /instances", "list-instances", "List the instances of a workspace (* for all workspaces), oldest first", listInstances)
	api.AddObject(r, "GET /instances/{id}", "get-instance", "Get an instance, an array or a whole gang", api.WithTarget(getInstance))
}

func listInstances(_ context.Context, v *api.View, in *listInstancesInput) (*api.PageResponse[model.Instance], error) {
	rows, key, err := selectInstances(v, in)
	if err != nil {
		return nil, err
	}
	rows = api.Filter(rows, func(i *model.Instance) bool { return in.matches(i, v.Caller.User) })
	if in.MaxWaiting > 0 {
		rows = withoutOlderWaitingJobs(rows, in.MaxWaiting)
	}
	listName := "instances" + in.Array // a cursor is valid only for the list with this name
	return api.Paginate(v, listName, &in.Paging, rows, key, func(i *model.Instance) *model.Instance { return PresentInstance(v, i) })
}

// matches reports whether an instance passes the filters of the query.
func (in *listInstancesInput) matches(inst *model.Instance, caller string) bool {
	return (in.Status == "" || string(inst.Status) == in.Status) &&
		(in.Name == "" || inst.Name == in.Name) &&
		(in.Kind == "" || string(inst.Kind) == in.Kind) &&
		(!in.Current || inst.IsCurrent()) &&
		(!in.Mine || inst.Owner == caller)
}

// allArrays is the query array=*, which also lists those members of all arrays that are in the queue or on nodes.
const allArrays = "*"

// selectInstances returns the instances that the parameter array selects, and the key by which the instances are sorted.
func selectInstances(v *api.View, in *listInstancesInput) (rows iter.Seq[*model.Instance], key func(*model.Instance) string, err error) {
	if in.Array == "" || in.Array == allArrays {
		ofWorkspace := v.Instances
		if in.Current {
			ofWorkspace = v.CurrentInstances
		}
		rows, err = workspaceRows(v, in.Ref(), ofWorkspace)
		isListed := func(i *model.Instance) bool { return i.Array == "" || in.Array == allArrays } // only members have Array set
		return api.Filter(rows, isListed), func(i *model.Instance) string { return i.Workspace + i.ID }, err
	}
	array, err := v.FindInstance(in.Array, in.Ref())
	if err != nil {
		return nil, nil, err
	}
	if !array.HasMembers() {
		return nil, nil, model.InvalidField("array", "%s is no array or gang, so it has no members", array.Name)
	}
	return state.MembersOf(v, array), func(m *model.Instance) string { return memberKey(m.Name) }, nil
}

// withoutOlderWaitingJobs keeps all rows but the waiting jobs, and the newest of these. Ids sort by time.
func withoutOlderWaitingJobs(rows iter.Seq[*model.Instance], keep int) iter.Seq[*model.Instance] {
	var ids []string
	for job := range api.Filter(rows, (*model.Instance).IsWaitingJob) {
		ids = append(ids, job.ID)
	}
	slices.Sort(ids)
	return api.Filter(rows, func(i *model.Instance) bool { return !i.IsWaitingJob() || i.ID >= ids[max(0, len(ids)-keep)] })
}

func getInstance(_ context.Context, v *api.View, inst *model.Instance, _ *instanceInput) (*model.Instance, error) {
	return presentWithPrice(v, inst), nil
}
