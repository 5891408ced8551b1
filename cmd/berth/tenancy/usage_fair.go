package tenancy

import (
	"context"
	"slices"
	"strconv"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/gpu"
	"berth/internal/words"
	"berth/model"
)

// showFairShare implements "berth usage --fair", which shows who is next in the queue and why.
//
// A user's score is their recent GPU time, plus an amount for what they're using now. The lowest score goes first.
// Some users, such as those added by a workspace admin, compete with other workspaces as a group, with a combined group
// score. That way, a workspace can't get ahead by creating fake users.
func showFairShare(ctx context.Context, a *cli.App, cl *client.Client) error {
	report, err := cl.FairShare(ctx)
	if err != nil {
		return err
	}

	n := cli.NewNameResolver(ctx, cl)
	switch {
	case a.IsMachineReadable():
		return a.WriteDocument(report)
	case a.Format == "csv":
		return writeFairShareCSV(a, n, report)
	}

	if len(report.Items) > 0 {
		view := output.View[model.FairShareUser]{Columns: fairShareColumns(n, report.Items)}
		if err := output.PrintList(a.Printer, view, report.Items); err != nil {
			return err
		}
	}

	if !a.NoHeaders {
		a.PrintLine("%s", report.Summary)
		a.PrintNote("%s", report.Rule)
	}
	return nil
}

// fairShareColumns returns the table's columns. It leaves out the workspace, group score and expected start unless
// they add information.
func fairShareColumns(n *cli.NameResolver, rows []model.FairShareUser) (columns []output.Column[model.FairShareUser]) {
	add := func(title string, cell func(*model.FairShareUser) string) {
		columns = append(columns, output.Column[model.FairShareUser]{
			Title:     title,
			Cell:      cell,
			HasAdvice: title == "WHY",
		})
	}

	add("POSITION", func(r *model.FairShareUser) string {
		if r.Position == 0 { // the user has no queued runs
			return ""
		}
		return strconv.Itoa(r.Position)
	})

	add("USER", func(r *model.FairShareUser) string { return r.User })
	if slices.ContainsFunc(rows, func(r model.FairShareUser) bool { return r.Workspace != rows[0].Workspace }) {
		add("WORKSPACE", func(r *model.FairShareUser) string { return n.Workspace(r.Workspace) })
	}

	add("RECENT GPU TIME", func(r *model.FairShareUser) string { return words.Hours(r.RecentGPUMS) })
	add("GPUS IN USE", func(r *model.FairShareUser) string {
		gpus := func(milli int64) string {
			return strconv.FormatFloat(float64(milli)/gpu.MilliPerDevice, 'f', -1, 64)
		}
		if r.CountsAsMilli > 0 {
			return gpus(r.HeldGPUMilli) + " (counts as " + gpus(r.CountsAsMilli) + " based on CPU or memory use)"
		}
		return gpus(r.HeldGPUMilli)
	})

	add("SCORE", func(r *model.FairShareUser) string { return words.Hours(r.ScoreMS) })
	if slices.ContainsFunc(rows, func(r model.FairShareUser) bool { return r.GroupScoreMS > 0 }) {
		// The API omits the group score if it equals the user's own score.
		add("GROUP SCORE", func(r *model.FairShareUser) string { return words.Hours(max(r.GroupScoreMS, r.ScoreMS)) })
	}

	add("QUEUED", func(r *model.FairShareUser) string { return strconv.Itoa(r.Waiting) })
	add("NEXT", func(r *model.FairShareUser) string { return r.NextName })

	expectedStart := func(r *model.FairShareUser) string {
		if e := n.QueueEntry(r.NextInstance); e != nil && !e.StartsAt.IsZero() {
			return output.Remaining(e.StartsAt)
		}
		return ""
	}
	hasExpectedStart := func(r model.FairShareUser) bool { return r.Position > 0 && expectedStart(&r) != "" }
	if slices.ContainsFunc(rows, hasExpectedStart) {
		add("EXPECTED START", expectedStart)
	}

	add("WHY", func(r *model.FairShareUser) string { return r.Why })
	return columns
}

func writeFairShareCSV(a *cli.App, n *cli.NameResolver, report *model.FairShare) error {
	w := output.NewCSVWriter(a.Stdout)
	if !a.NoHeaders {
		w.Write([]string{
			"position", "user", "workspace", "recent_gpu_ms", "held_gpu_milli",
			"score_ms", "group_score_ms", "waiting", "next_name", "why",
		})
	}

	number := func(value int64) string { return strconv.FormatInt(value, 10) }
	for i := range report.Items {
		r := &report.Items[i]
		groupScore := max(r.GroupScoreMS, r.ScoreMS) // GroupScoreMS is omitted if the two are equal
		w.Write([]string{
			strconv.Itoa(r.Position), r.User, n.Workspace(r.Workspace), number(r.RecentGPUMS), number(r.HeldGPUMilli),
			number(r.ScoreMS), number(groupScore), strconv.Itoa(r.Waiting), r.NextName, r.Why,
		})
	}

	w.Flush()
	return w.Error()
}
