package workload

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/cmd/berth/quantity"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
)

// arrayFlags are the flags that make a job an array. An array runs the same command many times, as separate tasks that
// differ in their index or in their parameter values. A sweep lists those parameters and the values to try.
type arrayFlags struct {
	indexes *string // the value of --array, or nil if it wasn't given
	sweep   []model.SweepParameter
	budget  model.Optional[int64]
}

const arrayHelp = `--sweep and --array create an array of similar tasks named NAME_0, NAME_1 and so on.
--sweep runs one task per combination of values, and accepts ranges: 1..5, 0..1:0.25 or
1e-5..1e-2:x10. Write \, for a literal comma. --array takes Slurm-style indexes: 0-99,
1,3,7 or 0-20:5. Append %10 to run at most 10 tasks at a time. Use {index} or a sweep
parameter like {lr} as a placeholder in the command and environment.`

func (f *arrayFlags) addFlags(c *cobra.Command) {
	c.Flags().Var(quantity.TextFlag(&f.indexes), "array", "run one task per index, e.g. 0-99%10")
	c.Flags().Var(quantity.ListFlag(&f.sweep, parseSweep), "sweep",
		"run one task per value, e.g. lr=0.1,0.01 or seed=1..5 (repeatable)")
	addBudgetFlag(c, &f.budget)
}

func addBudgetFlag(c *cobra.Command, budget *model.Optional[int64]) {
	c.Flags().Var(quantity.MoneyLimitFlag(budget), "budget", "maximum total cost of the job, in USD")
}

// mergeInto adds the flags to a request.
func (f *arrayFlags) mergeInto(r *model.CreateInstanceRequest) {
	if f.budget.Set {
		r.Budget = f.budget.Value
	}
	if spec := f.applyTo(r.JobArray); spec != nil {
		r.JobArray = spec
	}
}

// applyTo returns a copy of base with the flags applied, or nil if neither --array nor --sweep was given. base is nil
// for a job that isn't an array yet. A --sweep parameter replaces any parameter of the same name in base.
func (f *arrayFlags) applyTo(base *model.ArraySpec) *model.ArraySpec {
	if f.indexes == nil && f.sweep == nil {
		return nil
	}
	if base == nil {
		base = &model.ArraySpec{}
	}

	spec := &model.ArraySpec{Indexes: base.Indexes, Sweep: slices.Clone(base.Sweep)}
	if f.indexes != nil {
		spec.Indexes = *f.indexes
	}
	for _, p := range f.sweep {
		if i := slices.IndexFunc(base.Sweep, func(o model.SweepParameter) bool { return o.Name == p.Name }); i >= 0 {
			spec.Sweep[i] = p
		} else {
			spec.Sweep = append(spec.Sweep, p)
		}
	}
	return spec
}

// checkArray validates spec, which may be nil. Its errors refer to flags instead of API fields.
func checkArray(spec *model.ArraySpec) error {
	if spec == nil {
		return nil
	}

	usageError := func(err error) error {
		fieldsToFlags := strings.NewReplacer(
			"job_array.indexes", "--array",
			"job_array.sweep", "--sweep",
			"job_array", "the array")
		return &cli.UsageError{Text: message.Of(err).Map(fieldsToFlags.Replace)}
	}

	expanded, err := spec.WithoutRanges()
	if err != nil {
		return usageError(err)
	}
	if _, err := expanded.Layout(); err != nil {
		return usageError(err)
	}
	return nil
}

// arrayPriceText says what an array will cost. It returns an empty string if the instance isn't an array, or if it's
// free and has no budget.
func arrayPriceText(i *model.Instance) string {
	if i.JobArray == nil {
		return ""
	}

	p := i.JobArray.Price
	switch {
	case p == nil && i.Budget == nil:
		return ""
	case p == nil && i.Resources.GPUCount > 0:
		return "tasks can't start: the array has a budget, but its GPUs have no price. To remove the budget: berth set " +
			i.Name + " --budget none"
	case p == nil:
		return "the budget has no effect because these resources have no price. To list prices: berth admin price ls"
	}

	tasks := words.Count(i.JobArray.Counts.Total, "task")
	text := fmt.Sprintf("%s at up to %s/h each: ", tasks, words.Money(p.TaskRate))
	if p.MaxCost > 0 {
		text += "at most " + words.Money(p.MaxCost) + " without restarts"
	} else {
		text += words.Money(p.HourOfAll) + " if each runs for an hour"
	}

	if i.Budget != nil {
		return text + " (budget: " + words.ExactMoney(*i.Budget) + ")"
	}
	return text + " (use --budget to cap the total)"
}

