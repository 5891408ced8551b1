package workload

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
)

// A gang is a multi-node job whose containers, called ranks, start and stop together. This file formats gangs for the
// CLI's output.

const gangHelp = `--gang runs a multi-node job. Its ranks (NAME-0, NAME-1 and so on) start together, and all
stop if one fails. torchrun and accelerate find the other ranks automatically. For mpirun
or deepspeed, add --launcher to run the command only on rank 0. With --sweep or --array,
each task is a gang (NAME_3-0, NAME_3-1).`

// printGangLines lists the ranks of a newly submitted gang, and suggests commands to run next.
func printGangLines(a *cli.App, gang *model.Instance) {
	if !gang.IsGang() || !a.IsForPeople() {
		return
	}

	ranks := gang.GangRanks
	a.PrintLine("  gang of %d ranks (%s to %s)", len(ranks), ranks[0].Name, ranks[len(ranks)-1].Name)
	a.PrintLine("  To follow the logs: berth logs -f %s", gang.Name)
	a.PrintLine("  To see nodes and costs: berth get %s", gang.Name)
}

// gangText describes a gang, or a rank's place in its gang. It returns an empty string for any other instance.
func gangText(i *model.Instance) string {
	switch {
	case i.Size == 0: // not a gang
		return ""
	case i.Group != "": // a rank; Group is its gang's ID
		return fmt.Sprintf("rank %d of %d (to see all ranks: berth get %s)", i.Rank, i.Size, i.TaskName())
	case i.JobArray != nil: // an array whose tasks are gangs
		return fmt.Sprintf("%d ranks per task (resources are per rank)", i.Size)
	}
	return fmt.Sprintf("%d ranks (resources are per rank)", i.Size)
}

// gangSections describes a gang's ranks and its latest attempt.
func gangSections(n *cli.NameResolver, gang *model.Instance) []output.Section {
	rows := [][]string{{"RANK", "NAME", "NODE", "PHASE", "REASON", "EXIT", "COST"}}
	for _, rank := range gang.GangRanks {
		run := rank.LatestRun
		if run == nil {
			continue
		}

		cost := totalCostText(&model.Instance{Cost: rank.Cost, LatestRun: run})
		row := orDashes(strconv.Itoa(rank.Rank), rank.Name, run.NodeName, string(run.Phase),
			words.Reason(rank.Reason), exitText(run), cost)
		rows = append(rows, row)
	}

	sections := []output.Section{
		{Label: "Ranks", Rows: rows},
		{Label: "Attempt", Text: strconv.Itoa(gang.Attempts)},
		{Label: "Exit code", Text: latestRunText(gang, exitText)},
		{Label: "Rate", Text: priceBesideWarnings(gang)},
		{Label: "Cost", Text: totalCostText(gang)},
	}

	run, err := n.Run(gang.Run)
	if err != nil {
		return sections // show what we have without the run's details
	}

	runDetails := []output.Section{
		{Label: "Image", Text: run.Spec.Image},
		{Label: "Command", IsVerbatim: true, Text: commandText(&run.Spec)},
		{Label: "Max duration", Text: maxDurationText(run)},
	}
	return slices.Concat(sections, runDetails, jobSections(gang, run), failureSections(n, run, gang.Name))
}

// networkSections describes a gang's network. network may be nil.
func networkSections(network *model.GangNetwork) []output.Section {
	if network == nil {
		return nil
	}

	sections := []output.Section{
		{Label: "Network", Text: network.Summary},
		{Label: "Addresses", Rows: output.Map(network.Ranks, func(m model.RankAddress) []string {
			return []string{m.Name, m.NodeName, cmp.Or(m.Interface.String(), m.Address)}
		})},
	}

	for _, text := range network.Warnings {
		sections = append(sections, output.Section{Label: "Warning", Text: text})
	}
	return sections
}

// orDashes returns the cells of a row, with a dash for each empty cell.
func orDashes(cells ...string) []string {
	return output.Map(cells, func(cell string) string { return cmp.Or(cell, "-") })
}
