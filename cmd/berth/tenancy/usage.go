package tenancy

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
)

const usageHelp = `Show what each user's runs have cost so far, with a forecast of everyone's costs for today
and this month. Use --by to group costs differently, or --fair to see fair share standings.

Without --workspace, cluster admins see all workspaces and other users see their default one.
--since and --until are inclusive UTC days. Hourly totals are available only for runs that are
still within the retention period (history.keep_days).

Columns:
  TIME               total run time, including active runs
  GPU TIME           run time multiplied by the number of GPUs
  IDLE GPU TIME      GPU time spent idle
  IDLE COST          cost of that idle time
  UNBILLED GPU TIME  GPU time not charged because of a GPU fault

With -o csv, amounts are in both dollars and millionths of a dollar. Times are in milliseconds.

The forecast assumes that active runs use their full time and queued runs start as estimated.
Each future day is estimated at no less than the 14-day average.

With --fair, POSITION is where the user's next run is in the cluster-wide queue. Users who
weren't added by a cluster admin compete with other workspaces as one group (GROUP SCORE).`

// UsageCommand returns the "berth usage" command.
func UsageCommand(a *cli.App) *cobra.Command {
	var days daysFlags
	var by []string
	var fair bool
	// A dimension is something that costs can be grouped by. --by spells them with hyphens, and the API with
	// underscores.
	dimensions := output.Map(model.UsageDimensions, func(d string) string { return strings.ReplaceAll(d, "_", "-") })
	c := &cobra.Command{
		Use:   "usage",
		Short: "Show costs, GPU time and fair share",
		Long:  usageHelp,
		Example: `  berth usage --by workspace,user --since 30d
  berth usage --by day,gpu-type --since 2026-01-01 --until 2026-01-31 -o csv
  berth usage --fair`,
		Annotations: map[string]string{cli.OutputsAnnotation: "table wide json yaml csv"},
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			if fair {
				if len(by) > 0 || days != (daysFlags{}) {
					return cli.Usagef("--fair can't be combined with --by, --since or --until")
				}
				return showFairShare(c.Context(), a, cl)
			}

			q := days.query(time.Now())
			for _, d := range by {
				if !slices.Contains(dimensions, d) {
					return cli.Usagef("invalid --by %q: must be one of %s", d, strings.Join(dimensions, ", "))
				}
				q.By = append(q.By, strings.ReplaceAll(d, "-", "_"))
			}

			// A single row would read as the caller's own costs. Output for scripts has only the rows that they ask for.
			labeled := a.IsForPeople() && !a.NoHeaders
			if labeled && len(by) == 0 {
				q.By = []string{"user"}
			}

			report, err := cl.Usage(c.Context(), q)
			if err != nil {
				return err
			}
			if err := showUsage(a, report); err != nil {
				return err
			}

			if !labeled || days.until != "" {
				return nil
			}
			return showForecast(c.Context(), a, cl)
		}),
	}

	days.addTo(c)
	c.Flags().StringSliceVar(&by, "by", nil, "group by "+strings.Join(dimensions, ", "))
	c.Flags().BoolVar(&fair, "fair", false, "show fair share standings: who's next in the queue and why")
	a.CompleteFlag(c, "by", cobra.FixedCompletions(dimensions, cobra.ShellCompDirectiveNoFileComp))
	return c
}

// showUsage prints a usage report in the selected output format.
func showUsage(a *cli.App, report *model.UsageReport) error {
	switch {
	case a.IsMachineReadable():
		return a.WriteDocument(report)
	case a.Format == "csv":
		return writeUsageCSV(a, report)
	}

	columns := append(usageColumns(report.By), unusedColumns(&report.Total)...)
	rows := slices.Clone(report.Items)
	switch {
	case len(report.By) == 0:
		rows = []model.UsageRow{report.Total}
	case !a.NoHeaders:
		a.PrintLine("%s", usageTitle(report))

		// Add the total as a last row, labeled in its first column.
		rows = append(rows, report.Total)
		total := &rows[len(rows)-1]
		firstCell := columns[0].Cell
		columns[0].Cell = func(r *model.UsageRow) string {
			if r == total {
				return "TOTAL"
			}
			return firstCell(r)
		}
	}
	return output.PrintList(a.Printer, output.View[model.UsageRow]{Columns: columns}, rows)
}