// printArrayPlan prints the result of an array's dry run. It returns an error if the array can never run, but not if
// the first task would have to wait, because most tasks have to wait anyway.
func printArrayPlan(a *cli.App, n *cli.NameResolver, inst *model.Instance) error {
	p := inst.Plan.Placement
	p.Price = nil // the price of the whole array is printed instead
	tasks := words.Count(inst.JobArray.Counts.Total, "task")
	err := a.PrintResult(inst, inst.Ref(), "%s (%s): the first task %s", inst.Name, tasks, placementText(n, &p))
	if err != nil {
		return err
	}

	if price := arrayPriceText(inst); price != "" && a.IsForPeople() {
		a.PrintLine("  %s", price)
	}
	if p.Impossible {
		return model.Errorf(model.CodeConflict, "%s doesn't fit on any node", inst.Name)
	}
	return nil
}

// arrayReasonText says how many of an array's tasks are in each status. If those counts aren't enough to explain the
// array's status, the reason for that status comes first.
func arrayReasonText(i *model.Instance) string {
	counts := i.JobArray.Counts.String()
	if preempted := i.JobArray.Preempted; preempted > 0 {
		// Preempted tasks count as pending, and counts ends with the number of pending tasks.
		counts += fmt.Sprintf(" (%d preempted)", preempted)
	}

	switch i.Reason {
	case "running", model.ReasonWaitingForPlacement, model.ReasonExited, model.ReasonStopRequested,
		model.ReasonTasksFailed:
		return counts
	}
	return strings.TrimSpace(words.Reason(i.Reason)+" "+awaitedJobsText(i)) + ": " + counts
}

// valuesText returns a task's parameter values, such as "index=3 lr=0.1".
func valuesText(i *model.Instance) string {
	names := slices.Sorted(maps.Keys(i.Values))
	pairs := output.Map(names, func(name string) string { return name + "=" + i.Values[name] })
	return strings.Join(pairs, " ")
}

// arraySections describes an array or one of its tasks.
func arraySections(n *cli.NameResolver, i *model.Instance) []output.Section {
	a := i.JobArray
	// Only the array itself has a JobArray. Its tasks don't.
	if a == nil {
		return []output.Section{{Label: "Values", IsVerbatim: true, Text: valuesText(i)}}
	}

	indexes, parallel, _ := strings.Cut(a.Indexes, "%") // such as 0-99%10
	tasks := fmt.Sprintf("%d (to list them: berth ps -a --array %s)", a.Counts.Total, i.Name)
	sweep := output.Map(a.Sweep, func(p model.SweepParameter) []string {
		return []string{p.Name, strings.Join(p.Values, ",")}
	})

	return []output.Section{
		{Label: "Tasks", Text: n.About(i, tasks)},
		{Label: "Indexes", Text: indexes},
		{Label: "Max parallel", Text: parallel},
		{Label: "Sweep", IsVerbatim: true, Rows: sweep},
		{Label: "Price", Text: arrayPriceText(i)},
		{Label: "Cost", Text: totalCostText(i)},
	}
}

// arrayExitError returns nil if all of an array's tasks succeeded. Otherwise, the error carries the highest exit code
// among the failed tasks, or explains why there is no exit code.
func arrayExitError(j *model.Instance) error {
	a := j.JobArray
	text := fmt.Sprintf("array %s finished: %s", j.Name, j.Message)
	switch {
	case a.Counts.Succeeded == a.Counts.Total:
		return nil
	case a.Counts.Failed > 0 && a.ExitCode != 0:
		return &cli.ProcessExitError{Code: a.ExitCode}
	case j.Reason == model.ReasonTasksFailed:
		return errors.New(text)
	}
	return &model.Error{Code: model.CodeConflict, Text: message.Plain(text)}
}
