package tenancy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
)

func workspaceUsageCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "usage [WORKSPACE]",
		Short: "Show a workspace's usage against its limits",
		Long: `Show how much of each budget is spent, reserved and left, and when it resets. Also shows
run counts and which limits blocked runs today.

Days and months are in UTC. Active runs reserve part of the budget, and whatever they don't
spend is released when they finish.`,
		Example: `  berth workspace usage
  berth workspace usage vision -o json`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			ref, err := cli.WorkspaceRef(c.Context(), cl, args)
			if err != nil {
				return err
			}
			u, err := cl.WorkspaceUsage(c.Context(), ref)
			if err != nil {
				return err
			}

			detail := func(u *model.WorkspaceUsage) []output.Section {
				return usageDetail(cli.NewNameResolver(c.Context(), cl), u)
			}
			if err := output.PrintObject(a.Printer, u, u.Slug, detail); err != nil {
				return err
			}
			if !a.IsMachineReadable() {
				printUsageWarnings(a, u)
			}
			return nil
		}),
	}
}

func usageDetail(n *cli.NameResolver, u *model.WorkspaceUsage) []output.Section {
	killSwitch := ""
	if scope := u.KillSwitch; scope != "" {
		killSwitch = "ON for the " + scope + " (no runs can start)"
	}

	return []output.Section{
		{Label: "Workspace", Text: u.Slug},
		{Label: "Kill switch", Text: killSwitch},
		{Label: "Total spent", Text: words.Money(u.Spent) + " (all users, all time)"},
		{Label: "Reserved", Text: words.Money(u.Reserved)},
		{Label: "Runs this month", Text: monthlyRunsText(u)},
		{Label: "Concurrent runs", Text: concurrencyText(&u.Concurrency)},
		{Label: "Budgets", Rows: budgetRows(u)},
		{Label: "Active runs", Rows: activeRunRows(n, u.Concurrency.Holders)},
		{Label: "Denied today", Rows: deniedRows(u.DeniedToday)},
	}
}

func monthlyRunsText(u *model.WorkspaceUsage) string {
	m := &u.MonthlyRuns
	text := strconv.FormatInt(m.Runs, 10)
	if m.Limit != nil {
		text += fmt.Sprintf(" of %d", *m.Limit)
	}
	return text + ", resets " + resetText(u.At, m.ResetsAt)
}

func concurrencyText(c *model.ConcurrencyUsage) string {
	text := strconv.Itoa(c.Active)
	if c.Limit != nil {
		text += fmt.Sprintf(" of %d", *c.Limit)
	}
	if c.Waiting > 0 {
		text += fmt.Sprintf(", %d queued", c.Waiting)
	}
	return text
}

// resetText says how long it is until a budget resets. now is the time on the cluster's clock.
func resetText(now, at time.Time) string {
	if at.IsZero() {
		return "never"
	}
	return "in " + words.RoughDuration(at.Sub(now))
}

// budgetNames maps the API's name for each budget to the name that users see.
var budgetNames = map[string]string{
	"workspace_daily":   "daily budget",
	"user_daily":        "per-user daily budget",
	"workspace_monthly": "monthly budget",
	"spending_limit":    "spending limit",
	"cluster_daily":     "cluster daily budget",
	"cluster_monthly":   "cluster monthly budget",
}

func budgetRows(u *model.WorkspaceUsage) [][]string {
	rows := output.Map(u.Budgets, func(b model.BudgetUsage) []string {
		return []string{
			cmp.Or(budgetNames[b.Budget], b.Budget),
			b.User,
			model.FormatLimit(b.Limit, words.ExactMoney),
			words.Money(b.Spent),
			words.Money(b.Reserved),
			model.FormatLimit(b.Left, words.Money),
			resetText(u.At, b.ResetsAt),
		}
	})
	return withHeader(rows, "BUDGET", "USER", "LIMIT", "SPENT", "RESERVED", "LEFT", "RESETS")
}

// activeRunRows returns a row for each run that counts against the workspace's limit on concurrent runs.
func activeRunRows(n *cli.NameResolver, holders []model.ConcurrencyHolder) [][]string {
	rows := output.Map(holders, func(h model.ConcurrencyHolder) []string {
		return []string{
			cmp.Or(h.Name, h.Run),
			h.User,
			string(h.Kind),
			string(h.Phase),
			n.Node(h.Node),
			output.Ago(h.Since),
			words.Money(h.Rate),
			output.Relative(h.PaidUntil),
		}
	})
	return withHeader(rows, "NAME", "USER", "KIND", "PHASE", "NODE", "SINCE", "PER HOUR", "PAID UNTIL")
}

// withHeader prepends a header row to rows. It returns nil if there are no rows.
func withHeader(rows [][]string, titles ...string) [][]string {
	if len(rows) == 0 {
		return nil
	}
	return append([][]string{titles}, rows...)
}

// deniedRows returns a row for each reason that runs were denied, with the number of denials.
func deniedRows(denied map[model.Code]int64) [][]string {
	codes := slices.Sorted(maps.Keys(denied))
	return output.Map(codes, func(code model.Code) []string {
		return []string{words.Reason(string(code)), words.Number(denied[code])}
	})
}