// usageTitle says whose costs a report covers, and for which days.
func usageTitle(report *model.UsageReport) string {
	users := "all users"
	if report.User != "" {
		users = report.User
	}

	workspaces := "all your workspaces"
	if report.Workspace != "" {
		workspaces = "workspace " + cmp.Or(report.WorkspaceName, report.Workspace)
	}

	period := "all time"
	switch {
	case report.Since != nil && report.Until != nil:
		period = fmt.Sprintf("%s through %s (UTC)", report.Since, report.Until)
	case report.Since != nil:
		period = fmt.Sprintf("since %s (UTC)", report.Since)
	case report.Until != nil:
		period = fmt.Sprintf("through %s (UTC)", report.Until)
	}
	return fmt.Sprintf("Costs of %s in %s, %s:", users, workspaces, period)
}

// showForecast prints the cost so far and the forecast, for today and for this month.
func showForecast(ctx context.Context, a *cli.App, cl *client.Client) error {
	// The forecast includes other users' costs, so it isn't shown when the CLI runs inside a berth container.
	if cl.IsInside() {
		return nil
	}

	s, err := cl.Spending(ctx)
	if err != nil {
		return err
	}
	if s.Month.Forecast == 0 {
		return nil
	}

	a.PrintLine("")
	a.PrintLine("%s", forecastText("Today", "by midnight UTC", &s.Day))
	a.PrintLine("%s", forecastText(s.Month.From.Month().String(), "by month end", &s.Month))
	return nil
}

// forecastText describes the spending in one period. period names it, such as "Today", and end is a phrase for when it
// ends, such as "by midnight UTC".
func forecastText(period, end string, p *model.SpendingPeriod) string {
	text := fmt.Sprintf("%s, all users: %s spent, %s forecast %s", period, words.Money(p.Spent), words.Money(p.Forecast), end)
	switch {
	case p.Limit == nil:
		return text
	case p.UsedUpAt.IsZero(): // the budget is expected to last
		return text + " (budget " + words.ExactMoney(*p.Limit) + ")"
	}
	return text + " (" + words.ExactMoney(*p.Limit) + " budget runs out around " + words.Time(p.UsedUpAt) + ")"
}

// dimensionCells maps each --by dimension to a function that returns its value in a row.
var dimensionCells = map[string]func(*model.UsageRow) string{
	"workspace": func(r *model.UsageRow) string { return cmp.Or(r.WorkspaceName, r.Workspace) },
	"user":      func(r *model.UsageRow) string { return r.User },
	"project":   func(r *model.UsageRow) string { return cmp.Or(r.ProjectName, r.Project) },
	"gpu_type":  func(r *model.UsageRow) string { return r.GPUType },
	"model":     func(r *model.UsageRow) string { return r.Model },
	"day": func(r *model.UsageRow) string {
		if r.Day == nil {
			return ""
		}
		return r.Day.String()
	},
	"hour": func(r *model.UsageRow) string { return r.Hour.Format("2006-01-02T15:04Z") },
}

