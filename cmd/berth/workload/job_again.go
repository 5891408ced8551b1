package workload

import (
	"cmp"
	"reflect"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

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
			request.Command, request.JobArray, request.Budget = programArguments(command), s.array.over(job.JobArray), s.array.budget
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

// over returns the spec of an array, changed by the flags; nil: the flags change nothing. old is nil for a single job.
func (f *arrayFlags) over(old *model.Array) *model.ArraySpec {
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

// rerunJob is "berth job submit --again": it changes a job that has ended, and starts the same job.
func rerunJob(a *cli.App, c *cobra.Command, cl *client.Client, s *submitFlags, args []string) error {
	args, command := splitCommand(c, args)
	name := cmp.Or(strings.Join(args, " "), s.request.Name)
	if len(args) > 1 || name == "" {
		return cli.Usagef("--again takes the NAME of one job: berth job ls --status FAILED shows the failed jobs")
	}
	change, err := s.changeOfJob(a, c, name, len(command) > 0)
	if err != nil {
		return err
	}
	job, err := findJob(c.Context(), cl, name)
	if err != nil {
		return err
	}
	if job.JobArray == nil && (job.Status == model.StatusPending || job.Status == model.StatusRunning) {
		return model.Errorf(model.CodeConflict,
			"job %s hasn't ended, it %s; berth set %s changes its settings, and berth restart %s starts it again",
			job.Name, job.DescribeStatus(job.LatestRun), job.Name, job.Name)
	}
	if !reflect.ValueOf(*change).IsZero() { // a member of an array can start again, but can't change
		if _, err := cl.Instances.Update(c.Context(), job.ID, change, 0); err != nil {
			return err
		}
	}
	if job, err = cl.StartInstance(c.Context(), job.ID); err != nil {
		return err
	}
	s.wait.skipsEarlierRuns = true
	return s.followJob(c.Context(), a, cl, job)
}

// changeOfJob returns the change that the flags of --again ask for. Flags that berth set doesn't have are an error.
func (s *submitFlags) changeOfJob(a *cli.App, c *cobra.Command, name string, hasCommand bool) (*model.UpdateInstanceRequest, error) {
	var fixed []string
	changeable := instanceSetCommand(a).Flags()
	a.VisitTypedFlags(c, func(flag *pflag.Flag, _ string) {
		if changeable.Lookup(flag.Name) == nil && !slices.Contains([]string{"again", "retries", "wait", "logs", "timeout"}, flag.Name) {
			fixed = append(fixed, "--"+flag.Name)
		}
	})
	if hasCommand {
		fixed = append(fixed, "the command")
	}
	switch {
	case len(fixed) > 0:
		return nil, cli.Usagef(
			"--again runs %s with the image, the command and the files that it has: leave out %s, or submit a job with another name",
			name, strings.Join(fixed, " and "))
	case s.wait.logs && a.IsMachineReadable():
		return nil, cli.Usagef("--logs and -o %s can't be combined", a.Format)
	}
	if err := cmp.Or(s.complete(a), s.mergeRetries(c)); err != nil {
		return nil, err
	}
	r := &s.request
	change := &model.UpdateInstanceRequest{Resources: r.Resources, Spec: r.Spec, PolicyRequest: r.PolicyRequest, Budget: s.array.budget}
	if c.Flags().Changed("description") {
		change.Description = model.Some(r.Description)
	}
	if c.Flags().Changed("after") {
		change.After = &r.After
	}
	if c.Flags().Changed("project") {
		change.Project = model.Some(r.Project)
	}
	return change, nil
}
