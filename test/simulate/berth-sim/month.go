package main

import (
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/test/simulate"
)

func hours(value float64) string { return strconv.FormatFloat(value, 'f', 1, 64) }

var waitsView = output.View[simulate.Waits]{Columns: []output.Column[simulate.Waits]{
	{Title: "PERSON OR WORK", Cell: func(w *simulate.Waits) string { return w.Name }},
	{Title: "RUNS", Cell: func(w *simulate.Waits) string { return strconv.Itoa(w.Runs) }},
	{Title: "GPU HOURS", Cell: func(w *simulate.Waits) string { return hours(w.GPUHours) }},
	{Title: "MEAN WAIT", Cell: func(w *simulate.Waits) string { return hours(w.MeanHours) }},
	{Title: "LONGEST WAIT", Cell: func(w *simulate.Waits) string { return hours(w.LongestHours) }},
	{Title: "LONGEST WITHOUT GPU", Cell: func(w *simulate.Waits) string {
		if w.LongestWithoutGPUHours == 0 {
			return ""
		}
		return hours(w.LongestWithoutGPUHours)
	}},
}}

func monthCommand(a *cli.App) *cobra.Command {
	var hosts, days int
	var seed uint64
	var pinsDisks bool
	c := &cobra.Command{
		Use:   "month",
		Short: "Measure the waits of 15 people and the idle GPUs during a month",
		Long: `Runs the scheduler and the cluster's state in simulated time, for 15 people in one
workspace on hosts with 8 GPUs. The people start notebooks, jobs and sweeps; five of them
have a deadline. The work grows with the number of hosts. All times are in hours.

LONGEST WITHOUT GPU is the longest time in which a person had waiting runs and no active
run. The last line counts the GPUs that were free while runs waited.`,
		Example:           `  berth-sim month --hosts 3`,
		Args:              cli.Args(),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	c.Flags().IntVar(&hosts, "hosts", 1, "number of hosts")
	c.Flags().IntVar(&days, "days", 30, "number of days on which people submit work")
	c.Flags().Uint64Var(&seed, "seed", 1, "seed of the random work")
	c.Flags().BoolVar(&pinsDisks, "pinned", false, "restart each notebook on the host of its disk")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if hosts < 1 || days < 1 {
			return cli.Usagef("--hosts %d --days %d: both must be at least 1", hosts, days)
		}
		r, err := simulate.Month(c.Context(), hosts, days, seed, pinsDisks)
		if err != nil {
			return err
		}
		if a.IsMachineReadable() {
			return a.WriteDocument(r)
		}
		if err := output.PrintList(a.Printer, waitsView, slices.Concat(r.People, r.Kinds, []simulate.Waits{r.Restarts})); err != nil {
			return err
		}
		a.PrintLine("restarts of notebooks that waited over an hour: %d; moves of disks: %d", r.Restarts.LongWaits, r.Moves)
		a.PrintLine("hosts: %d; GPU hours used: %.0f, idle although a waiting run would have fitted: %.0f, idle and too few for the waiting runs: %.0f",
			r.Hosts, r.GPUHours, r.IdleGPUHours, r.UnfitGPUHours)
		return nil
	}
	return c
}
