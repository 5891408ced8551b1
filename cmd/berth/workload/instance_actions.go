package workload

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/internal/words"
	"berth/model"
)

// instanceAction describes a command that changes the state of instances: berth start, stop, restart or rm.
type instanceAction struct {
	apply       actionFunc
	targetPhase string // the state that the action leads to and --wait waits for: "running", "stopped" or "deleted"

	// prepare, if not nil, is called once with all names, before anything is checked or changed.
	prepare func(ctx context.Context, cl *client.Client, refs []string) error

	// confirmVerb is the verb for the confirmation prompt, such as "Stop". It's set only for actions that kill an
	// instance's processes. See confirmAction for when the prompt appears.
	confirmVerb string
}

// actionFunc sends an action's request. The client is the first parameter, so that method expressions such as
// (*client.Client).StopInstance have this type.
type actionFunc func(cl *client.Client, ctx context.Context, ref string) (*model.Instance, error)

// applyAction applies an action to each instance in turn, waits for it if --wait was given, and prints the result.
func applyAction(ctx context.Context, a *cli.App, cl *client.Client, refs []string, act instanceAction,
	w waitFlags) error {
	apply := func(ref string) error {
		inst, err := act.apply(cl, ctx, ref)
		if err != nil {
			return err
		}
		defer noteActiveJobs(a, inst)

		if w.enabled {
			// Wait by ID, because a deleted instance's name may already have been reused.
			latest, err := waitForAction(ctx, a, cl, inst.ID, act.targetPhase, cmp.Or(w.timeout, client.NoTimeout))
			if err != nil {
				return err
			}
			if act.targetPhase == "deleted" {
				return a.PrintResult(inst, inst.Ref(), "%s deleted", inst.Name)
			}
			inst = latest
		}
		if err := printState(ctx, a, cl, inst); err != nil {
			return err
		}

		if inst.IsService && inst.Desired == model.DesiredStopped && a.IsForPeople() {
			a.PrintNote("  Requests won't wake it until it's started again.")
		}
		return nil
	}

	if act.targetPhase == "running" && len(refs) > 1 {
		return startInOrder(ctx, cl, refs, apply) // dependencies first
	}
	return cli.ForEach(ctx, refs, apply)
}

// instanceActionCommand completes c, which has only its help text and own flags, into a command that runs act.
func instanceActionCommand(a *cli.App, c cobra.Command, act instanceAction) *cobra.Command {
	var w waitFlags
	c.RunE = a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
		if act.prepare != nil {
			if err := act.prepare(c.Context(), cl, args); err != nil {
				return err
			}
		}

		// Stopping and deleting do what they can, as in Docker. A start must work for every name.
		if act.targetPhase == "running" {
			if err := checkStarts(c.Context(), cl, args, act.apply); err != nil {
				return err
			}
		}

		if act.confirmVerb != "" && !a.Yes && a.IsInteractive() {
			if err := confirmAction(c.Context(), a, cl, args, act); err != nil {
				return err
			}
		}

		if act.targetPhase == "running" {
			if err := confirmReruns(c.Context(), a, cl, args); err != nil {
				return err
			}
		}
		return applyAction(c.Context(), a, cl, args, act, w)
	})

	w.addFlags(&c, act.targetPhase)
	if act.confirmVerb != "" {
		a.WithYesFlag(&c)
	}
	return &c
}

func instanceStopCommand(a *cli.App) *cobra.Command {
	return instanceActionCommand(a, cobra.Command{
		Use:   "stop NAME...",
		Short: "Stop instances or cancel jobs",
		Long: `Stop instances or cancel jobs. Volumes are kept for the next start.

Processes get SIGTERM, then SIGKILL after the template's grace period. A canceled job
leaves the queue and isn't retried.

Requests don't wake a stopped service. To free its GPUs only until the next request,
use berth sleep.`,
		Example: `  berth stop demo --wait`,
	}, instanceAction{apply: (*client.Client).StopInstance, targetPhase: "stopped", confirmVerb: "Stop"})
}

func serviceSleepCommand(a *cli.App) *cobra.Command {
	return instanceActionCommand(a, cobra.Command{
		Use:   "sleep NAME...",
		Short: "Put services to sleep until their next request",
		Long: `Put services to sleep now, instead of waiting for their idle timeout. Open requests get
up to ten minutes to finish. The next request wakes a service again.

To keep requests from waking a service, use berth stop.`,
		Example: `  berth sleep qwen --wait`,
	}, instanceAction{apply: (*client.Client).SleepService, targetPhase: "stopped"})
}

func instanceRestartCommand(a *cli.App) *cobra.Command {
	var pull bool
	restart := func(cl *client.Client, ctx context.Context, ref string) (*model.Instance, error) {
		if pull {
			return cl.UpdateImage(ctx, ref)
		}
		return cl.RestartInstance(ctx, ref)
	}

	c := instanceActionCommand(a, cobra.Command{
		Use:   "restart NAME...",
		Short: "Restart instances",
		Long: `Stop instances and start them again. An instance keeps its node and GPUs, unless it now
needs more GPUs or no longer fits there.

For an array, this restarts the running tasks and reruns the failed and canceled ones.
As with berth start, you're asked before a job that succeeded runs again.`,
		Example: `  berth restart demo --wait`,
	}, instanceAction{apply: restart, targetPhase: "running", confirmVerb: "Restart"})
	c.Flags().BoolVar(&pull, "pull", false, pullUsage)
	return c
}

// confirmAction asks for confirmation before changing another user's instance, and before deleting a running instance
// or an array.
func confirmAction(ctx context.Context, a *cli.App, cl *client.Client, refs []string, act instanceAction) error {
	me, err := cl.Identity(ctx)
	if err != nil {
		return err
	}

	for _, ref := range refs {
		inst, err := cl.Instances.Get(ctx, ref)
		if model.CodeOf(err) == model.CodeNotFound {
			continue // the action itself will report this
		}
		if err != nil {
			return err
		}

		own := inst.Owner == me.User
		losesWork := act.targetPhase == "deleted" && (inst.Status == model.StatusRunning || inst.JobArray != nil || inst.IsTask())
		if own && !losesWork {
			continue
		}

		// Build a prompt such as "nb belongs to anna and is running. Stop it?".
		subject := inst.Name
		question := act.confirmVerb + " it?"
		if inst.IsGang() {
			subject += " (" + words.Count(len(inst.GangRanks), "rank") + ")"
		}
		if inst.JobArray != nil && act.targetPhase == "deleted" {
			question = "Delete it and the results of all its tasks?"
		}
		if inst.IsTask() && act.targetPhase == "deleted" {
			question = "Delete it and its results?"
		}
		if !own {
			subject += " belongs to " + inst.Owner + " and"
		}

		if err := a.Confirm("%s %s. %s", subject, statusPhrase(inst), question); err != nil {
			return err
		}
	}
	return nil
}
