package tenancy

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
)

// LedgerCommand returns the "berth admin ledger" command group. The ledger records what each run (one execution of a
// notebook, service or job) cost on each UTC day.
func LedgerCommand(a *cli.App) *cobra.Command {
	return a.Group("ledger", "Export per-run costs", nil, nil, ledgerExportCommand(a))
}

func ledgerExportCommand(a *cli.App) *cobra.Command {
	var days daysFlags
	var file string
	c := &cobra.Command{
		Use:   "export",
		Short: "Export costs with one row per run and day",
		Long: `Export a consistent view of the cost ledger as JSON Lines, or as CSV with -o csv. There's
one row per run and UTC day, for all users. Amounts are in millionths of a US dollar.

Without --workspace, cluster admins get all workspaces and other users get their default one.
Rows for active runs aren't final and will keep growing.

The total is printed last, on stderr if the rows go to stdout.`,
		Example: `  berth admin ledger export --since 2026-01-01 --until 2026-01-31 -o csv --file january.csv
  berth admin ledger export --workspace vision | jq .amount_micro_usd`,
		Annotations: map[string]string{cli.OutputsAnnotation: "json csv"},
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			exporter := &ledgerExporter{csv: a.Format == "csv", headers: !a.NoHeaders, progress: a.NewProgress()}
			query := days.query(time.Now())
			export := func(w io.Writer) error { return exporter.write(c.Context(), cl, query, w) }

			if file == "" {
				if err := export(a.Stdout); err != nil {
					return err
				}
				a.PrintNote("%s", exporter.summary())
				return nil
			}

			if err := a.SaveFile(file, export); err != nil {
				return err
			}
			a.PrintLine("%s: %s", file, exporter.summary())
			return nil
		}),
	}

	days.addTo(c)
	c.Flags().StringVar(&file, "file", "", "write to this file (replaced only if the export completes)")
	return c
}

// ledgerExporter writes ledger rows and keeps a running total.
type ledgerExporter struct {
	csv      bool // write CSV instead of JSON Lines
	headers  bool // start the CSV with a header row
	progress *output.Progress

	rows       int
	unfinished int   // rows that aren't final yet
	amount     int64 // in millionths of a US dollar
}

func (e *ledgerExporter) summary() string {
	text := words.Count(e.rows, "row") + ", " + words.Money(e.amount)
	if e.unfinished > 0 {
		text += fmt.Sprintf(" (%s not final)", words.Count(e.unfinished, "row"))
	}
	return text
}

// progressRows is how many rows are written between progress updates.
const progressRows = 1000

// write streams the ledger entries that match q to the writer, and adds them to the totals.
func (e *ledgerExporter) write(ctx context.Context, cl *client.Client, q client.UsageQuery, to io.Writer) error {
	defer e.progress.Clear()

	out := bufio.NewWriter(to)
	csvWriter := output.NewCSVWriter(out)
	jsonEncoder := output.NewJSONEncoder(out)
	if e.csv && e.headers {
		csvWriter.Write(ledgerHeader)
	}

	for entry, err := range cl.Ledger(ctx, q) {
		if err != nil {
			return err
		}

		if e.csv {
			csvWriter.Write(ledgerCells(&entry))
			err = csvWriter.Error()
		} else {
			err = jsonEncoder.Encode(&entry)
		}
		if err != nil {
			return err
		}

		e.rows++
		e.amount += entry.Amount
		if !entry.Final {
			e.unfinished++
		}
		if e.progress.IsLive && e.rows%progressRows == 0 {
			e.progress.Show(e.summary())
		}
	}

	csvWriter.Flush()
	if err := csvWriter.Error(); err != nil {
		return err
	}
	return out.Flush()
}

// ledgerHeader is the CSV header row. Its order must match ledgerCells.
var ledgerHeader = []string{
	"run", "instance", "workspace", "user", "project", "kind", "gpu_type", "day", "generation",
	"rate_micro_usd_per_hour", "amount_micro_usd", "charged_ms", "charged_through_ms", "final",
	"model", "prompt_tokens", "completion_tokens",
	"idle_ms", "broken_ms", "broken_reason",
}

func ledgerCells(l *model.LedgerEntry) []string {
	values := []any{
		l.Run, l.Instance, l.Workspace, l.User, l.Project, l.Kind, l.GPUType, l.Day, l.Generation,
		l.Rate, l.Amount, l.MS, l.ChargedThrough, l.Final,
		l.Model, l.PromptTokens, l.CompletionTokens,
		l.Unused.IdleMS, l.Unused.BrokenMS, l.BrokenReason,
	}
	return output.Map(values, func(value any) string { return fmt.Sprint(value) })
}
