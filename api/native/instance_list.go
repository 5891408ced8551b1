package native

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"strings"

	"berth/api"
	"berth/model"
	"berth/state"
)

// A workspace can have 100,000 finished jobs, and each one is expensive to read. So a list only reads as many of them
// as the response needs. In this file, "ended" means a finished job, and "live" means any other instance.
//
// Two kinds of jobs have parts that are instances themselves. An array repeats a job with different values, and its
// parts are tasks. A gang starts several containers together, and its parts are ranks.

type listInstancesInput struct {
	api.Scope
	api.Paging
	Status     string `query:"status" enum:"PENDING,RUNNING,STOPPED,FAILED,DELETED,SUCCEEDED,CANCELLED,SLEEPING" doc:"filter by status; stopped jobs also match SUCCEEDED or CANCELLED"`
	Name       string `query:"name" doc:"filter by exact name"`
	Search     string `query:"search" doc:"filter by name substring; if max_ended truncates the results, an exact match is kept first, then other matches in reverse alphabetical order"`
	Kind       string `query:"kind" enum:"interactive,job" doc:"filter by kind"`
	Mine       bool   `query:"mine" doc:"only your own instances"`
	Owner      string `query:"owner" doc:"filter by owner"`
	Current    bool   `query:"current" doc:"only running and pending instances, plus failed instances that aren't jobs"`
	MaxWaiting int    `query:"max_waiting" minimum:"0" doc:"maximum number of queued jobs to return, keeping the newest (0 for all)"`
	MaxEnded   int    `query:"max_ended" minimum:"0" maximum:"5000" doc:"maximum number of finished jobs to return, keeping the newest (0 for all)"`
	Array      string `query:"array" doc:"array or gang (ID or name) whose tasks or ranks to list, or * to include all queued and active tasks and ranks; by default, each job is one row"`
}

// allArrays is the value of the array parameter that adds all queued and active tasks and ranks to the list.
const allArrays = "*"

func listInstances(_ context.Context, v *api.View, in *listInstancesInput) (*api.PageResponse[model.Instance], error) {
	listName := "instances" + in.Array // a cursor is valid only for the list with this name
	matches := func(i *model.Instance) bool { return in.matches(i, v.Caller.User) && !v.Hides(i) }
	present := func(i *model.Instance) *model.Instance { return PresentInstance(v, i) }

	// List the tasks or ranks of a single job.
	if in.Array != "" && in.Array != allArrays {
		array, err := v.FindInstance(in.Array, in.Ref())
		if err != nil {
			return nil, err
		}
		if !array.HasParts() {
			return nil, model.InvalidField("array", "%s isn't an array or a gang", array.Name)
		}

		parts := api.Filter(state.PartsOf(v, array), matches)
		key := func(part *model.Instance) string { return taskKey(part.Name) }
		return api.Paginate(v, listName, &in.Paging, parts, key, present)
	}

	workspaces, err := findWorkspaces(v, in.Ref())
	if err != nil {
		return nil, err
	}

	// Without a limit on finished jobs, the list can be very long, so read it one page at a time.
	if in.mayHaveEndedJobs() && in.MaxEnded == 0 {
		isListed := matches
		if in.MaxWaiting > 0 {
			// List a pending job only if selectLive picks it, because that's where max_waiting is applied.
			live := in.selectLive(v, workspaces, matches)
			isListed = func(i *model.Instance) bool {
				if !matches(i) {
					return false
				}
				if i.IsPendingJob() {
					return slices.Contains(live, i)
				}
				return true
			}
		}

		list := api.LongList[model.Instance]{
			Name:  listName,
			Key:   instanceKey,
			Show:  present,
			Total: in.count(v, workspaces),
			From: func(key string) iter.Seq[*model.Instance] {
				return api.Filter(rowsFrom(workspaces, key, v.Instances), isListed)
			},
		}
		return list.Page(v, &in.Paging)
	}

	// Otherwise the list is short enough to collect and sort.
	var ended []*model.Instance
	if in.mayHaveEndedJobs() {
		for _, w := range workspaces {
			ended = append(ended, in.selectEndedJobs(v, w, matches)...)
		}
	}
	if in.Search == "" { // a search ranks its matches by name instead
		ended = newestJobs(ended, in.MaxEnded)
	}

	rows := append(in.selectLive(v, workspaces, matches), ended...)
	slices.SortFunc(rows, func(a, b *model.Instance) int {
		return cmp.Or(cmp.Compare(a.Workspace, b.Workspace), cmp.Compare(a.ID, b.ID))
	})
	return api.Paginate(v, listName, &in.Paging, slices.Values(rows), instanceKey, present)
}

func instanceKey(i *model.Instance) string { return rowKey(i.Workspace, i.ID) }

// matches reports whether an instance passes the request's filters.
func (in *listInstancesInput) matches(inst *model.Instance, caller string) bool {
	if inst.IsPart() && in.Array == "" { // tasks and ranks are listed only on request
		return false
	}
	if in.Current && !inst.IsCurrent() {
		return false
	}

	count := model.StatusCount{Owner: inst.Owner, Kind: inst.Kind, Status: inst.JobStatus()}
	return in.matchesCount(&count, caller) &&
		matchesFilter(in.Name, inst.Name) &&
		strings.Contains(inst.Name, in.Search)
}

