package workload

import (
	"context"
	"reflect"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/model"
)

const pullUsage = "update to the current version of the image (keeps the data and home directories)"

func instanceStartCommand(a *cli.App) *cobra.Command {
	var options client.StartOptions
	var flags changeFlags
	start := func(cl *client.Client, ctx context.Context, ref string) (*model.Instance, error) {
		change, err := flags.request(a)
		if err == nil && !reflect.ValueOf(*change).IsZero() {
			ref, err = changeBeforeStart(ctx, cl, ref, change)
		}
		if err != nil {
			return nil, err
		}
		return cl.StartInstanceWith(ctx, ref, options)
	}
	c := &cobra.Command{
		Use:   "start NAME...",
		Short: "Start a stopped instance, or repeat a job, with its files",
		Long: `Starts instances and jobs that have stopped or failed, with the files on their volumes. A
job runs its command again; of an array, the failed and cancelled jobs do. All flags
of berth set work here too, and change the settings first.

If no GPU is free, the run waits in the queue; berth get shows why. If another node
lets it start much sooner, its volume moves there; --wait shows the progress.

--fresh-volume starts with an empty volume. A job gets its uploaded files again. The old
volume is detached; berth volume ls shows it until its storage policy deletes it. If the
volume is lost or its node is unreachable, see berth volume restore first.

An instance keeps the image that it was created with. --pull updates it, and keeps the data
and home directories. --fresh-root resets the root filesystem, for example after a broken
upgrade of packages, and keeps only the data directory. Both move all other changes to
/.berth/previous. Jobs and gangs always start with the files of the image.`,
		Example: `  berth start nb --wait
  berth start train --memory 64GiB`,
	}
	flags.addFlags(c)
	c.Flags().VisitAll(func(f *pflag.Flag) { f.Hidden = true })
	c.Flags().BoolVar(&options.FreshVolume, "fresh-volume", false, "start with an empty volume; the old volume is detached")
	c.Flags().BoolVar(&options.FreshRoot, "fresh-root", false, "start with the image's files; the data directory stays")
	c.Flags().BoolVar(&options.Pull, "pull", false, pullUsage)
	return instanceActionCommand(a, *c, instanceAction{apply: start, targetPhase: "running"})
}

// changeBeforeStart changes an instance that has ended, or an array, and returns its id.
func changeBeforeStart(ctx context.Context, cl *client.Client, ref string, change *model.UpdateInstanceRequest) (id string, err error) {
	inst, err := cl.Instances.Get(ctx, ref)
	if err != nil {
		return "", err
	}
	if inst.JobArray == nil && inst.Desired == model.DesiredRunning && (inst.Status == model.StatusPending || inst.Status == model.StatusRunning) {
		return "", model.Errorf(model.CodeConflict, "%s hasn't ended, it %s; berth set %s changes its settings, and berth restart %[3]s starts it again",
			inst.Name, inst.DescribeStatus(inst.LatestRun), ref)
	}
	_, err = cl.Instances.Update(ctx, inst.ID, change, 0)
	return inst.ID, err
}
