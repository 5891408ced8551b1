package native

import (
	"slices"

	"berth/api"
	"berth/model"
)

// A warning announces that berth is going to stop a run or delete an instance, for example because it's idle or a
// budget is running out. The warning's Fix holds the command that prevents this.

// instanceWarnings returns the warnings for an instance and its run, most urgent first.
func instanceWarnings(v *api.View, inst *model.Instance) []model.Warning {
	if inst.Desired == model.DesiredDeleted {
		return nil
	}

	var warnings []model.Warning
	if inst.Warning != nil {
		warnings = append(warnings, *inst.Warning)
		warnings[0].Fix.Command = inst.Warning.Command
	}

	if run := v.Run(inst.Run); run != nil {
		warnings = append(warnings, runWarnings(v, run)...)
	}

	// Don't suggest fixes to a caller who can't apply them.
	if len(warnings) > 0 && v.CheckOwner(inst) != nil {
		for i := range warnings {
			warnings[i].Fix = model.Fix{}
		}
	}

	slices.SortStableFunc(warnings, func(x, y model.Warning) int { return x.EndsAt.Compare(y.EndsAt) })
	return warnings
}

// runWarnings returns a run's warnings with their fixes, including a warning if a budget will run out soon.
func runWarnings(v *api.View, run *model.Run) []model.Warning {
	if run.Desired == model.RunDesiredStopped {
		return nil // nothing can keep the run going anymore
	}

	// Leave out the stored budget warning, because a fresh forecast replaces it below.
	warnings := slices.Clone(run.Warnings.Without(model.ReasonAnyBudget))
	for i := range warnings {
		if v.Instance(run.Instance) == nil {
			break // the fix commands act on an instance, so a run without one has no fixes
		}

		w := &warnings[i]
		switch w.Reason {
		case model.ReasonIdle:
			w.Fix.Command = v.KeepCommand(run, w.EndsAt)
		case model.ReasonMaxDuration:
			w.Fix.Command = v.ExtensionCommand(run, v.Caller.StateCaller(), v.Now())
		}
	}

	// Warn if the budget runs out soon. A run that was already warned keeps its warning, even if the budget is now
	// expected to last much longer.
	w := budgetWarning(v, run)
	if w == nil {
		return warnings
	}
	alreadyWarned := run.Warnings.Of(model.ReasonAnyBudget) != nil
	if alreadyWarned || w.EndsAt.Sub(v.Now()) <= model.BudgetWarningTime {
		warnings = append(warnings, *w)
	}
	return warnings
}

// budgetWarning returns a warning that a run will be stopped when a budget runs out. It returns nil if the budgets are
// sufficient or the run is stopping anyway.
func budgetWarning(v *api.View, run *model.Run) *model.Warning {
	if run.Rate == 0 || !run.Phase.IsActive() || run.Desired == model.RunDesiredStopped {
		return nil
	}
	return v.CachedCosts().BudgetWarning(run, v.Caller.StateCaller())
}
