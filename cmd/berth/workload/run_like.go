package workload

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/model"
)

// runLike implements berth run --like. The server creates the new job from an existing one, so berth.yaml isn't read.
func (r *runFlags) runLike(
	ctx context.Context, a *cli.App, c *cobra.Command, cl *client.Client, name string, command []string,
) error {
	// Without berth.yaml, there is nothing to merge, so r.request holds only the flags.
	if name != "" && r.request.Name != "" {
		return nameTwiceError(name, r.request.Name)
	}

	// Reject flags for settings that are always copied from the original job.
	allowed := []string{
		"like", "name", "dry-run", "detach", "timeout", "cancel-on-exit", "image", "array", "sweep", "budget", "access",
	}
	for _, o := range model.OptionsOf(&model.ResourceRequest{}) {
		allowed = append(allowed, o.Flag)
	}

	var rejected []string
	a.VisitTypedFlags(c, func(flag *pflag.Flag, _ string) {
		if !slices.Contains(allowed, flag.Name) {
			rejected = append(rejected, "--"+flag.Name)
		}
	})
	if len(rejected) > 0 {
		return cli.Usagef("can't combine --like with %s", strings.Join(rejected, " or ")).
			Advise("With --like, you can only change the command, image, resources, access and array or sweep settings")
	}

	original, err := findJob(ctx, cl, r.like)
	if err != nil {
		return err
	}

	// The new job is private, except as far as --access shares it.
	var access model.UpdateInstanceRequest
	if err := r.access.applyToChange(&access); err != nil {
		return err
	}

	implyOneGPU(&r.request.Resources)
	request := model.AgainRequest{
		Name:      cmp.Or(name, r.request.Name),
		Image:     r.request.Image,
		Command:   programArguments(command),
		Resources: r.request.Resources,
		Budget:    r.array.budget,
		DryRun:    r.dryRun,

		ResultsAccess: access.ResultsAccess,
		WebAccess:     access.WebAccess,
		PortAccess:    access.PortAccess,
	}
	if access.WebUsers != nil {
		request.WebUsers = *access.WebUsers
	}

	// Apply the array and sweep flags on top of the original job's array settings.
	spec := &model.ArraySpec{}
	if original.JobArray != nil {
		spec = &original.JobArray.ArraySpec
	}
	request.JobArray = r.array.applyTo(spec)

	// Warn if a new sweep parameter is used with the original command, which can't have a placeholder for it.
	for _, p := range r.array.sweep {
		known := slices.ContainsFunc(spec.Sweep, func(o model.SweepParameter) bool { return o.Name == p.Name })
		if len(command) == 0 && !known {
			a.PrintNote("warning: %s has no parameter %s, so tasks will repeat the same work unless they read $%s",
				original.Name, p.Name, model.SweepVariable(p.Name))
		}
	}

	// Create the job through the canceler, so that --cancel-on-exit applies to it.
	job, err := r.canceler.track(ctx, func(ctx context.Context) (*model.Instance, error) {
		return cl.Instances.DoWith(ctx, original.ID, "again", request)
	})
	if err != nil {
		return err
	}

	if r.dryRun {
		return printPlacementPlan(ctx, a, cl, job)
	}
	return r.follow(ctx, a, cl, job)
}
