package workload

import (
	"slices"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/model"
)

func jobAgainCommand(a *cli.App) *cobra.Command {
	var request model.AgainRequest
	s := &submitFlags{}
	c := &cobra.Command{
		Use:   "again NAME [-- COMMAND [ARGUMENT...]]",
		Short: "Submit a new job like an existing one, with another command, other values or other resources",
		Long: `Submits a new job with the image, the uploaded code and the settings of the job NAME.
NAME keeps its results. NAME may be an array, or one member of an array. --sweep replaces
the values of one parameter, and the other parameters stay.

The server keeps uploaded code for up to 14 days after the start of a job. To run NAME
itself once more, with the files on its disk, use berth job submit NAME --again.`,
		Example: `  berth job again grid --sweep lr=2e-4,3e-4,4e-4
  berth job again train --name train-long --gpus 2 -- python train.py --epochs 24
  berth job again grid_7 --dry-run`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			args, command := splitCommand(c, args)
			if len(args) != 1 {
				return cli.Usagef("%s takes one NAME: put -- before the job's command", c.CommandPath())
			}
			job, err := findJob(c.Context(), cl, args[0])
			if err != nil {
				return err
			}
			implyOneGPU(&request.Resources)
			request.Command = programArguments(command)
			request.JobArray = s.array.applyTo(job.JobArray)
			request.Budget = s.array.budget
			inst, err := cl.Instances.DoWith(c.Context(), job.ID, "again", request)
			if err != nil {
				return err
			}
			if request.DryRun {
				return printPlacementPlan(c.Context(), a, cl, inst)
			}
			return s.followJob(c.Context(), a, cl, inst)
		}),
	}
	c.Flags().StringVar(&request.Name, "name", "", "name of the new job (default: NAME with the next free number)")
	c.Flags().BoolVar(&request.DryRun, "dry-run", false, "create nothing, and show the place and the price")
	addOptionFlags(c, &request.Resources)
	s.array.addFlags(c)
	s.wait.addFlags(c)
	return c
}

// applyTo returns the spec of an array, changed by the flags; nil: the flags change nothing. old is nil for a single job.
func (f *arrayFlags) applyTo(old *model.Array) *model.ArraySpec {
	if f.indexes == nil && f.sweep == nil {
		return nil
	}
	spec := &model.ArraySpec{}
	if old != nil {
		*spec = old.ArraySpec
	}
	if f.indexes != nil {
		spec.Indexes = *f.indexes
	}
	for _, p := range f.sweep {
		if at := slices.IndexFunc(spec.Sweep, func(o model.SweepParameter) bool { return o.Name == p.Name }); at >= 0 {
			spec.Sweep[at] = p
		} else {
			spec.Sweep = append(spec.Sweep, p)
		}
	}
	return spec
}
