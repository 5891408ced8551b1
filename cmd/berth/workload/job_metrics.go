package workload

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
	"berth/model/jobmetrics"
)

func jobMetricsCommand(a *cli.App) *cobra.Command {
	var sortBy string
	command := &cobra.Command{
		Use:   "metrics NAME",
		Short: "Show the metrics reported by a job or array",
		Long: `Show the latest value of each metric for a job, or for every task in an array. This works
while the job is running and after it finishes. The web UI also plots the values.

The job's TensorBoard logs, Hugging Face trainer_state.json and CSV logs are read
automatically. To report other metrics, write to $BERTH_RESULTS/metrics.json or metrics.jsonl.
The file holds a single JSON object, or one object per line.`,
		Example: `  berth job metrics train
  berth job metrics grid --sort val_loss
  berth job metrics grid -o json | jq '.[].metrics'`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			reports, err := readMetrics(c.Context(), cl, args[0])
			if err != nil {
				return err
			}

			names := jobmetrics.Names(reports)
			if err := sortByMetric(reports, sortBy); err != nil {
				return err
			}

			view := metricsTableView(names, readTasks(c.Context(), cl, args[0]))
			printErr := output.PrintList(a.Printer, view, reports)
			if !a.IsForPeople() {
				return printErr
			}

			notes := metricsNotes(reports)
			for _, r := range reports {
				for _, note := range notes[r.Instance] {
					a.PrintNote("%s", note)
				}
			}
			if len(names) == 0 && len(notes) == 0 {
				a.PrintNote("No metrics for %s", args[0])
				a.PrintNote(`To report metrics, log them with TensorBoard, ` +
					`or write lines like {"step": 1, "loss": 0.3} to $BERTH_RESULTS/metrics.json`)
			}
			return printErr
		}),
	}
	command.Flags().StringVar(&sortBy, "sort", "", "sort tasks by `METRIC`, lowest first (-METRIC: highest first)")
	return command
}

// metricsNotes returns the lines to print about each job's metrics, keyed by the job's ID. They say why metrics are
// missing or incomplete, and whether a restart began the training from scratch instead of resuming it.
func metricsNotes(reports []jobmetrics.Report) map[string][]string {
	// The tasks of a sweep tend to have the same problem, so only the first of them gets a note.
	unreported := map[string]int{} // how many tasks have each problem; a problem is removed once it has a note
	for _, r := range reports {
		unreported[r.Problem]++
	}

	notes := map[string][]string{}
	lastStartedOver := ""
	for _, r := range reports {
		if count := unreported[r.Problem]; r.Problem != "" && count > 0 {
			names := r.Name
			if count > 1 {
				names += fmt.Sprintf(" and %d more", count-1)
			}
			notes[r.Instance] = append(notes[r.Instance], names+": "+words.Sanitize(r.Problem))
			delete(unreported, r.Problem)
		}
		if r.StartedOverAfter != "" {
			note := r.Name + ": " + model.DescribeStartOver(words.Sanitize(r.StartedOverAfter))
			notes[r.Instance] = append(notes[r.Instance], note)
			lastStartedOver = r.Instance
		}
	}

	// Give the advice on resuming only once, after the last note that it applies to.
	if lastStartedOver != "" {
		notes[lastStartedOver] = append(notes[lastStartedOver], model.ResumeAdvice)
	}
	return notes
}

// metricsTableView returns a table with one column for each of the named metrics. tasks holds an array's tasks, keyed by
// ID, and is empty for other jobs.
func metricsTableView(names []string, tasks map[string]*model.Instance) output.View[jobmetrics.Report] {
	hasValues := false
	hasFailures := false
	for _, task := range tasks {
		hasValues = hasValues || valuesText(task) != ""
		hasFailures = hasFailures || task.Status == model.StatusFailed
	}

	taskColumn := func(title string, text func(*model.Instance) string) output.Column[jobmetrics.Report] {
		cell := func(r *jobmetrics.Report) string {
			if task := tasks[r.Instance]; task != nil {
				return text(task)
			}
			return ""
		}
		return output.Column[jobmetrics.Report]{Title: title, Cell: cell}
	}

	columns := []output.Column[jobmetrics.Report]{
		{Title: "NAME", Cell: func(r *jobmetrics.Report) string { return r.Name }},
	}
	if hasFailures { // a task that crashed after a few steps may have the best value
		columns = append(columns, taskColumn("STATUS", (*model.Instance).JobStatus))
	}
	if hasValues {
		columns = append(columns, taskColumn("VALUES", valuesText))
	}
	for _, name := range names {
		columns = append(columns, output.Column[jobmetrics.Report]{
			Title: metricTitle(name),
			Cell:  func(r *jobmetrics.Report) string { return r.Format(name, shownDigits) },
		})
	}
	return output.View[jobmetrics.Report]{Columns: columns}
}

