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

// jobRetentionText says how long a job is kept with its files, logs and results; empty: the instance is no job.
func jobRetentionText(j *model.Instance) string {
	switch {
	case j.Kind != model.KindJob:
		return ""
	case !j.DeletionTime().IsZero():
		return "until " + output.Time(j.DeletionTime())
	case j.Keep || !j.EndedAt.IsZero():
		return "until you delete the job"
	}
	if j.KeptUntil.After(time.Now()) {
		return "at least until " + output.Time(j.KeptUntil)
	}
	return "for the workspace's retention after the end of the job"
}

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
	isDryRun      bool
}

func jobPruneCommand(a *cli.App) *cobra.Command {
	var f pruneFlags
	c := &cobra.Command{
		Use:   "prune",
		Short: "Delete many ended jobs with their files, by age and status",
		Long: `Deletes your ended jobs, gangs and arrays now, with their volumes, logs and results. Jobs
that berth keep has marked stay, and so do the costs in the ledger. A volume with a
--storage-policy, or one that was attached with --volume, follows its storage policy.
Backups stay for up to seven days. The command lists the jobs and asks first;
scripts need --yes.`,
		Example: `  berth job prune --older-than 30d
  berth job prune --status FAILED --dry-run`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error { return f.pruneJobs(c.Context(), a, cl) }),
	}
	c.Flags().Var(quantity.DurationFlag(&f.olderThan), "older-than", "only jobs that ended at least this long ago, such as 30d")
	c.Flags().Var(quantity.WordFlag(&f.status, model.JobSucceeded, model.JobCancelled, string(model.StatusFailed)), "status",
		"only with this status: SUCCEEDED, CANCELLED, FAILED")
	c.Flags().StringVar(&f.owner, "user", "", "the jobs of this user, for owners and admins of the workspace; * for all users")
	c.Flags().BoolVar(&f.isDryRun, "dry-run", false, "delete nothing, and list the jobs")
	return a.WithYesFlag(c)
}

func (f *pruneFlags) pruneJobs(ctx context.Context, a *cli.App, cl *client.Client) error {
	jobs, err := f.selectJobs(ctx, cl)
	if err != nil {
		return err
	}
	for _, j := range jobs {
		a.PrintLine("%s of %s: %s, ended %s", j.Name, j.Owner, j.JobStatus(), output.Ago(j.EndedAt))
	}
	count := words.Count(len(jobs), "job")
	effect := count + " would be deleted, with volumes, logs and results"
	if f.isDryRun || len(jobs) == 0 {
		a.PrintNote("%s", effect)
		return nil
	}
	if !a.Yes {
		if err := a.ConfirmEffects([]string{effect}, "Delete %s?", count); err != nil {
			return err
		}
	}
	deleted := 0
	for part := range slices.Chunk(jobs, model.MaxPrunedJobs) {
		latest := slices.MaxFunc(part, func(a, b model.Instance) int { return a.EndedAt.Compare(b.EndedAt) })
		// With EndedBy, the server refuses the request if a job has run again since it was listed.
		request := model.PruneRequest{Jobs: output.Map(part, func(j model.Instance) string { return j.ID }), EndedBy: latest.EndedAt}
		if err := cl.PruneJobs(ctx, latest.Workspace, request); err != nil {
			return fmt.Errorf("%d of %s deleted: %w", deleted, count, err)
		}
		deleted += len(part)
	}
	a.PrintLine("%s deleted", count)
	return nil
}

// selectJobs returns the ended jobs that the flags select. A gang is selected as a whole, by the status of the whole.
func (f *pruneFlags) selectJobs(ctx context.Context, cl *client.Client) (selected []model.Instance, err error) {
	all, err := cli.ListAll(ctx, cl.Instances, client.ListOptions{Kind: string(model.KindJob), Mine: f.owner == ""})
	isSeen := map[string]bool{} // by gang
	for i := range all {
		j := &all[i]
		isOfOwner := f.owner == "" || f.owner == "*" || f.owner == j.Owner
		isPrunable := !j.EndedAt.IsZero() && !j.IsKeptAt(time.Now())
		isOldEnough := f.olderThan == nil || time.Since(j.EndedAt) >= *f.olderThan
		if !isPrunable || !isOfOwner || !isOldEnough || isSeen[j.Group] {
			continue
		}
		if j.Group != "" {
			isSeen[j.Group] = true
			if j, err = cl.Instances.Get(ctx, model.GangID(j.Group)); err != nil {
				return nil, err
			}
		}
		if f.status == "" || f.status == j.JobStatus() {
			selected = append(selected, *j)
		}
	}
	return selected, err
}
