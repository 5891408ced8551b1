package workload

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/cmd/berth/quantity"
	"berth/model"
)

func instanceSetCommand(a *cli.App) *cobra.Command {
	var change model.UpdateInstanceRequest
	var description, project *string
	var after []model.Dependency
	var env envFlags
	c := &cobra.Command{
		Use:   "set NAME [flags]",
		Short: "Change the resources, the time limits or other settings of an instance or a job",
		Long: `Changes settings of an instance or a job, and says when each change applies. All files
stay. The members of a gang or an array change together.

A run that still waits gets all changes, and keeps its place in the queue. An active run
gets the time limits, the priority, --preemptible, the name, --page and the policies at
once, and the resources, the environment and the other settings at the next start. A
run that got its GPUs only because it ends early gets no longer --max-duration while the
run that it has passed still waits. An instance with a volume stays on the node of the
volume, so this node must have the new resources.

The image, the command, the ports and the shares can't be changed: berth up --recreate
replaces the instance and keeps the files. berth instance extend changes the time of the
deletion.`,
		Example: `  berth instance set nb --gpus 2 --memory 32GiB --idle-timeout 2h
  berth instance set train --max-duration 12h
  berth instance set nb --page members --name paper
  berth instance set nb --visitors bob,carl`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) (err error) {
			change.Description = model.Optional[string]{Set: description != nil, Value: description}
			change.Project = model.Optional[string]{Set: project != nil, Value: project}
			if after != nil {
				change.After = &after
			}
			if change.Env, err = env.read(a); err != nil {
				return err
			}
			if reflect.ValueOf(change).IsZero() {
				return cli.Usagef("nothing to change: berth instance set --help lists the flags")
			}
			implyOneGPU(&change.Resources)
			inst, err := cl.Instances.Update(c.Context(), args[0], change, 0)
			if err != nil {
				return err
			}
			if change.After != nil && inst.Status == model.StatusPending {
				return printState(c.Context(), a, cl, inst)
			}
			return printChange(a, c, cli.NewNameResolver(c.Context(), cl), inst)
		}),
	}
	f := c.Flags()
	f.Var(quantity.TextFlag(&change.Name), "name", "new name; the addresses of the instance's pages change with the name")
	f.Var(quantity.TextFlag(&description), "description", "description")
	f.Var(quantity.TextFlag(&project), "project", "title or id of the project, or an empty text for none")
	addVisitorsFlag(c, &change.Visitors)
	addAfterFlag(c, &after)
	addBudgetFlag(c, &change.Budget)
	env.addFlags(c)
	addChangeableFlags(c, &change)
	return c
}

// addVisitorsFlag adds --visitors. Without the flag, the list stays nil.
func addVisitorsFlag(c *cobra.Command, visitors **[]string) {
	c.Flags().Func("visitors", "`members` who may open the pages of the instance, such as bob,carl; replaces the list; an empty text: nobody", func(text string) error {
		earlier := cmp.Or(*visitors, &[]string{}) // not nil, which would be null in JSON
		*visitors = new(append(*earlier, strings.FieldsFunc(text, func(c rune) bool { return c == ',' })...))
		return nil
	})
}

// addChangeableFlags adds a flag for each option that can change in an existing instance.
func addChangeableFlags(c *cobra.Command, change *model.UpdateInstanceRequest) {
	var fixed []string
	for _, field := range model.InstanceFields {
		if !field.CanChange {
			fixed = append(fixed, field.Flag)
		}
	}
	for _, layer := range []any{&change.Resources, &change.Spec, &change.PolicyRequest} {
		addOptionFlags(c, layer, fixed...)
	}
}

// printChange says which of the typed flags apply now, and what waits for the next start.
func printChange(a *cli.App, c *cobra.Command, n *cli.NameResolver, inst *model.Instance) error {
	text, run := inst.Name+" changed", inst.LatestRun
	if inst.IsGang() {
		text += fmt.Sprintf(", with all %d members", len(inst.GangMembers))
	} else if inst.Size > 0 {
		text += fmt.Sprintf(", with all %d members of its gang", inst.Size)
	}
	if inst.JobArray != nil && !inst.JobArray.HasEnded() {
		text += "; members that wait have the new settings, and members that run get only the time limits and the priority"
	}
	if run != nil && run.Phase == model.PhasePending {
		text += "; its waiting run has the new settings, and keeps its place in the queue"
	}
	if err := a.PrintResult(inst, inst.Name, "%s", text); err != nil || !a.IsForPeople() || run == nil || !run.Phase.IsActive() {
		return err
	}
	var now []string
	a.VisitTypedFlags(c, func(flag *pflag.Flag, value string) {
		isLater := slices.ContainsFunc(inst.NextStart, func(later model.Change) bool { return later.Flag == flag.Name })
		if !isLater && !strings.HasPrefix(flag.Name, "env") { // the values of variables may be secret
			now = append(now, flag.Name+" "+value)
		}
	})
	if len(now) > 0 {
		a.PrintLine("  now: %s", strings.Join(now, ", "))
	}
	if later := nextStartText(inst); later != "" {
		a.PrintLine("  at the next start: %s", n.InWorkspace(inst.Workspace, later))
	}
	return nil
}

