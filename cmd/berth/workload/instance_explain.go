package workload

import (
	"slices"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
)

func instanceExplainCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "explain NAME",
		Short: "Explain the status of an instance, and what it waits for",
		Long: `Explains the status of an instance. For a pending instance the scheduler checks again
what each node lacks, and shows the position in the queue, the expected start, who is in
the way, and what would make the instance start sooner. For a gang on its nodes, the
command shows which network the jobs use. For a run with idle GPUs, the command says
what keeps the run from being stopped. It also shows what will stop a run.`,
		Example: `  berth explain demo`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			e, err := cl.ExplainInstance(c.Context(), args[0])
			if err != nil {
				return err
			}
			return output.PrintObject(a.Printer, e, e.Name, func(e *model.Explanation) []output.Section {
				return explanationDetail(cli.NewNameResolver(c.Context(), cl), e)
			})
		}),
	}
}

func explanationDetail(n *cli.NameResolver, e *model.Explanation) []output.Section {
	complete := func(text string) string { return n.InWorkspace(e.Workspace, n.WithOwner(e.Owner, e.Name, text)) }
	sections := []output.Section{
		{Label: "Name", Text: e.Name},
		{Label: "Status", Text: string(e.Status)},
		{Label: "Reason", Text: words.Reason(e.Reason)},
		{Label: "Message", Text: complete(e.Message)},
		{Label: "Since", Text: output.Time(e.Since)},
		{Label: "After", Rows: dependencyRows(e.After)},
		{Label: "Run", Text: e.Run},
		{Label: "Phase", Text: string(e.Phase)},
		{Label: "Rate", Text: priceText(e.Price)},
		{Label: "Idle", Text: e.Idle},
		{Label: "Others wait", Text: complete(e.InTheWay)},
	}
	if e.Lent {
		sections = append(sections, output.Section{Label: "Lent", Text: lentText})
	}
	sections = slices.Concat(sections, warningSections(e.Warnings, complete), networkSections(e.Network), queueSections(n, e.Queue))
	if e.Placement != nil {
		sections = append(sections, output.Section{Label: "Placement", Text: placementText(n, e.Placement)})
	}
	if e.Phase == model.PhaseFailed {
		run, _ := n.Run(e.Run)
		sections = append(sections, failureSections(n, run, e.Name)...)
	}
	return sections
}
