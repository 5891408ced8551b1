package workload

import (
	"cmp"
	"context"
	"errors"
	"io"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/quantity"
	"berth/model"
)

func logsCommand(a *cli.App) *cobra.Command {
	var o client.LogOptions
	var tail int
	c := &cobra.Command{
		Use:   "logs INSTANCE",
		Short: "Show the logs of an instance or job",
		Long: `Show the logs of an instance or job. You get the latest run unless you pass --previous
or --run. While a restart is waiting to start, you get the run before it. Logs of
finished runs are available as long as their node keeps them.

-f waits for a queued run to start, and follows it across restarts and preemptions.
For an array or a gang, each line is prefixed with its task or rank, e.g. [3] or [3-1].`,
		Example: `  berth logs nb
  berth logs -f --tail 20 nb
  berth logs nb --since 10m --timestamps
  berth logs train --run 01980000-0000-7000-800d-000000000007`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if c.Flags().Changed("tail") {
				if tail < 0 {
					return cli.Usagef("--tail must be 0 or more (got %d)", tail)
				}
				o.Tail = &tail
			}
			if o.Previous && o.Run != "" {
				return cli.Usagef("--previous and --run can't be combined")
			}
			if age, err := quantity.ParseDuration(o.Since); err == nil {
				o.Since = age.String() // the API doesn't accept days as a unit
			}

			ctx := c.Context()
			err := printLogs(ctx, a, cl, args[0], o)
			if o.Follow && ctx.Err() != nil && errors.Is(err, ctx.Err()) {
				return nil // Ctrl-C is the normal way to end --follow
			}
			return err
		}),
	}

	f := c.Flags()
	f.BoolVarP(&o.Follow, "follow", "f", false, "stream the logs until the instance or job ends")
	f.IntVar(&tail, "tail", 0, "number of lines to show from the end (default: all)")
	f.StringVar(&o.Since, "since", "", "show logs since a duration or timestamp, e.g. 10m or 2026-01-31T12:00:00Z")
	f.BoolVarP(&o.Timestamps, "timestamps", "t", false, "show timestamps (UTC)")
	f.BoolVarP(&o.Previous, "previous", "p", false, "show logs from the previous run")
	f.StringVar(&o.Run, "run", "", "show logs from this run ID (see berth get NAME -o wide)")
	return c
}

// printLogs prints the logs of the instance or job that ref names. A job may be tried several times, and each attempt
// is a run with its own log. A job can also have parts: the tasks of an array, which run independently, or the ranks of
// a gang, which run together.
func printLogs(ctx context.Context, a *cli.App, cl *client.Client, ref string, o client.LogOptions) error {
	view, err := cl.LocalView(ctx)
	if err != nil {
		return err
	}

	// If the node can't get answers from the cluster, such as when there is no leader, view.Why gives the reason. Unless
	// the node still has the cluster's last known state, it then only knows about its own runs.
	speaksForCluster := view.Why == ""
	if !speaksForCluster && !view.HasClusterState {
		return printLocalLogs(ctx, a, cl, view, ref, o)
	}

	inst, err := cl.Instances.Get(ctx, ref)
	if err != nil {
		return err
	}

	// Following a job across attempts means waiting for it to end, which a node without a leader would never learn. So
	// such a node follows only the current run, unless the job has parts and thus no single run to follow.
	followsLatest := o.Follow && !o.Previous && o.Run == ""
	if followsLatest && (speaksForCluster || inst.HasParts()) {
		// A rank is followed until its whole gang ends. inst.Group is the gang's ID.
		job, err := cl.Instances.Get(ctx, cmp.Or(inst.Group, inst.ID))
		if err != nil {
			return err
		}
		if isUnfinished(job) {
			return followLogs(ctx, a, cl, inst, job, o)
		}
	}

	if !o.Previous && o.Run == "" {
		earlier, err := runBeforeRestart(ctx, cl, inst)
		if err != nil {
			return err
		}
		if earlier != nil {
			a.PrintNote("%s: showing attempt %d, because attempt %d hasn't started", inst.Name, earlier.Attempt, inst.Attempts)
			o.Run = earlier.ID
		}
	}

	switch {
	case inst.HasParts():
		return printMergedLogs(ctx, a, cl, inst, o)
	case o.Follow:
		return cl.FollowLogs(ctx, ref, o, a.Stdout)
	}
	return cl.Logs(ctx, ref, o, a.Stdout)
}

