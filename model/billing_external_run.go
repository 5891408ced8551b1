package model

import (
	"cmp"
	"time"
)

// An external run is a process outside of berth that counts for the limits of a workspace. Only its steps cost money.

// MaxOpenSteps is how many steps of an external run may be open at once. A step is a part of the run, such as one call
// of a language model. A step is open from its start until the client reports its cost.
const MaxOpenSteps = 256

// StepReservation is how long the estimated cost of an open step stays reserved in the budgets.
const StepReservation = time.Hour

// MaxUnexpectedCost is the cost up to which a step may be reported, however low its estimate was.
const MaxUnexpectedCost int64 = 10 * microUSD

// MaxReportedCost returns the highest cost that a workspace member who is neither owner nor admin may report for a step
// with an estimated cost: twice the estimate, and at least MaxUnexpectedCost.
func MaxReportedCost(estimate int64) int64 { return max(2*estimate, MaxUnexpectedCost) }

// Bounds of a step, so that sums over all steps can't overflow. MaxStepTokens prompt tokens plus MaxStepTokens
// completion tokens at MaxTokenPrice cost exactly MaxStepCost.
const (
	MaxStepCost   int64 = 100_000 * microUSD
	MaxStepTokens int64 = 50_000_000 // for prompt tokens and for completion tokens, each
	MaxTokenPrice int64 = 1000 * microUSD

	tokensPerPrice = 1_000_000
)

// StepUsage is what a step of an external run has used.
type StepUsage struct {
	Cost             int64 // micro-USD
	PromptTokens     int64
	CompletionTokens int64
}

// ModelPrice is the price of a language model, in micro-USD per million tokens.
type ModelPrice struct {
	Model  string `cbor:"1,keyasint"`
	Input  int64  `cbor:"3,keyasint,omitempty"` // of prompt tokens
	Output int64  `cbor:"4,keyasint,omitempty"` // of completion tokens
}

// Validate checks the name and the amounts.
func (p *ModelPrice) Validate() error {
	return cmp.Or(
		ValidateModelName(p.Model),
		ValidateRange("input_micro_usd_per_million_tokens", p.Input, 0, MaxTokenPrice),
		ValidateRange("output_micro_usd_per_million_tokens", p.Output, 0, MaxTokenPrice),
	)
}

// ValidateModelName checks the name of a language model or a tool.
func ValidateModelName(name string) error {
	if name == "" || len(name) > MaxName {
		return InvalidField("model", "must be 1 to %d bytes long", MaxName)
	}
	return nil
}

// Cost returns the cost of a call in micro-USD, rounded up: calls with a price are never free.
func (p *ModelPrice) Cost(promptTokens, completionTokens int64) int64 {
	return (promptTokens*p.Input + completionTokens*p.Output + tokensPerPrice - 1) / tokensPerPrice
}
