package model

import (
	"time"
)

// An external run is a process outside berth that counts toward a workspace's limits. Only its steps cost money.

// MaxOpenSteps is how many steps an external run can have open at once. A step is part of a run, such as one call to a
// language model. It's open from when it starts until the client reports its cost.
const MaxOpenSteps = 256

// StepReservation is how long the estimated cost of an open step stays reserved in the budgets.
const StepReservation = time.Hour

// MaxUnexpectedCost is the cost that can always be reported for a step, no matter how low its estimate was.
const MaxUnexpectedCost int64 = 10 * microUSD

// MaxReportedCost returns the highest cost that a workspace member other than an owner or admin can report for a step:
// twice its estimate or MaxUnexpectedCost, whichever is more.
func MaxReportedCost(estimate int64) int64 { return max(2*estimate, MaxUnexpectedCost) }

// These limits on a step keep sums over all steps from overflowing. MaxStepTokens prompt tokens plus MaxStepTokens
// completion tokens at MaxTokenPrice cost exactly MaxStepCost.
const (
	MaxStepCost   int64 = 100_000 * microUSD
	MaxStepTokens int64 = 50_000_000 // applies separately to prompt and completion tokens
	MaxTokenPrice int64 = 1000 * microUSD

	tokensPerPrice = 1_000_000
)

// StepUsage is what a step of an external run has used.
type StepUsage struct {
	Cost             int64 // in micro-USD
	PromptTokens     int64
	CompletionTokens int64
}

// ModelPrice is the price of a language model, in micro-USD per million tokens.
type ModelPrice struct {
	Model  string `cbor:"1,keyasint"`
	Input  int64  `cbor:"3,keyasint,omitempty"` // price for prompt tokens
	Output int64  `cbor:"4,keyasint,omitempty"` // price for completion tokens
}

// Validate checks the name and the amounts.
func (p *ModelPrice) Validate() error {
	if err := ValidateModelName(p.Model); err != nil {
		return err
	}
	if err := ValidateRange("input_micro_usd_per_million_tokens", p.Input, 0, MaxTokenPrice); err != nil {
		return err
	}
	return ValidateRange("output_micro_usd_per_million_tokens", p.Output, 0, MaxTokenPrice)
}

// ValidateModelName checks the name of a language model or a tool.
func ValidateModelName(name string) error {
	if name == "" || len(name) > MaxName {
		return InvalidField("model", "must be 1 to %d bytes long", MaxName)
	}
	return nil
}

// Cost returns the cost of a call in micro-USD. It rounds up, so that a priced call is never free.
func (p *ModelPrice) Cost(promptTokens, completionTokens int64) int64 {
	total := promptTokens*p.Input + completionTokens*p.Output
	return (total + tokensPerPrice - 1) / tokensPerPrice
}
