package workload

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/cmd/berth/quantity"
	"berth/internal/words"
	"berth/model"
)

// jobRetentionText describes how long a job and its files, logs and results are kept. It returns "" if j isn't a job.
func jobRetentionText(j *model.Instance) string {
	switch {
	case j.Kind != model.KindJob:
		return ""
	case !j.DeletionTime().IsZero():
		return "until " + output.Time(j.DeletionTime())
	case j.Keep || !j.EndedAt.IsZero(): // kept indefinitely, or finished with no deletion scheduled
		return "until you delete the job"
	case j.KeptUntil.After(time.Now()):
		return "at least until " + output.Time(j.KeptUntil)
	}
	return "until you delete the job, unless the workspace has a retention period or the job makes no files"
}

// keptUntilCell is the short form of jobRetentionText for a table. It's empty if the deletion time isn't known yet.
func keptUntilCell(j *model.Instance) string {
	switch {
	case !j.DeletionTime().IsZero():
		return words.Time(j.DeletionTime())
	case j.Keep || !j.EndedAt.IsZero():
		return "no limit"
	}
	return ""
}

// pruneFlags select the jobs that berth job prune deletes.
type pruneFlags struct {
	olderThan     *time.Duration
	status, owner string
	dryRun        bool
}

func jobPruneCommand(a *cli.App) *cobra.Command {
	var f pruneFlags
	c := &cobra.Command{
		Use:   "prune",
		Short: "Delete finished jobs and their files",
		Long: `Delete your finished jobs, gangs and arrays, along with their volumes, logs and results.
The jobs are listed for confirmation first. In scripts, pass --yes.

Jobs protected with berth keep are skipped, and so are those whose results an unfinished
job needs (see --after). Volumes that have a --storage-policy or were attached with
--volume follow their own storage policy. Costs stay in the ledger, and backups are kept
for up to 7 days.`,
		Example: `  berth job prune --older-than 30d
  berth job prune --status FAILED --dry-run`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			return f.pruneJobs(c.Context(), a, cl)
		}),
	}

	statusFlag := quantity.WordFlag(&f.status, model.JobSucceeded, model.JobCancelled, string(model.StatusFailed))
	c.Flags().Var(quantity.DurationFlag(&f.olderThan), "older-than",
		"only jobs that finished at least this long ago, e.g. 30d")
	c.Flags().Var(statusFlag, "status", "only jobs with this status: SUCCEEDED, CANCELLED or FAILED")
	c.Flags().StringVar(&f.owner, "user", "",
		"prune this user's jobs, or * for everyone's (workspace owners and admins only)")
	cli.AddDeletionDryRunFlag(c, &f.dryRun)
	return a.WithYesFlag(c)
}

func (f *pruneFlags) pruneJobs(ctx context.Context, a *cli.App, cl *client.Client) error {
	jobs, err := f.selectJobs(ctx, cl)
	if err != nil {
		return err
	}

	preview, err := previewPruning(ctx, cl, jobs)
	if err != nil {
		return err
	}
	if f.dryRun && a.IsMachineReadable() {
		return a.PrintDeletion(preview)
	}

	a.PrintSkipped(preview)
	skipped := map[string]bool{} // by ID
	for _, job := range preview.Skipped {
		skipped[job.ID] = true
	}
	jobs = slices.DeleteFunc(jobs, func(j model.Instance) bool { return skipped[j.ID] })

	sizes := map[string]int64{} // in MiB, by job
	for _, item := range preview.Items {
		sizes[item.ID] = item.SizeMiB
	}
	for _, j := range jobs {
		a.PrintLine("%s (%s): %s %s, %s", j.Name, j.Owner, j.JobStatus(), output.Ago(j.EndedAt), words.Size(sizes[j.ID]))
	}

	count := words.Count(len(jobs), "job")
	effect := count + " would be deleted, including volumes, logs and results, to free " + cli.FreedSpaceText(preview)
	if len(jobs) == 0 {
		effect = "No jobs to prune"
	}

	if f.dryRun || len(jobs) == 0 {
		a.PrintNote("%s", effect)
		return nil
	}

	if !a.Yes {
		if err := a.ConfirmEffects([]string{effect}, "Delete %s?", count); err != nil {
			return err
		}
	}

	deleted := 0
	for batch := range slices.Chunk(jobs, model.MaxPrunedJobs) {
		latest := slices.MaxFunc(batch, func(a, b model.Instance) int { return a.EndedAt.Compare(b.EndedAt) })

		// With EndedBy, the server refuses the request if a job has run again since it was listed.
		request := model.PruneRequest{
			Jobs:    output.Map(batch, func(j model.Instance) string { return j.ID }),
			EndedBy: latest.EndedAt,
		}
		if err := cl.PruneJobs(ctx, latest.Workspace, request); err != nil {
			return fmt.Errorf("deleted only %d of %s: %w", deleted, count, err)
		}
		deleted += len(batch)
	}

	a.PrintLine("%s deleted", count)
	return nil
}

// previewPruning returns what pruning jobs would delete. They're all in one workspace.
func previewPruning(ctx context.Context, cl *client.Client, jobs []model.Instance) (*model.DeletionPreview, error) {
	const batchSize = 10_000 // keeps a request below the limit on its size

	var all model.DeletionPreview
	for batch := range slices.Chunk(jobs, batchSize) {
		ids := output.Map(batch, func(j model.Instance) string { return j.ID })
		preview, err := cl.PreviewDeletion(ctx, batch[0].Workspace, model.DeletionRequest{PruneJobs: ids})
		if err != nil {
			return nil, err
		}
		all.Add(preview.Items...)
		all.Skipped = append(all.Skipped, preview.Skipped...)
	}
	return &all, nil
}

// selectJobs returns the finished jobs that match the flags.
func (f *pruneFlags) selectJobs(ctx context.Context, cl *client.Client) (selected []model.Instance, err error) {
	jobs, err := cli.ListAll(ctx, cl.Instances, client.ListOptions{Kind: string(model.KindJob), Mine: f.owner == ""})
	for i := range jobs {
		j := &jobs[i]
		if j.EndedAt.IsZero() {
			continue
		}

		ownerMatches := f.owner == "" || f.owner == "*" || f.owner == j.Owner
		statusMatches := f.status == "" || f.status == j.JobStatus()
		oldEnough := f.olderThan == nil || time.Since(j.EndedAt) >= *f.olderThan
		if ownerMatches && statusMatches && oldEnough {
			selected = append(selected, *j)
		}
	}
	return selected, err
}
