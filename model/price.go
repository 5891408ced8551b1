package model

import (
	"strings"
	"time"
	"unicode"

	"berth/gpu"
)

// Price is the price of one hour of a resource in micro-USD.
type Price struct {
	Resource string `json:"resource" cbor:"1,keyasint" required:"true" enum:"gpu,cpu,memory" doc:"gpu (one device), cpu (one core) or memory (one GiB)"`
	GPUType  string `json:"gpu_type,omitempty" cbor:"2,keyasint,omitempty" doc:"type of a gpu: the full name, its first words, or *"`
	Node     string `json:"node,omitempty" cbor:"3,keyasint,omitempty" doc:"id of the only node with this price"`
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

// Validate checks resource, GPU type and amount.
func (p *Price) Validate() error {
	switch p.Resource {
	case "gpu":
		if gpu.TypeName(p.GPUType) == "" || strings.ContainsAny(p.GPUType, "|,") || strings.ContainsFunc(p.GPUType, unicode.IsControl) || len(p.GPUType) > MaxSlug {
			return InvalidField("gpu_type", "%.40q isn't one GPU type such as a100 or 'RTX 4090', or * for all", p.GPUType)
		}
	case "cpu", "memory":
		if p.GPUType != "" {
			return InvalidField("gpu_type", "%.40q: only a gpu has a type", p.GPUType)
		}
	default:
		return InvalidField("resource", "%.40q is none of gpu, cpu, memory", p.Resource)
	}
	return ValidateRange("amount_micro_usd_per_hour", p.Amount, 0, MaxRate)
}

// PriceBook lists all prices, ordered by resource, GPU type and node.
type PriceBook struct {
	Items    []Price  `json:"items"`
	Unpriced []string `json:"unpriced_gpu_types" doc:"GPU types of nodes without a price: where a budget applies, they can't be started"`
	Unused   []string `json:"unused_gpu_types" doc:"GPU types with a price that no GPU of the cluster has"`
}

// RunPrice is the price of a run, and the time until which the budgets pay. The API computes a RunPrice for
// each answer; the state doesn't store any.
type RunPrice struct {
	Rate int64 `json:"rate_micro_usd_per_hour"`
	// PaidUntil is a forecast: it changes when other runs start or end.
	PaidUntil time.Time `json:"paid_until,omitzero" doc:"about when the first budget is used up, if the active runs go on; absent: the budgets pay without end"`
	Budget    string    `json:"budget,omitempty" doc:"the budget that is used up then"`
	Fix       Fix       `json:"fix,omitzero" doc:"raises the budgets"`
	Note      string    `json:"note,omitempty" doc:"why a price or a budget has no effect on the run, though it was set"`
}
