package model

import (
	"strings"
	"time"
	"unicode"

	"berth/gpu"
)

// Price is the price of one hour of a resource in micro-USD.
type Price struct {
	Resource string `json:"resource" cbor:"1,keyasint" required:"true" enum:"gpu,cpu,memory" doc:"priced unit: gpu (one device), cpu (one CPU) or memory (one GiB)"`
	GPUType  string `json:"gpu_type,omitempty" cbor:"2,keyasint,omitempty" doc:"GPU type: the full name, the first words of the name, or * for all"`
	Node     string `json:"node,omitempty" cbor:"3,keyasint,omitempty" doc:"node ID, if the price applies to only one node"`
	Amount   int64  `json:"amount_micro_usd_per_hour" cbor:"4,keyasint" required:"true" minimum:"0" maximum:"1000000000000"`
}

// Label describes what the price is for, such as "gpu A100" or "cpu on node N".
func (p *Price) Label() string {
	label := p.Resource
	if p.GPUType != "" {
		label += " " + p.GPUType
	}
	if p.Node != "" {
		label += " on node " + p.Node
	}
	return label
}

// Validate checks the resource, GPU type and amount.
func (p *Price) Validate() error {
	switch p.Resource {
	case "gpu":
		if !isSingleGPUType(p.GPUType) {
			return InvalidField("gpu_type",
				"must be a single GPU type, e.g. a100 or 'RTX 4090', or * for all (got %.40q)", p.GPUType)
		}
	case "cpu", "memory":
		if p.GPUType != "" {
			return InvalidField("gpu_type", "only applies to GPU prices (got %.40q)", p.GPUType)
		}
	default:
		return InvalidField("resource", "must be gpu, cpu or memory (got %.40q)", p.Resource)
	}
	return ValidateRange("amount_micro_usd_per_hour", p.Amount, 0, MaxRate)
}

// isSingleGPUType reports whether s is a well-formed GPU type, rather than a list of alternatives.
func isSingleGPUType(s string) bool {
	return gpu.TypeName(s) != "" &&
		len(s) <= MaxSlug &&
		!strings.ContainsAny(s, "|,") &&
		!strings.ContainsFunc(s, unicode.IsControl)
}

// PriceBook lists all prices, ordered by resource, GPU type and node.
type PriceBook struct {
	Items    []Price  `json:"items"`
	Unpriced []string `json:"unpriced_gpu_types" doc:"GPU types in the cluster that have no price; runs subject to a budget can't use them"`
	Unused   []string `json:"unused_gpu_types" doc:"priced GPU types that don't match any GPU in the cluster"`
}

// RunPrice holds a run's hourly rate, and how long the budgets can pay for the run. It isn't stored: the API computes
// it for each response.
type RunPrice struct {
	Rate int64 `json:"rate_micro_usd_per_hour"`
	// PaidUntil is a forecast: it changes when other runs start or end.
	PaidUntil time.Time `json:"paid_until,omitzero" doc:"when the first budget is projected to run out if active runs continue; omitted if no budget will run out"`
	Budget    string    `json:"budget,omitempty" doc:"budget that runs out first"`
	Fix       Fix       `json:"fix,omitzero" doc:"command to raise the budgets; omitted unless one runs out within a day"`
	Note      string    `json:"note,omitempty" doc:"why a configured price or budget doesn't affect this run"`
}