// sortByMetric implements --sort. Tasks without a finite value come last in both directions.
func sortByMetric(reports []jobmetrics.Report, order string) error {
	names := jobmetrics.Names(reports)
	if order == "" || len(names) == 0 {
		return nil
	}

	name := order
	sign := 1.0
	if rest, descending := strings.CutPrefix(order, "-"); descending {
		name = rest
		sign = -1
	}

	if choices := jobmetrics.Choices(reports, name); len(choices) > 0 {
		return cli.Usagef("--sort: %q could mean several runs: %s", name, words.Sanitize(strings.Join(choices, ", "))).
			Advise("Pass one of those, or have the job write their mean to $BERTH_RESULTS/metrics.json")
	}
	if !slices.Contains(names, name) {
		return cli.Usagef("--sort: unknown metric %q", name).
			Advise("Available metrics: %s", words.Sanitize(strings.Join(names, ", ")))
	}

	sortKey := func(r jobmetrics.Report) float64 {
		for _, m := range r.Metrics {
			if m.Name == name && m.SharedName != name && m.Value != nil {
				return sign * *m.Value
			}
		}
		return math.Inf(1)
	}

	slices.SortStableFunc(reports, func(a, b jobmetrics.Report) int { return cmp.Compare(sortKey(a), sortKey(b)) })
	return nil
}

const (
	// shownDigits is how many significant digits a table shows for each metric.
	shownDigits = 5
	// narrowMetrics is the number of metrics that a table shows without -o wide.
	narrowMetrics = 6
)

// readMetrics returns the metrics of a job, or of all tasks of an array.
func readMetrics(ctx context.Context, cl *client.Client, job string) ([]jobmetrics.Report, error) {
	return cli.ListAll(ctx, cl.Metrics(job), client.ListOptions{})
}

// readTasks returns an array's tasks, keyed by ID. The result is empty if the job isn't an array.
func readTasks(ctx context.Context, cl *client.Client, array string) map[string]*model.Instance {
	// Ignore the error, which means that the job isn't an array.
	list, _ := cli.ListAll(ctx, cl.Instances, client.ListOptions{Array: array})

	tasks := map[string]*model.Instance{}
	for i := range list {
		tasks[list[i].ID] = &list[i]
	}
	return tasks
}

func metricTitle(name string) string { return words.Sanitize(strings.ToUpper(name)) }

// taskMetrics holds the metrics that berth ps shows next to an array's tasks.
type taskMetrics struct {
	// names lists the metrics that have a column. Only the first fetch sets it, because --watch prints the column
	// titles only once.
	names     []string
	narrow    []string                      // the names whose columns are shown without -o wide
	summaries map[string]jobmetrics.Summary // keyed by task ID
	notes     map[string][]string           // keyed by task ID
}

// withMetrics wraps fetch so that, when listing one array's tasks, it also stores their metrics in l.metrics. A user
// who isn't allowed to read the metrics sees the list without the metric columns.
func (l *listFlags) withMetrics(fetch cli.Fetcher[model.Instance]) cli.Fetcher[model.Instance] {
	return func(ctx context.Context, cl *client.Client) ([]model.Instance, error) {
		tasks, err := fetch(ctx, cl)
		if err != nil || l.Array == "" || l.Array == "*" { // "*" means all arrays
			return tasks, err
		}

		reports, err := readMetrics(ctx, cl, l.Array)
		if model.CodeOf(err) == model.CodeDenied {
			return tasks, nil
		}

		if l.metrics.summaries == nil { // the first fetch
			l.metrics.names = jobmetrics.Names(reports)
			l.metrics.narrow = narrowNames(l.metrics.names)
		}
		l.metrics.summaries = jobmetrics.ByInstance(reports)
		l.metrics.notes = metricsNotes(reports)
		return tasks, err
	}
}

// narrowNames returns the metrics that a table shows without -o wide. It prefers evaluation metrics, such as val_loss,
// and then training losses. Simply taking the first names would miss both, because frameworks log them last.
func narrowNames(names []string) []string {
	var evaluations, losses, others []string
	for _, name := range names {
		switch {
		case jobmetrics.IsHeldOut([]byte(name)):
			evaluations = append(evaluations, name)
		case jobmetrics.IsHeadline([]byte(name)):
			losses = append(losses, name)
		default:
			others = append(others, name)
		}
	}
	return slices.Concat(evaluations, losses, others)[:min(len(names), narrowMetrics)]
}

// columns returns a column for each metric.
func (m *taskMetrics) columns() (columns []output.Column[model.Instance]) {
	for _, name := range m.names {
		columns = append(columns, output.Column[model.Instance]{
			Title: metricTitle(name),
			Wide:  !slices.Contains(m.narrow, name),
			Cell: func(i *model.Instance) string {
				summary := m.summaries[i.ID]
				return summary.Format(name, shownDigits)
			},
		})
	}
	return columns
}
