package workload

import (
	"cmp"
	"context"
	"io"
	"slices"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/model"
)

// printGangLogs is berth logs for a gang: jobs (ranks) that start and end together. Each start of the gang is an
// attempt, with one run for each rank. The lines of the runs of one attempt are merged by their times.
func printGangLogs(ctx context.Context, a *cli.App, cl *client.Client, gang *model.Instance, o client.LogOptions) error {
	isLive := gang.Status == model.StatusPending || gang.Status == model.StatusRunning
	if o.Follow && isLive && !o.Previous && o.Run == "" {
		return followGang(ctx, a, cl, gang, o)
	}
	runs, err := startedRuns(ctx, cl, gang)
	if err != nil {
		return err
	}
	attempt := gang.Attempts
	if o.Previous {
		attempt--
	} else if at := slices.IndexFunc(runs, func(r model.Run) bool { return r.ID == o.Run }); at >= 0 {
		attempt = runs[at].Attempt
	} else if o.Run != "" {
		return model.Errorf(model.CodeNotFound, "run %q not found in gang %s, or it never started", o.Run, gang.Name).
			Advise("To list runs: `berth get %s -o wide`", gang.Name)
	}
	if !slices.ContainsFunc(runs, func(r model.Run) bool { return r.Attempt == attempt }) {
		return noGangOutputError(gang, attempt, isLive)
	}
	var sources []output.LineSource
	for _, r := range runs {
		if r.Attempt == attempt {
			options := client.LogOptions{Run: r.ID, Tail: o.Tail, Since: o.Since, Timestamps: true}
			sources = append(sources, output.LineSource{Rank: r.Rank,
				Read: func(ctx context.Context, w io.Writer) error { return cl.Logs(ctx, r.Instance, options, w) }})
		}
	}
	return (&output.RankedLines{W: a.Stdout, Size: gang.Size, ShowsTimes: o.Timestamps}).Merge(ctx, sources)
}

// noGangOutputError says why an attempt of a gang has no output.
func noGangOutputError(gang *model.Instance, attempt int, isLive bool) error {
	if attempt < gang.Attempts {
		return model.Errorf(model.CodeConflict, "gang %s has no logs from a previous attempt", gang.Name)
	}
	err := model.Errorf(model.CodeConflict, "no logs: gang %s", stateText(gang))
	if isLive {
		err = err.Advise("To wait for output: `berth logs -f %s`", gang.Name)
	}
	if attempt > 1 {
		err = err.Advise("To see the previous attempt: `berth logs %s --previous`", gang.Name)
	}
	return err
}

// followGang writes the output of a gang from its latest attempt on, until the gang has ended in any way.
func followGang(ctx context.Context, a *cli.App, cl *client.Client, gang *model.Instance, o client.LogOptions) error {
	if _, err := cl.InstanceAccess(ctx, gang.ID); model.CodeOf(err) == model.CodeDenied { // refuse now, not once for each rank after the wait
		return err
	}
	out := newJobOutput(a, cl, gang)
	defer out.close()
	out.firstAttempt, out.firstRange = gang.Attempts, o
	out.lines.ShowsTimes = o.Timestamps
	p := a.NewProgress()
	show := followProgress(ctx, a, cl, p)
	_, err := cl.Wait(ctx, gang.ID, "stopped", maxJobWait, func(i *model.Instance) {
		if hasOutput(i) {
			p.Clear()
			out.show(ctx)
		} else {
			show(i)
		}
	})
	p.Clear()
	isFailedOrDeleted := model.CodeOf(err) == model.CodeConflict || model.CodeOf(err) == model.CodeNotFound
	if err != nil && !isFailedOrDeleted {
		return cmp.Or(ctx.Err(), err)
	}
	last, err := cl.Instances.Get(ctx, gang.ID)
	if model.CodeOf(err) == model.CodeNotFound {
		a.PrintNote("%s was deleted", gang.Name)
		return nil
	} else if err != nil {
		return err
	}
	out.finish(ctx)
	a.PrintNote("%s", stateText(last))
	return nil
}
