package workload

import (
	"cmp"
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
	"berth/internal/words"
	"berth/model"
)

func instanceSetCommand(a *cli.App) *cobra.Command {
	var flags changeFlags
	c := &cobra.Command{
		Use:   "set NAME [flags]",
		Short: "Change the resources, the time limits or other settings of an instance or a job",
		Long: `Changes settings of an instance or a job, and says when each change applies. All files
stay. The jobs of a gang or an array change together.

A run that still waits gets all changes, and keeps its place in the queue. An active run
gets the time limits, the priority, --preemptible, the name, --access and the policies at
once, and the resources, the environment and the other settings at the next start. A
run that got its GPUs only because it ends early gets no longer --max-duration while the
run that it has passed still waits. An instance with a volume stays on the node of the
volume, so this node must have the new resources.

The image, the command, the ports and the shares can't be changed: berth up --recreate
replaces the instance and keeps the files. berth keep postpones the deletion.`,
		Example: `  berth set nb --gpus 2 --cpus 8 --memory 32GiB --storage 200GiB --idle-timeout 2h
  berth set train --max-duration 12h
  berth set sweep --max-parallel 4
  berth set nb --name paper --access web=bob,carl
  berth set train --access results=members --priority -10 --restart on-failure:3`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			change, err := flags.request(a)
			if err != nil {
				return err
			}
			if reflect.ValueOf(*change).IsZero() {
				return cli.Usagef("nothing to change: berth set --help lists the flags")
			}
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
	flags.addFlags(c)
	return c
}

// changeFlags are the flags that change an instance.
type changeFlags struct {
	change               model.UpdateInstanceRequest
	description, project *string
	after                []model.Dependency
	access               accessFlag
	env                  envFlags
}

func (s *changeFlags) addFlags(c *cobra.Command) {
	f, change := c.Flags(), &s.change
	f.Var(quantity.TextFlag(&change.Name), "name", "new name; the addresses of the instance's pages change with the name")
	f.Var(quantity.TextFlag(&s.description), "description", "description")
	f.Var(quantity.TextFlag(&s.project), "project", "title or id of the project, or an empty text for none")
	addMaxParallelFlag(c, &change.MaxParallel)
	s.access.addFlag(c)
	addAfterFlag(c, &s.after)
	addBudgetFlag(c, &change.Budget)
	addRestartFlag(c, &change.Spec, &change.PolicyRequest)
	s.env.addFlags(c)
	addChangeableFlags(c, change)
}

// request returns the change that the flags ask for; without flags, the zero value.
func (s *changeFlags) request(a *cli.App) (_ *model.UpdateInstanceRequest, err error) {
	change := s.change
	change.Description = model.Optional[string]{Set: s.description != nil, Value: s.description}
	change.Project = model.Optional[string]{Set: s.project != nil, Value: s.project}
	if s.after != nil {
		change.After = &s.after
	}
	if err := s.access.applyToChange(&change); err != nil {
		return nil, err
	}
	implyOneGPU(&change.Resources)
	change.Env, err = s.env.read(a)
	return &change, err
}

func addMaxParallelFlag(c *cobra.Command, tasks **int) {
	c.Flags().Var(quantity.CountLimitFlag(tasks), "max-parallel",
		"how many jobs of an array may run at a time, as %N of --array; none: no limit; no running job is stopped")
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
		text += fmt.Sprintf(", with all %d jobs", len(inst.GangRanks))
	} else if inst.Size > 0 {
		text += fmt.Sprintf(", with all %d jobs of its gang", inst.Size)
	}
	if c.Flags().Changed("max-parallel") {
		text += "; " + maxParallelText(inst.JobArray)
	}
	if inst.JobArray != nil && !inst.JobArray.HasEnded() {
		text += "; jobs that wait have the new settings, and jobs that run get only the time limits and the priority"
	}
	if run != nil && run.Phase == model.PhasePending {
		text += "; its waiting run has the new settings, and keeps its place in the queue"
	}
	if err := a.PrintResult(inst, inst.Name, "%s", text); err != nil || !a.IsForPeople() {
		return err
	}
	if run == nil || !run.Phase.IsActive() {
		return nil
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
		a.PrintLine("  at the next start: %s", n.About(inst, later))
	}
	return nil
}

func maxParallelText(a *model.Array) string {
	if n := a.MaxParallel(); n > 0 {
		return fmt.Sprintf("a job starts only while fewer than %d run", n)
	}
	return "any number of jobs may run at a time"
}

// nextStartText returns the settings that the active run of an instance doesn't have, and how to start the instance again.
func nextStartText(i *model.Instance) string {
	if len(i.NextStart) == 0 {
		return ""
	}
	restart := "berth restart " + i.JobName()
	return strings.Join(output.Map(i.NextStart, changeText), ", ") + "; to end its programs and start it again with its files: " + restart
}

// changeText describes a change, such as "idle-timeout 1h → 2h" or "env LR".
func changeText(c model.Change) string {
	if c.Item != "" {
		return c.Flag + " " + c.Item
	}
	unit := ""
	for _, o := range model.OptionsOf(&model.CreateInstanceRequest{}) {
		if o.Flag == c.Flag {
			unit = o.Unit
		}
	}
	text := func(value any) string {
		switch n, isNumber := value.(float64); { // encoding/json decodes numbers as float64
		case isNumber && n == 0 && unit == "seconds":
			return "none"
		case isNumber:
			return quantity.FormatNumber(int64(n), unit)
		}
		if span, err := time.ParseDuration(fmt.Sprint(value)); err == nil && c.Flag == "lifetime" {
			return words.Seconds(int64(span.Seconds()))
		}
		return cmp.Or(fmt.Sprint(value), "none")
	}
	return fmt.Sprintf("%s %s → %s", c.Flag, text(c.Has), text(c.Wants))
}