// runBeforeRestart returns the run to show while inst is waiting to restart, which is its last run that started. It
// returns nil if the latest attempt may have output of its own. It also returns nil for an array, because each task
// has its own attempts.
func runBeforeRestart(ctx context.Context, cl *client.Client, inst *model.Instance) (*model.Run, error) {
	latest := inst.LatestRun
	if latest == nil || latest.Attempt == 1 || !latest.StartedAt.IsZero() {
		return nil, nil
	}
	wasPlaced := latest.Node != ""
	if wasPlaced && latest.Phase.IsTerminal() {
		return nil, nil // its log may say why it failed to start
	}

	runs, err := startedRuns(ctx, cl, inst, client.ListOptions{})
	if err != nil || len(runs) == 0 {
		return nil, err
	}

	last := &runs[len(runs)-1]
	if last.Attempt >= latest.Attempt {
		return nil, nil
	}
	return last, nil
}

func isUnfinished(inst *model.Instance) bool {
	return inst.Status == model.StatusPending || inst.Status == model.StatusRunning
}

// followLogs streams the output of inst, starting with its latest attempt, until job has ended and won't be retried.
// job is inst itself, or its gang if inst is a rank.
func followLogs(
	ctx context.Context, a *cli.App, cl *client.Client, inst, job *model.Instance, o client.LogOptions,
) error {
	// Ask for a run that doesn't exist, so that a bad or forbidden request fails now rather than after the wait. The
	// server checks the request before it looks up the run.
	err := cl.Logs(ctx, inst.ID, client.LogOptions{Run: "none", Since: o.Since}, io.Discard)
	if code := model.CodeOf(err); code == model.CodeDenied || code == model.CodeInvalid {
		return err
	}

	noteAwaitedSetup(ctx, a, cl, job)

	out := newJobOutput(a, cl, inst)
	defer out.close()

	out.firstAttempt = inst.Attempts
	out.firstRange = o
	out.async = true
	// An array, or a task that's waiting for its next run, has no current run, so start with the next attempt.
	if inst.Run == "" {
		out.firstAttempt++
	}
	// A preempted job may wait a long time for its next attempt, so also show the attempt that was preempted.
	if job.Preempted {
		out.firstAttempt--
	}
	if out.lines != nil {
		out.lines.ShowsTimes = o.Timestamps
	}

	// Wait for the job to end, showing its progress whenever it has no output to show.
	p := a.NewProgress()
	showProgress := followProgress(ctx, a, cl, p)
	_, err = cl.Wait(ctx, job.ID, "stopped", client.NoTimeout, func(i *model.Instance) {
		if hasOutput(i) {
			p.Clear()
		} else {
			showProgress(i)
		}
		out.show(ctx) // call this in every state, because a short run may end before it's seen running
	})
	p.Clear()

	failedOrDeleted := model.CodeOf(err) == model.CodeConflict || model.CodeOf(err) == model.CodeNotFound
	if err != nil && !failedOrDeleted {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return err
	}

	ended, err := cl.Instances.Get(ctx, job.ID)
	if model.CodeOf(err) == model.CodeNotFound {
		a.PrintNote("%s was deleted", job.Name)
		return nil
	}
	if err != nil {
		return err
	}

	out.finish(ctx)
	a.PrintNote("%s", stateText(ended))
	return nil
}

// noteAwaitedSetup says how to follow the setup that job is waiting for, if any. A setup can take many minutes, and
// job has no logs until then.
func noteAwaitedSetup(ctx context.Context, a *cli.App, cl *client.Client, job *model.Instance) {
	if job.SetupJob == "" {
		return
	}
	setup, err := cl.Instances.Get(ctx, job.SetupJob)
	if err != nil || !isUnfinished(setup) {
		return // the job's status says what became of the setup
	}
	a.PrintNote("%s starts after its setup. To follow the setup: berth logs -f %s", job.Name, setup.Name)
}
