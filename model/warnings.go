package model

import "slices"

// Warnings has at most one warning for each reason, and at most one of a budget. No method changes the list.
type Warnings []Warning

// ReasonAnyBudget stands for the codes of all budgets in the methods of Warnings.
const ReasonAnyBudget = string(CodeWorkspaceBudget)

func (all Warnings) indexOf(reason string) int {
	return slices.IndexFunc(all, func(w Warning) bool { return w.Reason == reason || w.IsOfBudget() && Code(reason).IsOfBudget() })
}

// Of returns the warning with a reason, or nil.
func (all Warnings) Of(reason string) *Warning {
	if i := all.indexOf(reason); i >= 0 {
		return &all[i]
	}
	return nil
}

// With returns a list in which w replaces the warning with the same reason.
func (all Warnings) With(w Warning) Warnings { return append(all.Without(w.Reason), w) }

// Without returns a list without the warning with a reason.
func (all Warnings) Without(reason string) Warnings {
	if i := all.indexOf(reason); i >= 0 {
		return slices.Concat(all[:i], all[i+1:])
	}
	return slices.Clip(all)
}
