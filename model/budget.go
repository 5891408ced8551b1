package model

import "time"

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

// Spending is what some workspaces have spent until now, and what they are expected to spend. docs/internals/rules has the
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
