package model

import "time"

// LedgerEntry records what one run cost on one UTC day. A new entry also starts when an admin sets a new spending limit
// for the workspace, which changes Generation. Amount keeps growing until Final is set.
//
// One entry charges for the run's time. An external run (a process outside the cluster) also reports the costs of its
// steps, such as calls to a language model. Those costs go into an additional entry for each Model.
type LedgerEntry struct {
	Run            string  `json:"run" cbor:"1,keyasint"`
	Instance       string  `json:"instance,omitempty" cbor:"2,keyasint,omitempty"`
	Workspace      string  `json:"workspace" cbor:"3,keyasint"`
	User           string  `json:"user" cbor:"4,keyasint"`
	Project        string  `json:"project,omitempty" cbor:"5,keyasint,omitempty"`
	Kind           RunKind `json:"kind" cbor:"6,keyasint"`
	GPUType        string  `json:"gpu_type,omitempty" cbor:"7,keyasint,omitempty" doc:"GPU type; omitted for runs without GPUs"`
	Day            Day     `json:"day" cbor:"8,keyasint"`
	Generation     uint64  `json:"generation" cbor:"9,keyasint" doc:"version number of the spending limit in effect at the time; 0 if the workspace had no spending limit"`
	Rate           int64   `json:"rate_micro_usd_per_hour" cbor:"10,keyasint"`
	Amount         int64   `json:"amount_micro_usd" cbor:"11,keyasint"`
	MS             int64   `json:"charged_ms" cbor:"12,keyasint" doc:"run time charged by this entry"`
	ChargedThrough int64   `json:"charged_through_ms" cbor:"13,keyasint" doc:"cumulative run time charged, including this entry; prevents double charging"`
	Final          bool    `json:"final" cbor:"14,keyasint" doc:"whether the amount is final"`

	// Model is the language model or tool that the steps called. Entries with a Model don't charge for run time.
	Model            string `json:"model,omitempty" cbor:"15,keyasint,omitempty"`
	PromptTokens     int64  `json:"prompt_tokens,omitempty" cbor:"16,keyasint,omitempty"`
	CompletionTokens int64  `json:"completion_tokens,omitempty" cbor:"17,keyasint,omitempty"`

	// Unused is the time on this day when the run's GPUs were broken or idle. BrokenReason says which GPU was broken.
	Unused       UnusedTime `json:"unused,omitzero" cbor:"18,keyasint,omitzero"`
	BrokenReason string     `json:"broken_reason,omitempty" cbor:"19,keyasint,omitempty" text:"prose" doc:"why some time wasn't charged"`
}

// WorkspaceUsage is the usage of a workspace compared to its limits.
type WorkspaceUsage struct {
	Workspace   string           `json:"workspace"`
	Slug        string           `json:"slug"`
	At          time.Time        `json:"at"`
	Budgets     []BudgetUsage    `json:"budgets"`
	Concurrency ConcurrencyUsage `json:"concurrency"`
	MonthlyRuns MonthlyUsage     `json:"monthly_runs"`
	Spent       int64            `json:"spent_micro_usd" doc:"total spend since the workspace was created"`
	Reserved    int64            `json:"reserved_micro_usd" doc:"amount reserved for active runs"`
	DeniedToday map[Code]int64   `json:"denied_today,omitempty" doc:"number of start requests rejected or delayed since midnight UTC, by error code"`
	KillSwitch  string           `json:"kill_switch,omitempty" enum:"cluster,workspace" doc:"which kill switch is on"`
	Warnings    []string         `json:"warnings,omitempty" doc:"configuration warnings, e.g. a budget that has no effect"`
}

// ConcurrencyUsage lists the runs that count toward a workspace's concurrency limit.
type ConcurrencyUsage struct {
	Limit   *int64              `json:"limit" doc:"max concurrent runs; null if unlimited"`
	Active  int                 `json:"active"`
	Waiting int                 `json:"waiting" doc:"number of queued interactive runs; these count toward the limit when you start a new run"`
	Holders []ConcurrencyHolder `json:"holders"`
}

// ConcurrencyHolder is an active run that counts toward the concurrency limit.
type ConcurrencyHolder struct {
	Run       string    `json:"run"`
	Instance  string    `json:"instance,omitempty"`
	Name      string    `json:"name,omitempty" doc:"instance name"`
	User      string    `json:"user"`
	Kind      RunKind   `json:"kind"`
	Phase     Phase     `json:"phase"`
	Node      string    `json:"node,omitempty"`
	Since     time.Time `json:"since"`
	Rate      int64     `json:"rate_micro_usd_per_hour"`
	PaidUntil time.Time `json:"paid_until,omitzero"`
}

// MonthlyUsage counts the runs that were first assigned to a node in a given UTC month.
type MonthlyUsage struct {
	Month    int       `json:"month" doc:"month as YYYYMM"`
	Limit    *int64    `json:"limit" doc:"monthly run limit; null if unlimited"`
	Runs     int64     `json:"runs"`
	ResetsAt time.Time `json:"resets_at"`
}

