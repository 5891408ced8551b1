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
		Short: "Change the resources or settings of an instance or job",
		Long: `Change the resources, time limits or other settings of an instance or job. Your files are
kept, and the output shows when each change takes effect.

A queued run gets all changes and keeps its position. For an active run, the name, time
limits, priority, policies, --preemptible and web and results access change immediately,
and a port that you make private closes. New public ports, resources and everything else
take effect at the next start.

Limitations:
  - Changes apply to all ranks of a gang or tasks of an array.
  - An instance stays on its volume's node, so that node must have the new resources.
  - You can't raise a backfilled run's --max-duration while a run it overtook is queued.
  - To add ports, or to change the image, command or shares, use berth up --recreate.
  - To postpone deletion, use berth keep.`,
		Example: `  berth set nb --gpus 2 --cpus 8 --memory 32GiB --storage 200GiB --idle-timeout 2h
  berth set train --max-duration 12h
  berth set sweep --max-parallel 4
  berth set nb --name paper --access web=bob,carl
  berth set nb --access port:8000=owner
  berth set train --access results=members --priority -10 --restart on-failure:3`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			change, err := flags.request(a)
			if err != nil {
				return err
			}
			if reflect.ValueOf(*change).IsZero() {
				return cli.Usagef("nothing to change").Advise("Run `berth set --help` for usage")
			}

			inst, err := cl.Instances.Update(c.Context(), args[0], change, 0 /* ifIndex */)
			if err != nil {
				return err
			}

			// After a change to a pending job's dependencies, show what it's waiting for now.
			if change.After != nil && inst.Status == model.StatusPending {
				return printState(c.Context(), a, cl, inst)
			}
			return printChange(a, c, cli.NewNameResolver(c.Context(), cl), inst)
		}),
	}
	flags.addFlags(c)
	return c
}

// changeFlags are the flags that change an existing instance. Both berth set and berth start accept them.
type changeFlags struct {
	change               model.UpdateInstanceRequest
	description, project *string
	after                []model.Dependency
	access               accessFlag
	env                  envFlags
}

func (s *changeFlags) addFlags(c *cobra.Command) {
	f := c.Flags()
	change := &s.change
	f.Var(quantity.TextFlag(&change.Name), "name", "new name (also changes web app URLs)")
	f.Var(quantity.TextFlag(&s.description), "description", "free-form description")
	f.Var(quantity.TextFlag(&s.project), "project", `project title or ID ("" to clear)`)
	cli.AllowEmpty(f, "description", "project")
	addMaxParallelFlag(c, &change.MaxParallel)
	s.access.addFlag(c)
	addAfterFlag(c, &s.after)
	addBudgetFlag(c, &change.Budget)
	addRestartFlag(c, &change.Spec, &change.PolicyRequest)
	s.env.addFlags(c)
	addChangeableFlags(c, change)
}

// request returns the change that the flags ask for. It points to a zero value if no flags were given.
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
		"maximum array tasks to run at a time, or none (doesn't stop running tasks)")
}

// addChangeableFlags adds a flag for each option that can be changed after an instance is created.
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

// printChange reports an update, and says which changes took effect immediately and which wait for the next start.
func printChange(a *cli.App, c *cobra.Command, n *cli.NameResolver, inst *model.Instance) error {
	text := inst.Name + " updated"
	if inst.IsGang() {
		text += fmt.Sprintf(" (all %d ranks)", len(inst.GangRanks))
	}
	if err := a.PrintResult(inst, inst.Ref(), "%s", text); err != nil {
		return err
	}
	if !a.IsForPeople() {
		return nil
	}

	// Explain how the update affects an array's tasks or a queued run.
	run := inst.LatestRun
	var details []string
	if c.Flags().Changed("max-parallel") {
		details = append(details, maxParallelText(inst.JobArray))
	}
	if inst.JobArray != nil && !inst.JobArray.HasEnded() {
		details = append(details,
			"all changes apply to queued tasks; running tasks only get changes to the budget, time limits, priority and preemption")
	}
	if run != nil && run.Phase == model.PhasePending {
		details = append(details, "the queued run uses the new settings and keeps its position")
	}
	for _, line := range details {
		a.PrintLine("  %s", line)
	}

	if run != nil && run.Phase.IsActive() {
		printImmediateChanges(a, c, inst)
		if later := nextStartText(inst); later != "" {
			a.PrintLine("  at next start: %s", n.About(inst, later))
		}
	}
	if c.Flags().Changed(accessKey) && isSharedService(inst) {
		a.PrintLine("  %s", sharedServiceNote)
	}
	return nil
}

// printImmediateChanges lists the flags given to c that take effect on inst's active run without a restart.
func printImmediateChanges(a *cli.App, c *cobra.Command, inst *model.Instance) {
	var immediate []string
	a.VisitTypedFlags(c, func(flag *pflag.Flag, value string) {
		deferred := slices.ContainsFunc(inst.NextStart, func(ch model.Change) bool { return ch.Flag == flag.Name })
		if flag.Name == accessKey {
			// Of all changes to access, only opening a port can need a restart.
			opensPort := strings.HasPrefix(value, cli.AccessPort+":") && strings.HasSuffix(value, "="+cli.WhoPublic)
			deferred = deferred && opensPort
		}
		mayBeSecret := strings.HasPrefix(flag.Name, "env") // --env and --env-file
		if !deferred && !mayBeSecret {
			immediate = append(immediate, flag.Name+" "+value)
		}
	})
	if len(immediate) == 0 {
		return
	}

	if inst.MayBeRunningOn != "" { // the run's node is unreachable
		a.PrintLine("  once node %s is back: %s", inst.MayBeRunningOn, strings.Join(immediate, ", "))
	} else {
		a.PrintLine("  applied now: %s", strings.Join(immediate, ", "))
	}
}

func maxParallelText(a *model.Array) string {
	if n := a.MaxParallel(); n > 0 {
		return "runs up to " + words.Count(n, "task") + " at a time"
	}
	return "no limit on parallel tasks"
}

// nextStartText lists the changes that will take effect at an instance's next start, with the command to restart it.
func nextStartText(i *model.Instance) string {
	if len(i.NextStart) == 0 {
		return ""
	}

	changes := strings.Join(output.Map(i.NextStart, changeText), ", ")
	if i.LatestRun != nil && i.LatestRun.Phase.IsTerminal() {
		return changes
	}
	return changes + " (to apply now: berth restart " + i.JobName() + ")"
}

// changeText describes a change, such as "idle-timeout 1h → 2h" or "env LR".
func changeText(c model.Change) string {
	if c.Item != "" {
		return c.Flag + " " + c.Item
	}
	if c.Has == nil && c.Wants == nil {
		return c.Flag
	}

	unit := ""
	for _, o := range model.OptionsOf(&model.CreateInstanceRequest{}) {
		if o.Flag == c.Flag {
			unit = o.Unit
		}
	}

	format := func(value any) string {
		n, isNumber := value.(float64) // encoding/json decodes all numbers as float64
		if isNumber && n == 0 && unit == "seconds" {
			return "none"
		}
		if isNumber {
			return quantity.FormatNumber(int64(n), unit)
		}

		if span, err := time.ParseDuration(fmt.Sprint(value)); err == nil && c.Flag == "lifetime" {
			return words.Seconds(int64(span.Seconds()))
		}
		return cmp.Or(fmt.Sprint(value), "none")
	}
	return fmt.Sprintf("%s %s → %s", c.Flag, format(c.Has), format(c.Wants))
}