// matchesCount applies the filters on owner, kind and status. The state counts instances by those fields, so a total
// can be computed without reading any instances.
func (in *listInstancesInput) matchesCount(c *model.StatusCount, caller string) bool {
	if in.Mine && c.Owner != caller {
		return false
	}
	// A stopped job matches both its job status, such as SUCCEEDED, and its instance status, STOPPED.
	hasStatus := matchesFilter(in.Status, c.Status) || in.Status == string(c.InstanceStatus())
	return hasStatus && matchesFilter(in.Kind, string(c.Kind)) && matchesFilter(in.Owner, c.Owner)
}

// mayHaveEndedJobs reports whether finished jobs can pass the request's filters.
func (in *listInstancesInput) mayHaveEndedJobs() bool {
	if in.Current || in.Kind == string(model.KindInteractive) {
		return false
	}
	return in.Status != string(model.StatusPending) && in.Status != string(model.StatusRunning)
}

// count returns the number of matching instances, or nil if that can't be known without reading them.
func (in *listInstancesInput) count(v *api.View, workspaces []*model.Workspace) *int {
	if in.Name != "" || in.Search != "" || in.Array != "" || in.MaxWaiting > 0 || v.Caller.Run != "" {
		return nil
	}
	return sumCounts(workspaces, v.InstanceCounts, func(c *model.StatusCount) bool {
		return in.matchesCount(c, v.Caller.User)
	})
}

// selectLive returns the matching instances other than finished jobs, in no particular order. It includes at most
// max_waiting queued jobs. A pending job is either queued, or placed on a node and about to run.
func (in *listInstancesInput) selectLive(
	v *api.View, workspaces []*model.Workspace, matches func(*model.Instance) bool,
) (rows []*model.Instance) {
	var waiting []*model.Instance
	for _, w := range workspaces {
		// Start with the instances that aren't pending jobs.
		rows = slices.AppendSeq(rows, api.Filter(v.UnqueuedInstances(w.ID), matches))

		placedJobs, placed := selectPlacedPendingJobs(v, w, matches)
		rows = append(rows, placedJobs...)

		// The other pending jobs are queued. PendingJobs yields the newest jobs first.
		var newest []*model.Instance
		for job := range v.PendingJobs(w.ID) {
			if placed[job.ID] || !matches(job) {
				continue
			}
			if in.MaxWaiting > 0 && len(newest) >= in.MaxWaiting {
				break
			}
			newest = append(newest, job)
		}
		waiting = append(waiting, newest...)
	}
	return append(rows, newestJobs(waiting, in.MaxWaiting)...)
}

// selectPlacedPendingJobs returns a workspace's matching jobs that have been placed on a node but aren't running yet,
// along with the set of their IDs. A gang counts as placed if one of its ranks is.
func selectPlacedPendingJobs(
	v *api.View, w *model.Workspace, matches func(*model.Instance) bool,
) (jobs []*model.Instance, placed map[string]bool) {
	placed = map[string]bool{}
	for run := range v.ActiveRuns(w.ID) {
		ids := []string{run.Instance}
		if run.Group != "" && run.Group != run.Instance { // Group is the ID of a rank's gang
			ids = append(ids, run.Group)
		}
		for _, id := range ids {
			job := v.View.Instance(id)
			if job != nil && job.IsPendingJob() && matches(job) && !placed[id] {
				jobs = append(jobs, job)
				placed[id] = true
			}
		}
	}
	return jobs, placed
}

// selectEndedJobs returns up to max_ended of a workspace's matching finished jobs.
func (in *listInstancesInput) selectEndedJobs(
	v *api.View, w *model.Workspace, matches func(*model.Instance) bool,
) (jobs []*model.Instance) {
	// Count the jobs that can match, so that the loop can stop once it has found them all. Otherwise filtering by a
	// rare owner or status would always read every job.
	remaining := *sumCounts([]*model.Workspace{w}, v.InstanceCounts, func(c *model.StatusCount) bool {
		return c.CountsEndedJobs() && in.matchesCount(c, v.Caller.User)
	})

	for job := range v.NewestInstances(w.ID, in.Search) {
		if remaining == 0 || len(jobs) >= in.MaxEnded {
			break
		}
		if job.IsEndedJob() && !job.IsPart() && matches(job) {
			jobs = append(jobs, job)
			remaining--
		}
	}
	return jobs
}

// newestJobs returns the newest count jobs, or all of them if count is 0.
func newestJobs(jobs []*model.Instance, count int) []*model.Instance {
	if count == 0 || len(jobs) <= count {
		return jobs
	}
	slices.SortFunc(jobs, func(a, b *model.Instance) int { return cmp.Compare(a.ID, b.ID) }) // IDs sort by time
	return jobs[len(jobs)-count:]
}

// sumCounts adds up the matching counts across workspaces. The result is never nil.
func sumCounts(
	workspaces []*model.Workspace,
	countsOf func(workspaceID string) iter.Seq[*model.StatusCount],
	matches func(*model.StatusCount) bool,
) *int {
	sum := 0
	for _, w := range workspaces {
		for c := range api.Filter(countsOf(w.ID), matches) {
			sum += c.Count
		}
	}
	return &sum
}

type instanceCountsInput struct {
	api.Scope
	api.ReadOptions
}

func getInstanceCounts(_ context.Context, v *api.View, in *instanceCountsInput) (*model.StatusCounts, error) {
	workspaces, err := findWorkspaces(v, in.Ref())
	if err != nil {
		return nil, err
	}

	counts := &model.StatusCounts{Items: []*model.StatusCount{}}
	for _, w := range workspaces {
		counts.Items = slices.AppendSeq(counts.Items, v.InstanceCounts(w.ID))
	}
	return counts, nil
}