// nextStartText returns the settings that the active run of an instance doesn't have, and how to start the instance again.
func nextStartText(i *model.Instance) string {
	if len(i.NextStart) == 0 {
		return ""
	}
	restart := "berth restart " + i.JobName()
	return strings.Join(output.Map(i.NextStart, changeText), ", ") + "; to end its programs and start it again with its files: " + restart
}

func idleTimeoutText(i *model.Instance) string {
	if i.ChangeableOptions == nil || i.IdleTimeout == nil {
		return ""
	}
	return quantity.FormatExactDuration(time.Duration(*i.IdleTimeout) * time.Second)
}

// submitAgain changes a job that has ended, and starts the job.
func submitAgain(a *cli.App, c *cobra.Command, cl *client.Client, s *submitFlags, args []string) error {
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
		return model.Errorf(model.CodeConflict, "job %s hasn't ended, it %s; berth set %s changes its settings, and berth restart %s starts it again", job.Name, job.DescribeStatus(job.LatestRun), job.Name, job.Name)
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
		return nil, cli.Usagef("--again runs %s with the image, the command and the files that it has: leave out %s, or submit a job with another name", name, strings.Join(fixed, " and "))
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

func instanceExtendCommand(a *cli.App) *cobra.Command {
	var by *time.Duration
	var until string
	var never bool
	c := &cobra.Command{
		Use:   "extend NAME (--by DURATION | --until TIME | --never)",
		Short: "Change when an instance is deleted automatically",
		Long: `Changes the time at which an instance is deleted automatically, or sets one. --by adds
to the current time of deletion, or to the current time if there is none. --until
takes a time that ends in Z (UTC) or in an offset such as +01:00.`,
		Example: `  berth instance extend demo --by 4h
  berth instance extend demo --until 2026-01-31T18:00:00Z
  berth instance extend demo --never`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			inst, err := extendInstance(c.Context(), cl, args[0], by, until, never)
			if err != nil {
				return err
			}
			text := "won't be deleted automatically"
			if !inst.ToBeDeletedAt.IsZero() {
				text = "will be deleted at " + quantity.FormatTimeAndRemaining(inst.ToBeDeletedAt)
			}
			return a.PrintResult(inst, inst.Name, "%s %s", inst.Name, text)
		}),
	}
	c.Flags().Var(quantity.DurationFlag(&by), "by", "delete this much later, such as 4h or 7d")
	c.Flags().StringVar(&until, "until", "", "delete at this time, such as 2026-01-31T18:00:00Z or 2026-01-31T19:00:00+01:00")
	c.Flags().BoolVar(&never, "never", false, "never delete automatically")
	return c
}

// extendInstance sets the time of deletion that the flags of extend ask for. Exactly one flag must be set.
func extendInstance(ctx context.Context, cl *client.Client, ref string, by *time.Duration, until string, never bool) (*model.Instance, error) {
	flagsSet := 0
	for _, on := range []bool{by != nil, until != "", never} {
		if on {
			flagsSet++
		}
	}
	if flagsSet != 1 {
		return nil, cli.Usagef("one of --by DURATION, --until TIME and --never is required")
	}
	if by != nil {
		return postponeDeletion(ctx, cl, ref, *by)
	}
	change := model.UpdateInstanceRequest{ToBeDeletedAt: model.Optional[time.Time]{Set: true}}
	if until != "" {
		at, err := model.ParseTime("--until", until)
		if err != nil {
			return nil, err
		}
		change.ToBeDeletedAt.Value = &at
	} else if inst, err := cl.Instances.Get(ctx, ref); err != nil {
		return nil, err
	} else if inst.Kind == model.KindJob { // otherwise the retention would delete the job
		change.Keep = new(true)
	}
	return cl.Instances.Update(ctx, ref, change, 0)
}

// postponeDeletion adds to the time of deletion. If the instance changes between the read and the write,
// postponeDeletion begins again, so that no extension by another person is lost.
func postponeDeletion(ctx context.Context, cl *client.Client, ref string, by time.Duration) (*model.Instance, error) {
	const maxAttempts = 10
	for attempt := 1; ; attempt++ {
		inst, err := cl.Instances.Get(ctx, ref)
		if err != nil {
			return nil, err
		}
		from := time.Now().UTC().Truncate(time.Second)
		if inst.DeletionTime().After(from) {
			from = inst.DeletionTime()
		}
		inst, err = cl.Instances.Update(ctx, inst.ID, model.UpdateInstanceRequest{ToBeDeletedAt: model.Some(from.Add(by))}, inst.ModifyIndex)
		if model.CodeOf(err) != model.CodeVersionMismatch || attempt == maxAttempts {
			return inst, err
		}
	}
}
