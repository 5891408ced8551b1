package workload

import (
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

func instanceWaitCommand(a *cli.App) *cobra.Command {
	phase := "running"
	var timeout time.Duration
	c := &cobra.Command{
		Use:   "wait NAME",
		Short: "Wait until an instance is running, stopped or deleted",
		Long: `Waits until an instance is running, stopped or deleted, and shows the progress on
standard error. The exit code is 5 if the instance can't reach this state, for example
because it has failed, and 6 after the timeout.`,
		Example: `  berth instance wait demo
  berth instance wait demo --for stopped --timeout 30s`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			inst, err := waitForInstance(c.Context(), a, cl, args[0], phase, timeout)
			switch {
			case err != nil:
				return err
			case inst == nil:
				a.PrintLine("%s deleted", args[0])
				return nil
			case phase == "deleted":
				return a.PrintResult(inst, inst.Name, "%s deleted", inst.Name)
			}
			return printState(c.Context(), a, cl, inst)
		}),
	}
	c.Flags().Var(quantity.WordFlag(&phase, "running", "stopped", "deleted"), "for", "state to wait for: running, stopped, deleted")
	c.Flags().DurationVar(&timeout, "timeout", defaultWait, "timeout")
	return c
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
	inst, err := waitBeyondArrival(ctx, cl, ref, phase, timeout, followProgress(ctx, a, cl, p))
	if ctx.Err() != nil {
		return nil, fmt.Errorf("interrupted: the operation on %s continues in the background", ref)
	}
	if model.CodeOf(err) == model.CodeConflict {
		p.Clear()
		printLastOutput(ctx, a, cl, ref)
	}
	return inst, err
}

// waitBeyondArrival is Client.Wait. But the default timeout begins again if a volume was on its way, which can take hours.
func waitBeyondArrival(ctx context.Context, cl *client.Client, ref, phase string, timeout time.Duration, show func(*model.Instance)) (*model.Instance, error) {
	for {
		wasArriving := false
		inst, err := cl.Wait(ctx, ref, phase, timeout, func(i *model.Instance) {
			wasArriving = wasArriving || i.Reason == model.ReasonVolumeArriving
			show(i)
		})
		if model.CodeOf(err) != model.CodeUnavailable || !wasArriving || timeout != defaultWait {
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
