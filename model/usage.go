package model

import (
	"strings"
	"time"
	"unicode"

	"berth/gpu"
)

// LedgerEntry is a cost of one run on one UTC day in one generation of the workspace's spending limit (each new limit
// is a new generation). For each such combination, one entry charges the running time. An external run also reports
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

// Price is the price of one hour of a resource in micro-USD.
type Price struct {
	Resource string `json:"resource" cbor:"1,keyasint" required:"true" enum:"gpu,cpu,memory" doc:"gpu (one device), cpu (one core) or memory (one GB)"`
	GPUType  string `json:"gpu_type,omitempty" cbor:"2,keyasint,omitempty" doc:"type of a gpu: the full name, its first words, or *"`
	Node     string `json:"node,omitempty" cbor:"3,keyasint,omitempty" doc:"id of the only node with this price"`
	Amount   int64  `json:"amount_micro_usd_per_hour" cbor:"4,keyasint" required:"true" minimum:"0" maximum:"1000000000000"`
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

// BudgetUsage is the usage of one budget.
type BudgetUsage struct {
	Budget     string    `json:"budget" enum:"workspace_daily,user_daily,workspace_monthly,spending_limit,cluster_daily,cluster_monthly"`
	User       string    `json:"user,omitempty"`
	Day        Day       `json:"day,omitempty" doc:"day of a daily budget; first day of a monthly budget"`
	Generation uint64    `json:"generation,omitempty" doc:"generation of the spending limit"`
	Limit      *int64    `json:"limit_micro_usd" doc:"null: unlimited"`
	Spent      int64     `json:"spent_micro_usd"`
	Reserved   int64     `json:"reserved_micro_usd"`
	Left       *int64    `json:"left_micro_usd" doc:"null: unlimited"`
	ResetsAt   time.Time `json:"resets_at,omitzero" doc:"absent: never automatically"`
}

// Spending is what some workspaces have spent until now, and what they are expected to spend. docs/domain.md has the
// rules of the forecast.
type Spending struct {
	At      time.Time        `json:"at"`
	Rate    int64            `json:"rate_micro_usd_per_hour" doc:"by how much the spent money grows now"`
	Day     SpendingPeriod   `json:"day" doc:"the present UTC day"`
	Month   SpendingPeriod   `json:"month" doc:"the present UTC month"`
	Budgets []BudgetForecast `json:"budgets" doc:"the budgets with a limit; of the budgets of users, only the caller's and those that will be used up"`
}

// SpendingPeriod is the money of a day or of a month.
type SpendingPeriod struct {
	From     time.Time `json:"from"`
	Until    time.Time `json:"until"`
	Spent    int64     `json:"spent_micro_usd"`
	Forecast int64     `json:"forecast_micro_usd" doc:"expected spent money at the end of the period"`
	Limit    *int64    `json:"limit_micro_usd" doc:"the budget of the workspaces together; null: there is none"`
	UsedUpAt time.Time `json:"used_up_at,omitzero" doc:"about when this budget is used up; absent: the budget is enough"`
}

// BudgetForecast is the usage of a budget with the expected usage.
type BudgetForecast struct {
	BudgetUsage
	Workspace string    `json:"workspace,omitempty" doc:"id; absent for a budget of the cluster"`
	Rate      int64     `json:"rate_micro_usd_per_hour" doc:"by how much the spent money grows now"`
	Forecast  int64     `json:"forecast_micro_usd" doc:"expected spent money when the budget is reset; for a spending limit, at the end of the month"`
	UsedUpAt  time.Time `json:"used_up_at,omitzero" doc:"about when the budget is used up; absent: not before the end of the forecast"`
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

// FairShare says whose turn is next in the queue, and why. docs/scheduling.md has the rules.
type FairShare struct {
	At      time.Time       `json:"at"`
	Summary string          `json:"summary" doc:"whose turn is next, in one sentence"`
	Rule    string          `json:"rule" doc:"how scores are computed, in words"`
	Items   []FairShareUser `json:"items" doc:"users with runs in the queue, in the order of their turns; then other users with recent use, the lowest score first"`
}

// FairShareUser is the fair share of a user in one workspace. The use of a confirmed member is the sum over all
// workspaces in which the member is confirmed, or that the member has created.
type FairShareUser struct {
	Workspace     string `json:"workspace"`
	User          string `json:"user"`
	Position      int    `json:"position,omitempty" doc:"of the user's next run in the queue of the cluster, from 1; absent: no run of the user is in the queue"`
	NextInstance  string `json:"next_instance,omitempty" doc:"id of the instance of the next run"`
	NextName      string `json:"next_name,omitempty" doc:"name of the instance of the next run"`
	Waiting       int    `json:"waiting" doc:"number of pending runs, also those that a limit holds back; runs that wait for other jobs don't count"`
	RecentGPUMS   int64  `json:"recent_gpu_ms" doc:"GPU time; older time counts less"`
	HeldGPUMilli  int64  `json:"held_gpu_milli" doc:"thousandths of GPUs that active runs hold"`
	CountsAsMilli int64  `json:"counts_as_gpu_milli,omitempty" doc:"thousandths of GPUs that the held cores or memory count as; absent: not more than held_gpu_milli"`
	ScoreMS       int64  `json:"score_ms" doc:"recent GPU time, plus a GPU time for the held resources; the lowest score goes first"`
	GroupScoreMS  int64  `json:"group_score_ms,omitempty" doc:"score against other workspaces, if the user counts together with other users; absent: the same as score_ms"`
	Why           string `json:"why,omitempty" doc:"why the next run has its position"`
}

// Warning announces that an instance or a run will end soon.
type Warning struct {
	Reason  string    `json:"reason" cbor:"1,keyasint" doc:"such as WORKSPACE_DAILY_BUDGET_EXCEEDED, lifetime or max_duration"`
	Message string    `json:"message" cbor:"2,keyasint"`
	EndsAt  time.Time `json:"ends_at" cbor:"3,keyasint"`
	// Fix depends on the caller, so only answers of the API have the field.
	Fix string `json:"fix,omitempty" cbor:"-" doc:"command that prevents the end, and whom to ask if the caller may not run the command"`
}

// IsOfBudget reports whether a budget ends the run. w may be nil.
func (w *Warning) IsOfBudget() bool {
	return w != nil && Code(w.Reason).IsOfBudget()
}

// BudgetWarningTime is the time between the warning of a run's owner and the expected end of the budget.
const BudgetWarningTime = 2 * time.Hour

// RunMetering says how much of a live run is charged, and how much money is reserved for its further running time.
type RunMetering struct {
	Lease             *Lease `json:"lease,omitempty"`
	Cost              int64  `json:"cost_micro_usd"`     // charged so far
	ChargedMS         int64  `json:"charged_ms"`         // age up to which the run is charged
	GrantedMS         int64  `json:"granted_ms"`         // age up to which the cost is reserved
	Reserved          int64  `json:"reserved_micro_usd"` // reserved but not charged yet
	DeadlineConfirmed bool   `json:"deadline_confirmed"` // the node has confirmed that it enforces the deadline
	// Unused has the time in which GPUs of the run were broken or idle. BrokenReason says which GPU was broken.
	Unused       UnusedTime `json:"unused,omitzero"`
	BrokenReason string     `json:"broken_reason,omitempty"`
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
