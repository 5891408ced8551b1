package model

import (
	"time"
)

// An external run is a process outside berth that counts toward a workspace's limits. It isn't charged for its run
// time, only for its steps. A step is a unit of work, such as one call to a language model. A step is open from when it
// starts, with an estimated cost, until the client reports the actual cost.

// MaxOpenSteps is how many steps an external run can have open at once.
const MaxOpenSteps = 256

// StepReservation is how long the estimated cost of an open step stays reserved in the budgets.
const StepReservation = time.Hour

// MaxUnexpectedCost is the highest cost that can be reported for a step regardless of its estimate, in micro-USD.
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

	tokensPerPrice = 1_000_000 // prices are per million tokens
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
