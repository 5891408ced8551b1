package workload

import (
	"context"
	"reflect"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/model"
)

const pullUsage = "pull the latest version of the image (keeps the data and home directories)"

func instanceStartCommand(a *cli.App) *cobra.Command {
	var options client.StartOptions
	var flags changeFlags
	var change *model.UpdateInstanceRequest
	prepare := func(ctx context.Context, cl *client.Client, refs []string) (err error) {
		change, err = flags.request(a)
		if err != nil || !options.FreshVolume {
			return err
		}

		for _, ref := range refs {
			if err := confirmSecondCopy(ctx, a, cl, ref); err != nil {
				return err
			}
		}
		return nil
	}

	start := func(cl *client.Client, ctx context.Context, ref string) (_ *model.Instance, err error) {
		if !reflect.ValueOf(*change).IsZero() { // the user also passed flags of berth set
			ref, err = changeBeforeStart(ctx, cl, ref, change)
			if err != nil {
				return nil, err
			}
		}
		return cl.StartInstanceWith(ctx, ref, options)
	}

	c := &cobra.Command{
		Use:   "start NAME...",
		Short: "Start a stopped instance or rerun a job",
		Long: `Start stopped or failed instances and jobs with their existing files. A job runs its
command again, and an array reruns its failed and canceled tasks. To change settings
first, add any flag from berth set. Jobs start in dependency order (see --after). If one
of them can't be changed or started, none is.

Rerunning a job that succeeded can overwrite its results, so berth asks first, unless its
inputs are stale or you name several jobs of one pipeline. In a script, add --yes. To keep
the results, submit a new job with berth run --like NAME.

If no GPU is free, the run is queued (see berth get). If it can start much sooner on
another node, its volume moves there. Add --wait to see the progress.

--fresh-volume starts with an empty volume, and a job gets its uploaded files again. The
old volume is detached and kept according to its storage policy. By default, a job's stays
among its results until the job is deleted. If the volume is lost or its node is
unreachable, try berth volume restore first.

An instance keeps the image it was created with. --pull updates the image and keeps the
data and home directories. --fresh-root resets the root filesystem, e.g. after a broken
package upgrade, and keeps only the data directory. Both move your other changes to
/.berth/previous.

A job keeps its changes too, such as /output and its home directory. For a clean start,
submit a new job with berth run --like NAME.`,
		Example: `  berth start nb --wait
  berth start train --memory 64GiB`,
	}

	// Accept all the flags of berth set, but keep them out of the help.
	flags.addFlags(c)
	c.Flags().VisitAll(func(f *pflag.Flag) { f.Hidden = true })

	c.Flags().BoolVar(&options.FreshVolume, "fresh-volume", false, "start with an empty volume (detaches the old one)")
	c.Flags().BoolVar(&options.FreshRoot, "fresh-root", false, "reset the root filesystem (keeps the data directory)")
	c.Flags().BoolVar(&options.Pull, "pull", false, pullUsage)
	a.WithYesFlag(c)
	return instanceActionCommand(a, *c, instanceAction{prepare: prepare, apply: start, targetPhase: "running"})
}

// confirmSecondCopy asks for confirmation before giving an instance a fresh volume while it may still be running on an
// unreachable node.
func confirmSecondCopy(ctx context.Context, a *cli.App, cl *client.Client, ref string) error {
	inst, err := cl.Instances.Get(ctx, ref)
	if err != nil {
		return err
	}
	if a.Yes || inst.MayBeRunningOn == "" {
		return nil
	}

	effect := inst.Name + " may still be running on unreachable node " + inst.MayBeRunningOn +
		", so two copies could run, and both would be billed"
	return a.ConfirmEffects([]string{effect}, "Continue without that node?")
}

// changeBeforeStart applies change to an instance and returns its ID. It fails if the instance has already been
// started, unless it's an array.
func changeBeforeStart(ctx context.Context, cl *client.Client, ref string,
	change *model.UpdateInstanceRequest) (id string, err error) {
	inst, err := cl.Instances.Get(ctx, ref)
	if err != nil {
		return "", err
	}

	active := inst.Status == model.StatusPending || inst.Status == model.StatusRunning
	if inst.JobArray == nil && inst.Desired == model.DesiredRunning && active {
		status := strings.ToLower(string(inst.Status))
		return "", model.Errorf(model.CodeConflict, "%s is already %s", inst.Name, status).
			Advise("To change its settings: `berth set %s`", ref).
			Advise("To restart it: `berth restart %s`", ref)
	}

	_, err = cl.Instances.Update(ctx, inst.ID, change, 0 /* ifIndex */)
	return inst.ID, err
}
