package workload

import (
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
		return noGangOutputError(gang, attempt)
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
func noGangOutputError(gang *model.Instance, attempt int) error {
	if attempt < gang.Attempts {
		return model.Errorf(model.CodeConflict, "gang %s has no logs from a previous attempt", gang.Name)
	}
	err := model.Errorf(model.CodeConflict, "no logs: gang %s", stateText(gang))
	if isUnfinished(gang) {
		err = err.Advise("To wait for output: `berth logs -f %s`", gang.Name)
	}
	if attempt > 1 {
		err = err.Advise("To see the previous attempt: `berth logs %s --previous`", gang.Name)
	}
	return err
}
