package model

import "time"

// DeletionRequest describes changes to a workspace whose effects a DeletionPreview shows.
type DeletionRequest struct {
	Instances     []string   `json:"instances,omitempty" doc:"IDs of instances, jobs or array tasks to delete"`
	PruneJobs     []string   `json:"prune_jobs,omitempty" doc:"IDs of finished jobs to prune; those that are kept or whose results are needed are listed in skipped"`
	Volumes       []string   `json:"volumes,omitempty" doc:"IDs or names of detached volumes to delete"`
	PruneVolumes  bool       `json:"prune_volumes,omitempty" doc:"delete all detached volumes that the caller can delete, except those that are kept, hold an existing job's results or await their node"`
	Retention     *Retention `json:"data_retention,omitempty" doc:"new retention period"`
	KeepsJobFiles *bool      `json:"keeps_job_files,omitempty" doc:"as when updating the workspace"`
	Workspace     bool       `json:"workspace,omitempty" doc:"delete the workspace"`
	LoseVolumes   bool       `json:"lose_volumes,omitempty" doc:"delete the workspace even if it has volumes"`
}

// DeletionPreview lists what a change would delete, or would cause to be deleted sooner.
type DeletionPreview struct {
	Items    []Deletion `json:"items"`
	NowMiB   int64      `json:"now_mib" doc:"disk space freed at once"`
	LaterMiB int64      `json:"later_mib" doc:"disk space freed at the items' delete_at times"`

	PrunedVolumes  []string `json:"pruned_volumes,omitempty" doc:"IDs of the volumes that prune_volumes selects"`
	SkippedVolumes int      `json:"skipped_volumes,omitempty" doc:"number of other users' volumes that prune_volumes skips"`

	Skipped    []DeletionNote `json:"skipped,omitempty" doc:"the caller's jobs and volumes that pruning leaves alone, and why"`
	Dependents []DeletionNote `json:"dependents,omitempty" doc:"unfinished jobs and instances that need the results of the jobs to delete"`
}

// DeletionNote says something about an instance, job or volume that a change wouldn't delete.
type DeletionNote struct {
	ID      string `json:"id"`
	Name    string `json:"name"`
	Message string `json:"message"`
}

// Deletion is the files of one instance or job, or a single volume or cache.
type Deletion struct {
	ID       string    `json:"id"`
	Name     string    `json:"name"`
	Owner    string    `json:"owner,omitempty"`
	SizeMiB  int64     `json:"size_mib" doc:"disk space used"`
	DeleteAt time.Time `json:"delete_at,omitzero" doc:"when the files would be deleted; omitted if at once, or if is_kept is set"`
	IsKept   bool      `json:"is_kept,omitempty" doc:"whether the files would stay until someone deletes their volume"`
}

// Add appends items to the preview, and updates its totals.
func (p *DeletionPreview) Add(items ...Deletion) {
	p.Items = append(p.Items, items...)
	for _, item := range items {
		switch {
		case item.IsKept:
		case item.DeleteAt.IsZero():
			p.NowMiB += item.SizeMiB
		default:
			p.LaterMiB += item.SizeMiB
		}
	}
}
