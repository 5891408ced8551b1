package model

import "time"

// BudgetUsage says how much of one budget has been spent, and how much is reserved for active runs. Most budgets reset
// every day or month. A spending limit doesn't, and each new spending limit has a new Generation.
type BudgetUsage struct {
	Budget     string    `json:"budget" enum:"workspace_daily,user_daily,workspace_monthly,spending_limit,cluster_daily,cluster_monthly"`
	User       string    `json:"user,omitempty"`
	Day        Day       `json:"day,omitempty" doc:"the day a daily budget covers, or the first day of a monthly budget"`
	Generation uint64    `json:"generation,omitempty" doc:"spending limit generation"`
	Limit      *int64    `json:"limit_micro_usd" doc:"budget amount; null if unlimited"`
	Spent      int64     `json:"spent_micro_usd"`
	Reserved   int64     `json:"reserved_micro_usd"`
	Left       *int64    `json:"left_micro_usd" doc:"remaining budget; null if unlimited"`
	ResetsAt   time.Time `json:"resets_at,omitzero" doc:"when the budget resets; omitted if it doesn't reset automatically"`
}

// Spending is what a set of workspaces has spent so far, and what it's projected to spend. docs/internals/rules
// explains how the forecast is calculated.
type Spending struct {
	At      time.Time        `json:"at"`
	Rate    int64            `json:"rate_micro_usd_per_hour" doc:"current spend rate"`
	Day     SpendingPeriod   `json:"day" doc:"current UTC day"`
	Month   SpendingPeriod   `json:"month" doc:"current UTC month"`
	Budgets []BudgetForecast `json:"budgets" doc:"budgets that have a limit; per-user budgets are included only if they're the caller's or are projected to run out"`
}

// SpendingPeriod is the actual and projected spending for one day or month.
type SpendingPeriod struct {
	From     time.Time `json:"from"`
	Until    time.Time `json:"until"`
	Spent    int64     `json:"spent_micro_usd"`
	Forecast int64     `json:"forecast_micro_usd" doc:"projected spend at the end of the period"`
	Limit    *int64    `json:"limit_micro_usd" doc:"combined budget for the workspaces; null if none"`
	UsedUpAt time.Time `json:"used_up_at,omitzero" doc:"estimated time the budget runs out; omitted if it's projected to last"`
}

// BudgetForecast is a budget's current usage together with its projected usage.
type BudgetForecast struct {
	BudgetUsage
	Workspace string    `json:"workspace,omitempty" doc:"workspace ID; omitted for a cluster budget"`
	Rate      int64     `json:"rate_micro_usd_per_hour" doc:"current spend rate"`
	Forecast  int64     `json:"forecast_micro_usd" doc:"projected spend when the budget resets, or at month end for a spending limit"`
	UsedUpAt  time.Time `json:"used_up_at,omitzero" doc:"estimated time the budget runs out; omitted if it lasts through the forecast period"`
}