// UsageQuery selects ledger entries and says how to group them.
type UsageQuery struct {
	// Workspace is the ID of the workspace to select. If it's empty, all workspaces that Includes accepts are selected.
	Workspace string
	// User is the user to select. If it's empty, all users are selected.
	User string
	// Includes filters workspaces by ID. If it's nil, all workspaces are accepted.
	Includes func(workspace string) bool
	// Since is the first UTC day to include, or 0 to start at the first entry.
	Since Day
	// Until is the last UTC day to include, or 0 to continue through the last entry.
	Until Day
	// By lists the UsageDimensions to group by. If it's empty, the result is a single total.
	By []string
}

// HasWorkspace reports whether the query selects the workspace with the given ID.
func (q *UsageQuery) HasWorkspace(id string) bool {
	if q.Workspace != "" && q.Workspace != id {
		return false
	}
	return q.Includes == nil || q.Includes(id)
}

// UsageDimensions are the dimensions by which usage can be grouped.
var UsageDimensions = []string{"workspace", "user", "project", "day", "hour", "gpu_type", "model"}

// UsageRow is a sum of ledger entries. Only the requested dimensions are set.
type UsageRow struct {
	Workspace string    `json:"workspace,omitempty"`
	User      string    `json:"user,omitempty"`
	Project   string    `json:"project,omitempty"`
	Day       *Day      `json:"day,omitempty"`
	Hour      time.Time `json:"hour,omitzero" doc:"start of the hour"`
	GPUType   string    `json:"gpu_type,omitempty"`
	Model     string    `json:"model,omitempty" doc:"model or tool that an external run called"`
	Spent     int64     `json:"spent_micro_usd"`
	MS        int64     `json:"charged_ms" doc:"total run time, including free runs"`
	GPUMS     int64     `json:"gpu_ms" doc:"charged time multiplied by the number of GPUs"`
	Runs      int64     `json:"runs" doc:"number of charged runs; a run is counted in each day or hour it spans"`

	WorkspaceName string `json:"workspace_name,omitempty" doc:"the workspace's slug, for display; e.g. vision (deleted 2026-01-31) if it was deleted"`
	ProjectName   string `json:"project_name,omitempty" doc:"the project's title, for display; marked like workspace_name if it was deleted"`

	IdleGPUMS   int64 `json:"idle_gpu_ms,omitempty" doc:"portion of gpu_ms when the GPUs were idle"`
	IdleSpent   int64 `json:"idle_micro_usd,omitempty" doc:"portion of spent_micro_usd spent on idle GPUs, including their runs' CPUs and memory"`
	BrokenGPUMS int64 `json:"broken_gpu_ms,omitempty" doc:"GPU time not charged because of a GPU fault; omitted in hourly reports"`

	// These count the tokens used by the steps of external runs.
	PromptTokens     int64 `json:"prompt_tokens,omitempty"`
	CompletionTokens int64 `json:"completion_tokens,omitempty"`
}

// RunMetering says how much a live run has been charged, and how much is reserved for the time it has left.
type RunMetering struct {
	Lease     *Lease `json:"lease,omitempty"`
	Cost      int64  `json:"cost_micro_usd"`     // amount charged so far
	ChargedMS int64  `json:"charged_ms"`         // run time that has been charged
	GrantedMS int64  `json:"granted_ms"`         // run time that has been charged or reserved
	Reserved  int64  `json:"reserved_micro_usd"` // amount reserved but not yet charged

	// DeadlineConfirmed is set once the node has confirmed that it will stop the run when the paid time runs out.
	DeadlineConfirmed bool `json:"deadline_confirmed"`

	// Unused is the time when the run's GPUs were broken or idle. BrokenReason says which GPU was broken.
	Unused       UnusedTime `json:"unused,omitzero"`
	BrokenReason string     `json:"broken_reason,omitempty"`
}

// UsageReport sums the ledger by the requested dimensions.
type UsageReport struct {
	By    []string   `json:"by" enum:"workspace,user,project,day,hour,gpu_type,model"`
	Since *Day       `json:"since,omitempty" doc:"first day; omitted if the report starts at the first entry"`
	Until *Day       `json:"until,omitempty" doc:"last day, inclusive; omitted if the report runs through the last entry"`
	Items []UsageRow `json:"items"`
	Total UsageRow   `json:"total" doc:"sum of all rows; a run is counted once per row it appears in"`

	Workspace string `json:"workspace,omitempty" doc:"ID of the workspace that the report covers; omitted if it covers all that the caller can see"`
	User      string `json:"user,omitempty" doc:"user whose costs the report covers; omitted if it covers all users"`

	WorkspaceName string `json:"workspace_name,omitempty" doc:"name of the workspace that the report covers, as in the rows"`
}

// UnusedTime breaks down the time during which a run's GPUs did no work, in milliseconds.
type UnusedTime struct {
	// BrokenMS is the time during which one of the run's GPUs was broken. It isn't charged.
	BrokenMS int64 `json:"broken_ms,omitempty" cbor:"1,keyasint,omitempty" doc:"time not charged because of a GPU fault"`
	// IdleMS is the time during which the GPUs were healthy but idle. It's prorated if only some of them were idle:
	// an hour with one of four GPUs idle adds 15 minutes.
	IdleMS int64 `json:"idle_ms,omitempty" cbor:"2,keyasint,omitempty" doc:"billed idle time, prorated by the fraction of GPUs that were idle"`
	// StartupMS is the startup time in excess of FreeStartupTime. Ledger entries don't list it separately.
	StartupMS int64 `json:"startup_ms,omitempty" cbor:"3,keyasint,omitempty" doc:"startup time charged to the run"`
}
