package model

import "time"

// LedgerEntry is a cost of one run on one UTC day. If the workspace gets a new spending limit (a new Generation), a new
// entry begins too. One such entry charges the running time. An external run, which runs outside of berth, also reports
// steps, such as calls of a language model; their costs go into one more entry per Model. The amount grows until Final
// is set.
type LedgerEntry struct {
	Run            string  `json:"run" cbor:"1,keyasint"`
	Instance       string  `json:"instance,omitempty" cbor:"2,keyasint,omitempty"`
	Workspace      string  `json:"workspace" cbor:"3,keyasint"`
	User           string  `json:"user" cbor:"4,keyasint"`
	Project        string  `json:"project,omitempty" cbor:"5,keyasint,omitempty"`
	Kind           RunKind `json:"kind" cbor:"6,keyasint"`
	GPUType        string  `json:"gpu_type,omitempty" cbor:"7,keyasint,omitempty" doc:"absent for a run without GPUs"`
	Day            Day     `json:"day" cbor:"8,keyasint"`
	Generation     uint64  `json:"generation" cbor:"9,keyasint" doc:"0 if the workspace had no spending limit"`
	Rate           int64   `json:"rate_micro_usd_per_hour" cbor:"10,keyasint"`
	Amount         int64   `json:"amount_micro_usd" cbor:"11,keyasint"`
	MS             int64   `json:"charged_ms" cbor:"12,keyasint" doc:"part of the run's age that this entry charges"`
	ChargedThrough int64   `json:"charged_through_ms" cbor:"13,keyasint" doc:"age of the run up to which all entries together charge; prevents double charges"`
	Final          bool    `json:"final" cbor:"14,keyasint" doc:"the amount doesn't change any more"`
	// Model is the language model or tool that the steps called. Entries with a Model charge no running time.
	Model            string `json:"model,omitempty" cbor:"15,keyasint,omitempty"`
	PromptTokens     int64  `json:"prompt_tokens,omitempty" cbor:"16,keyasint,omitempty"`
	CompletionTokens int64  `json:"completion_tokens,omitempty" cbor:"17,keyasint,omitempty"`
	// Unused has the time on this day in which GPUs of the run were broken or idle. BrokenReason says which GPU was broken.
	Unused       UnusedTime `json:"unused,omitzero" cbor:"18,keyasint,omitzero"`
	BrokenReason string     `json:"broken_reason,omitempty" cbor:"19,keyasint,omitempty" doc:"why time isn't charged"`
}

// WorkspaceUsage is the usage of a workspace compared to its limits.
type WorkspaceUsage struct {
	Workspace   string           `json:"workspace"`
	Slug        string           `json:"slug"`
	At          time.Time        `json:"at"`
	Budgets     []BudgetUsage    `json:"budgets"`
	Concurrency ConcurrencyUsage `json:"concurrency"`
	MonthlyRuns MonthlyUsage     `json:"monthly_runs"`
	Spent       int64            `json:"spent_micro_usd" doc:"total since the workspace was created"`
	Reserved    int64            `json:"reserved_micro_usd" doc:"reserved for live runs"`
	DeniedToday map[Code]int64   `json:"denied_today,omitempty" doc:"refused or delayed starts since midnight UTC, by error code"`
	KillSwitch  string           `json:"kill_switch,omitempty" enum:"cluster,workspace" doc:"which kill switch is on"`
	Warnings    []string         `json:"warnings,omitempty" doc:"such as a budget that can't have an effect, with the reason"`
}

// ConcurrencyUsage lists the runs that count for the concurrency limit of a workspace.
type ConcurrencyUsage struct {
	Limit   *int64              `json:"limit" doc:"null: unlimited"`
	Active  int                 `json:"active"`
	Waiting int                 `json:"waiting" doc:"waiting interactive runs; they count when another run is started"`
	Holders []ConcurrencyHolder `json:"holders"`
}

// ConcurrencyHolder is an active run.
type ConcurrencyHolder struct {
	Run       string    `json:"run"`
	Instance  string    `json:"instance,omitempty"`
	Name      string    `json:"name,omitempty" doc:"name of the instance"`
	User      string    `json:"user"`
	Kind      RunKind   `json:"kind"`
	Phase     Phase     `json:"phase"`
	Node      string    `json:"node,omitempty"`
	Since     time.Time `json:"since"`
	Rate      int64     `json:"rate_micro_usd_per_hour"`
	PaidUntil time.Time `json:"paid_until,omitzero"`
}

// MonthlyUsage counts the runs that were placed for the first time in a UTC month.
type MonthlyUsage struct {
	Month    int       `json:"month" doc:"year × 100 + month"`
	Limit    *int64    `json:"limit" doc:"null: unlimited"`
	Runs     int64     `json:"runs"`
	ResetsAt time.Time `json:"resets_at"`
}

