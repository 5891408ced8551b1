package model

import (
	"slices"
	"time"

	"berth/internal/message"
)

// Warning announces that an instance or a run will end soon.
type Warning struct {
	Reason       string `json:"reason" cbor:"1,keyasint" doc:"reason code, e.g. WORKSPACE_DAILY_BUDGET_EXCEEDED, lifetime or max_duration"`
	message.Text `cbor:"2,keyasint,omitzero" text:"prose"`
	EndsAt       time.Time `json:"ends_at" cbor:"3,keyasint"`
	// IsFinal is set on the last warning before a run is stopped for a reservation.
	IsFinal bool `json:"-" cbor:"4,keyasint,omitempty" since:"2"`
	// Fix depends on who's asking, so it's set only in API responses.
	Fix Fix `json:"fix,omitzero" cbor:"-"`
}

// Fix is a command that would keep a run from being stopped.
type Fix struct {
	Command string `json:"command"`
	Ask     string `json:"ask,omitempty" doc:"who to ask to run the command, e.g. anna or bob; omitted if the caller has permission to run it"`
}

// String formats the fix for use inside a sentence.
func (f Fix) String() string {
	if f.Ask == "" {
		return f.Command
	}
	return "ask " + f.Ask + " to run " + f.Command
}

// IsAboutBudget reports whether the warning is about a budget running out. w may be nil.
func (w *Warning) IsAboutBudget() bool {
	return w != nil && Code(w.Reason).IsAboutBudget()
}

// BudgetWarningTime is how much notice a run's owner gets before a budget is expected to run out.
const BudgetWarningTime = 2 * time.Hour

// Warnings holds at most one warning per reason, with all budgets counting as a single reason. Its methods never
// modify the list.
type Warnings []Warning

// ReasonAnyBudget matches a warning about any budget when it's passed to the methods of Warnings.
const ReasonAnyBudget = string(CodeWorkspaceBudget)

func (ws Warnings) indexOf(reason string) int {
	return slices.IndexFunc(ws, func(w Warning) bool {
		return w.Reason == reason || (w.IsAboutBudget() && Code(reason).IsAboutBudget())
	})
}

// Of returns the warning with the given reason, or nil if there is none.
func (ws Warnings) Of(reason string) *Warning {
	if i := ws.indexOf(reason); i >= 0 {
		return &ws[i]
	}
	return nil
}

// With returns the list with w added, replacing any warning that has the same reason.
func (ws Warnings) With(w Warning) Warnings { return append(ws.Without(w.Reason), w) }

// Without returns the list with any warning for the given reason removed.
func (ws Warnings) Without(reason string) Warnings {
	if i := ws.indexOf(reason); i >= 0 {
		return slices.Concat(ws[:i], ws[i+1:])
	}
	return slices.Clip(ws) // so that appending to the result can't write to the original array
}
