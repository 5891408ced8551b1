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
	api.AddRoute(r, "POST /workspaces/{id}/prune", "prune-jobs",
		"Delete finished jobs and their volumes, logs and results", api.WithTarget(pruneJobs))
}

// pruneJobs deletes the requested jobs that finished no later than EndedBy.
func pruneJobs(ctx context.Context, v *api.View, w *model.Workspace, in *pruneInput) (*struct{}, error) {
	prune := &state.PruneJobs{Workspace: w.ID, Jobs: in.Body.Jobs, EndedBy: in.Body.EndedBy, SparesInputs: true}
	_, err := v.Propose(ctx, prune)
	return nil, err
}

// The warnAbout* functions add warnings to the cluster's status overview.

// warnAboutExpiry adds a warning for each user whose jobs will be deleted soon. It only includes jobs whose deletion
// the caller can postpone.
func warnAboutExpiry(v *api.View, s *model.Overview, w *model.Workspace) {
	// ExpiringJobs yields one job per user, with a summary of all of that user's expiring jobs.
	for job, summary := range v.ExpiringJobs(w.ID) {
		if v.CheckOwner(job) == nil {
			about := model.StatusWarning{
				Severity: model.SeverityInfo,
				Code:     "jobs_expire",
				Reason:   job.Owner,
				Kind:     "workspace",
				ID:       w.ID,
				Name:     w.Slug,
			}
			warn(s, about, message.New("%s in workspace %s: %s", job.Owner, w.Slug, summary))
		}
	}
}

// warnAboutStateSize adds a warning if a workspace or one of its members is close to a limit on how much of the cluster
// state they can use.
func warnAboutStateSize(v *api.View, s *model.Overview, w *model.Workspace) {
	for user, problem := range v.NearlyFullSpaces(w.ID) { // user is empty for the workspace's own limit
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

// warnAboutStorage warns if a node's storage is nearly full and volumes that aren't in use take up at least a tenth of
// the total. It skips nodes that don't accept runs.
func warnAboutStorage(v *api.View, s *model.Overview, n *model.Node) {
	totalMiB := n.Facts.StorageMiB
	usedMiB := totalMiB - n.Free.StorageMiB
	idleMiB := state.StorageOn(v, n.ID).IdleMiB
	if n.NoRuns || idleMiB < totalMiB/10 || !model.IsNearlyFull(usedMiB, totalMiB) {
		return
	}

	about := model.StatusWarning{
		Severity: model.SeverityWarning,
		Code:     "storage_nearly_full",
		Kind:     "node",
		ID:       n.ID,
		Name:     n.Name,
		More:     "berth df " + n.Name,
	}
	warn(s, about, message.New(
		"node %s has only %s of storage left for new runs; finished jobs and stopped instances are using %s",
		n.Name, words.Size(n.Free.StorageMiB), words.Size(idleMiB)).
		Advise("To see what fills it: `%s`", about.More))
}
