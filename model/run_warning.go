package model

import (
	"slices"
	"time"

	"berth/internal/message"
)

// Warning announces that an instance or a run will end soon.
type Warning struct {
	Reason       string `json:"reason" cbor:"1,keyasint" doc:"reason code, e.g. WORKSPACE_DAILY_BUDGET_EXCEEDED, lifetime or max_duration"`
	message.Text `cbor:"2,keyasint,omitzero"`
	EndsAt       time.Time `json:"ends_at" cbor:"3,keyasint"`
	// Fix depends on the caller, so only answers of the API have the field.
	Fix Fix `json:"fix,omitzero" cbor:"-"`
}

// Fix is a command that prevents the end of a run.
type Fix struct {
	Command string `json:"command"`
	Ask     string `json:"ask,omitempty" doc:"who to ask to run the command, e.g. anna or bob; omitted if the caller has permission to run it"`
}

// String returns the fix as a part of a sentence.
func (f Fix) String() string {
	if f.Ask == "" {
		return f.Command
	}
	return "ask " + f.Ask + " to run " + f.Command
}

// IsOfBudget reports whether a budget ends the run. w may be nil.
func (w *Warning) IsOfBudget() bool {
	return w != nil && Code(w.Reason).IsOfBudget()
}

// BudgetWarningTime is the time between the warning of a run's owner and the expected end of the budget.
const BudgetWarningTime = 2 * time.Hour

// Warnings has at most one warning for each reason, and all budgets count as one reason. No method changes the list.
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