// UsageQuery selects ledger entries by UTC days, first and last day included.
type UsageQuery struct {
	Workspace string                      // id; empty means all workspaces that Includes accepts
	Includes  func(workspace string) bool // nil accepts all workspaces
	Since     Day                         // 0 means from the first entry
	Until     Day                         // 0 means up to the last entry
	By        []string                    // some of UsageDimensions; empty means a single sum
}

// HasWorkspace reports whether the query selects a workspace, given by its id.
func (q *UsageQuery) HasWorkspace(id string) bool {
	return (q.Workspace == "" || q.Workspace == id) && (q.Includes == nil || q.Includes(id))
}

// UsageDimensions are the dimensions by which usage can be grouped.
var UsageDimensions = []string{"workspace", "user", "project", "day", "hour", "gpu_type", "model"}

// UsageRow is a sum of ledger entries. Only the requested dimensions are set.
type UsageRow struct {
	Workspace string    `json:"workspace,omitempty"`
	User      string    `json:"user,omitempty"`
	Project   string    `json:"project,omitempty"`
	Day       *Day      `json:"day,omitempty"`
	Hour      time.Time `json:"hour,omitzero" doc:"beginning of the hour"`
	GPUType   string    `json:"gpu_type,omitempty"`
	Model     string    `json:"model,omitempty" doc:"model or tool that steps of external runs called"`
	Spent     int64     `json:"spent_micro_usd"`
	MS        int64     `json:"charged_ms" doc:"running time of runs, also of free runs"`
	GPUMS     int64     `json:"gpu_ms" doc:"charged time multiplied by the number of GPUs"`
	Runs      int64     `json:"runs" doc:"number of charged runs; a run over midnight counts on both days, and a run over the full hour in both hours"`
	// Idle and broken GPUs:
	IdleGPUMS   int64 `json:"idle_gpu_ms,omitempty" doc:"part of gpu_ms in which the GPUs were idle"`
	IdleSpent   int64 `json:"idle_micro_usd,omitempty" doc:"part of spent_micro_usd for idle GPUs, with the cores and memory of their runs"`
	BrokenGPUMS int64 `json:"broken_gpu_ms,omitempty" doc:"GPU time that isn't charged, because a GPU of the run was broken; absent if the rows are hours"`
	// Tokens of the steps of external runs:
	PromptTokens     int64 `json:"prompt_tokens,omitempty"`
	CompletionTokens int64 `json:"completion_tokens,omitempty"`
}

// RunMetering says how much of a live run is charged, and how much money is reserved for its further running time.
type RunMetering struct {
	Lease             *Lease `json:"lease,omitempty"`
	Cost              int64  `json:"cost_micro_usd"`     // charged so far
	ChargedMS         int64  `json:"charged_ms"`         // age up to which the run is charged
	GrantedMS         int64  `json:"granted_ms"`         // age up to which the cost is reserved
	Reserved          int64  `json:"reserved_micro_usd"` // reserved but not charged yet
	DeadlineConfirmed bool   `json:"deadline_confirmed"` // the node has confirmed that it ends the run when the paid time ends
	// Unused has the time in which GPUs of the run were broken or idle. BrokenReason says which GPU was broken.
	Unused       UnusedTime `json:"unused,omitzero"`
	BrokenReason string     `json:"broken_reason,omitempty"`
}

// UsageReport sums the ledger by the requested dimensions.
type UsageReport struct {
	By    []string   `json:"by" enum:"workspace,user,project,day,hour,gpu_type,model"`
	Since *Day       `json:"since,omitempty" doc:"first day; absent: since the first entry"`
	Until *Day       `json:"until,omitempty" doc:"last day, included; absent: up to the last entry"`
	Items []UsageRow `json:"items"`
	Total UsageRow   `json:"total" doc:"sum of all rows; a run that appears in several rows counts in each"`
}

// UnusedTime has the parts of a run's time in which GPUs of the run did no work, in milliseconds.
type UnusedTime struct {
	// BrokenMS is the time in which a GPU of the run was broken. This time isn't charged.
	BrokenMS int64 `json:"broken_ms,omitempty" cbor:"1,keyasint,omitempty" doc:"time that isn't charged, because a GPU was broken"`
	// IdleMS is the time in which all GPUs worked and were idle. While a part of the GPUs is idle, this part of
	// the time counts: an hour with one of four GPUs idle adds 15 minutes.
	IdleMS int64 `json:"idle_ms,omitempty" cbor:"2,keyasint,omitempty" doc:"charged time in which the GPUs were idle; if a part of them was idle, that part of the time"`
	// StartupMS is the part of the start-up after FreeStartupTime. Ledger entries don't list this time separately.
	StartupMS int64 `json:"startup_ms,omitempty" cbor:"3,keyasint,omitempty" doc:"charged time before the start of the process"`
}
