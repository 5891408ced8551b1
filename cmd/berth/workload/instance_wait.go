package workload

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/cmd/berth/quantity"
	"berth/model"
)

func waitCommand(a *cli.App) *cobra.Command {
	var phase string
	var w jobWaitFlags
	c := &cobra.Command{
		Use:   "wait NAME",
		Short: "Wait until a job has ended, or until an instance runs",
		Long: `Waits until a job has ended, including its retries. The exit code is then the same as that
of berth run. A gang has ended when all jobs have, and its exit code is that of the
job that has ended the gang.

For an instance, and with --for, the command waits for a state. The exit code is 5 if the
instance can't reach this state, for example because it has failed, and 6 after the timeout.`,
		Example: `  berth wait train --logs --timeout 1h
  berth wait nb --for stopped`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if phase == "" {
				inst, err := cl.Instances.Get(c.Context(), args[0])
				if err != nil {
					return err
				}
				if inst.Kind == model.KindJob {
					return waitForJob(c.Context(), a, cl, inst, w)
				}
			}
			if w.logs {
				return cli.Usagef("--logs shows the output of a job until its end: use berth logs -f %s", args[0])
			}
			if !c.Flags().Changed("timeout") {
				w.timeout = defaultWait
			}
			return waitForState(c.Context(), a, cl, args[0], cmp.Or(phase, "running"), w.timeout)
		}),
	}
	c.Flags().Var(quantity.WordFlag(&phase, "running", "stopped", "deleted"), "for", "state to wait for: running, stopped, deleted")
	c.Flags().DurationVar(&w.timeout, "timeout", 0, "how long to wait (default: 5 minutes for a state, no end for a job)")
	c.Flags().BoolVarP(&w.logs, "logs", "f", false, "show the job's output")
	return c
}

// waitForState waits until an instance reaches a phase, and prints the result.
func waitForState(ctx context.Context, a *cli.App, cl *client.Client, ref, phase string, timeout time.Duration) error {
	inst, err := waitForInstance(ctx, a, cl, ref, phase, timeout)
	switch {
	case err != nil:
		return err
	case inst == nil:
		a.PrintLine("%s deleted", ref)
		return nil
	case phase == "deleted":
		return a.PrintResult(inst, inst.Name, "%s deleted", inst.Name)
	}
	return printState(ctx, a, cl, inst)
}

// waitFlags are the flags of commands that can wait for an instance.
type waitFlags struct {
	enabled bool
	timeout time.Duration
}

const defaultWait = 5 * time.Minute

func (w *waitFlags) addFlags(c *cobra.Command, end string) {
	c.Flags().BoolVar(&w.enabled, "wait", false, "wait until the instance is "+end+", and show the progress on standard error")
	c.Flags().DurationVar(&w.timeout, "timeout", defaultWait, "timeout of --wait; the default is extended while the volume moves")
}

// waitForInstance waits until an instance reaches a phase, and shows the progress on standard
// error.
func waitForInstance(ctx context.Context, a *cli.App, cl *client.Client, ref, phase string, timeout time.Duration) (*model.Instance, error) {
	p := output.NewProgress(a.Stderr)
	defer p.Clear()
	inst, err := waitBeyondMove(ctx, cl, ref, phase, timeout, followProgress(ctx, a, cl, p))
	if ctx.Err() != nil {
		return nil, fmt.Errorf("interrupted: the operation on %s continues in the background", ref)
	}
	if model.CodeOf(err) == model.CodeConflict {
		p.Clear()
		printLastOutput(ctx, a, cl, ref)
	}
	return inst, err
}

// waitForAction is waitForInstance after a request for the phase. A stop is also complete if the instance has failed,
// before or during the stop, because nothing runs any more.
func waitForAction(ctx context.Context, a *cli.App, cl *client.Client, id, phase string, timeout time.Duration) (*model.Instance, error) {
	inst, err := waitForInstance(ctx, a, cl, id, phase, timeout)
	if phase == "stopped" && model.CodeOf(err) == model.CodeConflict {
		if ended, getErr := cl.Instances.Get(ctx, id); getErr == nil && ended.Status == model.StatusFailed {
			return ended, nil
		}
	}
	return inst, err
}

// waitBeyondMove is Client.Wait. But the default timeout begins again if a volume was on its way, which can take hours.
func waitBeyondMove(ctx context.Context, cl *client.Client, ref, phase string, timeout time.Duration, show func(*model.Instance)) (*model.Instance, error) {
	for {
		wasIncoming := false
		inst, err := cl.Wait(ctx, ref, phase, timeout, func(i *model.Instance) {
			wasIncoming = wasIncoming || i.Reason == model.ReasonVolumeIncoming
			show(i)
		})
		if model.CodeOf(err) != model.CodeUnavailable || !wasIncoming || timeout != defaultWait {
			return inst, err
		}
		ref = inst.ID
	}
}

// followProgress returns a function that shows each new state of an instance for which a command waits. When the run
// begins to wait in the queue, the function also prints its position, its expected start and advice.
func followProgress(ctx context.Context, a *cli.App, cl *client.Client, p *output.Progress) func(*model.Instance) {
	described := "" // id of the run whose queueLines were printed
	return func(i *model.Instance) {
		if isQueued(i) && i.Run != described {
			described = i.Run
			p.Clear()
			for _, line := range queueLines(ctx, cl, i) {
				a.PrintNote("%s: %s", i.Name, line)
			}
		}
		showProgress(a, p, i)
	}
}

// showProgress shows stateText, or a progress bar on a terminal during a pull or a move. The wait for the scheduler
// isn't shown, because each new run has this short wait.
func showProgress(a *cli.App, p *output.Progress, i *model.Instance) {
	if i.Reason == model.ReasonWaitingForPlacement {
		return
	}
	if run := i.LatestRun; run != nil && run.PullPercent != nil && p.IsLive {
		p.Show(i.Name + ": " + output.Bar(*run.PullPercent) + " " + i.Message)
		return
	}
	p.ShowState(i.Reason, a.Sprintf("%s", stateText(i)))
}
