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