// usageColumns returns a column for each dimension in by, followed by the cost and time columns.
func usageColumns(by []string) []output.Column[model.UsageRow] {
	var columns []output.Column[model.UsageRow]
	for _, d := range by {
		cell := dimensionCells[d]
		if d == "hour" { // the format in dimensionCells is meant for CSV, so use a more readable one
			cell = func(r *model.UsageRow) string { return words.Time(r.Hour) }
		}

		if cell != nil {
			columns = append(columns, output.Column[model.UsageRow]{
				Title: strings.ToUpper(strings.ReplaceAll(d, "_", " ")),
				Cell:  cell,
			})
		}
	}

	return append(columns,
		output.Column[model.UsageRow]{
			Title: "SPENT",
			Cell:  func(r *model.UsageRow) string { return words.Money(r.Spent) },
		},
		output.Column[model.UsageRow]{
			Title: "TIME",
			Cell:  func(r *model.UsageRow) string { return words.Hours(r.MS) },
		},
		output.Column[model.UsageRow]{
			Title: "GPU TIME",
			Cell:  func(r *model.UsageRow) string { return words.Hours(r.GPUMS) },
		},
		output.Column[model.UsageRow]{
			Title: "RUNS",
			Cell:  func(r *model.UsageRow) string { return strconv.FormatInt(r.Runs, 10) },
		})
}

// unusedColumns returns the columns for idle and broken GPU time, leaving out those whose total is zero.
func unusedColumns(total *model.UsageRow) (columns []output.Column[model.UsageRow]) {
	if total.IdleGPUMS > 0 {
		columns = append(columns,
			output.Column[model.UsageRow]{
				Title: "IDLE GPU TIME",
				Cell:  func(r *model.UsageRow) string { return words.Hours(r.IdleGPUMS) },
			},
			output.Column[model.UsageRow]{
				Title: "IDLE COST",
				Cell:  func(r *model.UsageRow) string { return words.Money(r.IdleSpent) },
			})
	}

	if total.BrokenGPUMS > 0 {
		columns = append(columns,
			output.Column[model.UsageRow]{
				Title: "UNBILLED GPU TIME",
				Cell:  func(r *model.UsageRow) string { return words.Hours(r.BrokenGPUMS) },
			})
	}
	return columns
}

func writeUsageCSV(a *cli.App, report *model.UsageReport) error {
	var header []string
	for _, d := range report.By {
		if d == "workspace" {
			header = append(header, "workspace_id")
		}
		header = append(header, d)
	}
	header = append(header,
		"spent_usd", "spent_micro_usd", "charged_ms", "gpu_ms", "runs",
		"idle_gpu_ms", "idle_micro_usd", "broken_gpu_ms")

	w := output.NewCSVWriter(a.Stdout)
	if !a.NoHeaders {
		w.Write(header)
	}

	number := func(value int64) string { return strconv.FormatInt(value, 10) }
	for i := range report.Items {
		r := &report.Items[i]
		var cells []string
		for _, d := range report.By {
			if d == "workspace" {
				cells = append(cells, r.Workspace)
			}
			cells = append(cells, dimensionCells[d](r))
		}
		cells = append(cells,
			words.DecimalMoney(r.Spent), number(r.Spent), number(r.MS), number(r.GPUMS), number(r.Runs),
			number(r.IdleGPUMS), number(r.IdleSpent), number(r.BrokenGPUMS))
		w.Write(cells)
	}

	w.Flush()
	return w.Error()
}

// daysFlags select a range of days in the ledger, which records the cost of each run for each UTC day.
type daysFlags struct{ since, until string }

func (d *daysFlags) addTo(c *cobra.Command) {
	c.Flags().StringVar(&d.since, "since", "", "first UTC day to include, e.g. 2026-01-01 or 7d (days ago)")
	c.Flags().StringVar(&d.until, "until", "", "last UTC day to include, e.g. 2026-01-31 or 1d (days ago)")
}

// query returns the flags as a query. The daemon rejects invalid dates.
func (d *daysFlags) query(now time.Time) client.UsageQuery {
	return client.UsageQuery{Since: absoluteDay(now, d.since), Until: absoluteDay(now, d.until)}
}

// absoluteDay converts a relative day, such as "7d" for a week ago, to a UTC date. It returns anything else unchanged.
func absoluteDay(now time.Time, text string) string {
	days, relative := strings.CutSuffix(text, "d")
	if !relative {
		return text
	}

	n, err := strconv.ParseUint(days, 10, 16)
	if err != nil {
		return text
	}
	return now.UTC().AddDate(0, 0, -int(n)).Format(time.DateOnly)
}
