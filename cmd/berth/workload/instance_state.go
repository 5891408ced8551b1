package workload

import (
	"context"
	"time"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/model"
)

// printState prints an instance's status. In human-readable output, it adds the price and addresses.
func printState(ctx context.Context, a *cli.App, cl *client.Client, inst *model.Instance) error {
	inst = awaitScheduler(ctx, cl, inst)
	n := cli.NewNameResolver(ctx, cl)
	status := n.About(inst, briefStateText(inst))
	if err := a.PrintResult(inst, inst.Ref(), "%s", status); err != nil {
		return err
	}
	if !a.IsForPeople() {
		return nil
	}

	printAdvice(a, n, inst)
	if inst.Desired == model.DesiredRunning {
		printPrice(a, inst.Price)
	}

	// List the changes that need a restart, unless the instance is stopped or a restart is already under way.
	restartPending := inst.NextRun != ""
	if changes := nextStartText(inst); changes != "" && inst.Desired == model.DesiredRunning && !restartPending {
		a.PrintLine("  at next start: %s", n.About(inst, changes))
	}

	printQueueLines(ctx, a, cl, inst)
	for _, line := range accessLines(ctx, cl, inst) {
		a.PrintLine("  %s", n.About(inst, line))
	}
	return nil
}

// stateText returns an instance's status and message as a sentence, such as "nb is running".
func stateText(i *model.Instance) string { return i.Name + " " + i.DescribeStatus(i.LatestRun) }

// briefStateText is like stateText, but leaves out the advice, which belongs on its own line.
func briefStateText(i *model.Instance) string {
	brief := *i
	brief.Message = i.Text().Brief()
	return stateText(&brief)
}

func printAdvice(a *cli.App, n *cli.NameResolver, i *model.Instance) {
	if advice := i.Text().Advice; advice != "" && a.IsForPeople() {
		a.PrintLine("  %s", n.About(i, advice))
	}
}

// statusPhrase returns the status without its message, such as "is running".
func statusPhrase(i *model.Instance) string {
	bare := *i
	bare.Message = ""
	return bare.DescribeStatus(i.LatestRun)
}

// schedulerTimeout is how long a command waits for the scheduler, which normally takes about 10 ms.
const schedulerTimeout = 2 * time.Second

// awaitScheduler waits until the scheduler has either assigned an instance's run to a node or reported why the run has
// to wait. It returns the instance's latest state, even if the wait fails or times out.
func awaitScheduler(ctx context.Context, cl *client.Client, inst *model.Instance) *model.Instance {
	if inst.Reason != model.ReasonWaitingForPlacement {
		return inst
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	// Wait for "running", but give up as soon as an update shows that the scheduler has looked at the run.
	running, err := cl.Wait(ctx, inst.ID, "running", schedulerTimeout, func(next *model.Instance) {
		inst = next
		if next.Reason != model.ReasonWaitingForPlacement {
			cancel()
		}
	})
	if err != nil {
		return inst // the command itself succeeded, so a slightly outdated state is fine
	}
	return running
}
