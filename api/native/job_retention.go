package native

import (
	"context"

	"berth/api"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
	"berth/state"
)

type pruneInput struct {
	api.WorkspaceTarget
	Body model.PruneRequest
}

func registerRetention(r *api.Router) {
	api.AddRoute(r, "POST /workspaces/{id}/prune", "prune-jobs", "Delete finished jobs and their volumes, logs and results", api.WithTarget(pruneJobs))
}

// pruneJobs deletes jobs that have ended no later than the time EndedBy.
func pruneJobs(ctx context.Context, v *api.View, w *model.Workspace, in *pruneInput) (*struct{}, error) {
	_, err := v.Propose(ctx, &state.PruneJobs{Workspace: w.ID, Jobs: in.Body.Jobs, EndedBy: in.Body.EndedBy})
	return nil, err
}

// warnAboutExpiry adds a warning for each person whose jobs are deleted soon. Callers see only jobs whose deletion they
// may prevent.
func warnAboutExpiry(v *api.View, s *model.Overview, w *model.Workspace) {
	for first, text := range v.ExpiringJobs(w.ID) {
		if v.CheckOwner(first) == nil {
			about := model.StatusWarning{
				Severity: model.SeverityInfo,
				Code:     "jobs_expire",
				Reason:   first.Owner,
				Kind:     "workspace",
				ID:       w.ID,
				Name:     w.Slug,
			}
			warn(s, about, message.New("%s in workspace %s: %s", first.Owner, w.Slug, text))
		}
	}
}

// warnAboutSpace adds a warning for each limit on the size of the state that a workspace or a member has nearly reached.
func warnAboutSpace(v *api.View, s *model.Overview, w *model.Workspace) {
	for user, problem := range v.NearlyFullSpaces(w.ID) { // user is empty for the limit of the whole workspace
		if user == "" || user == v.Caller.User || v.CanManage(w.ID) {
			about := model.StatusWarning{
				Severity: model.SeverityWarning,
				Code:     "state_nearly_full",
				Reason:   user,
				Kind:     "workspace",
				ID:       w.ID,
				Name:     w.Slug,
			}
			warn(s, about, message.New("workspace %s: %s", w.Slug, problem))
		}
	}
}

// warnAboutStorage warns if the storage of a node is nearly full, and volumes without a run take at least a tenth.
func warnAboutStorage(v *api.View, s *model.Overview, n *model.Node) {
	idleMiB := state.StorageOn(v, n.ID).IdleMiB
	if idleMiB >= n.Facts.StorageMiB/10 && model.IsNearlyFull(n.Facts.StorageMiB-n.Free.StorageMiB, n.Facts.StorageMiB) && !n.NoRuns {
		about := model.StatusWarning{
			Severity: model.SeverityWarning,
			Code:     "storage_nearly_full",
			Kind:     "node",
			ID:       n.ID,
			Name:     n.Name,
			More:     "berth job prune --older-than 30d --dry-run",
		}

		warn(s, about,
			message.New("node %s has only %s of storage left for new runs; finished jobs and stopped instances are using %s",
				n.Name, words.Size(n.Free.StorageMiB), words.Size(idleMiB)).
				Advise("To find old jobs: `%s`", about.More))
	}
}
