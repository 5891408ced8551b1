package main

import (
	"cmp"
	"strconv"

	"github.com/spf13/cobra"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/test/simulate"
)

// churnResult is the outcome of berth-sim churn for one trace, which is a file of recorded requests.
type churnResult struct {
	Trace   string  `json:"trace"`
	Load    float64 `json:"load"`             // demand, as a multiple of the cluster's GPU count
	Seeds   int     `json:"seeds"`            // number of random seeds that the results are averaged over
	GPU     float64 `json:"accepted_gpu"`     // percentage of the requested GPUs that were assigned
	Several float64 `json:"accepted_several"` // percentage of the multi-GPU requests that were placed
}

var churnView = output.View[churnResult]{
	Columns: []output.Column[churnResult]{
		{Title: "TRACE", Cell: func(r *churnResult) string { return r.Trace }},
		{Title: "LOAD", Cell: func(r *churnResult) string { return percent(100 * r.Load) }},
		{Title: "SEEDS", Cell: func(r *churnResult) string { return strconv.Itoa(r.Seeds) }},
		{Title: "ACCEPTED, BY GPU", Cell: func(r *churnResult) string { return percent(r.GPU) }},
		{Title: "REQUESTS FOR SEVERAL GPUS", Cell: func(r *churnResult) string { return percent(r.Several) }},
	},
	ID:   func(r *churnResult) string { return r.Trace },
	Name: func(r *churnResult) string { return r.Trace },
}

func churnCommand(a *cli.App) *cobra.Command {
	var flags traceFlags
	var arrivals int
	c := &cobra.Command{
		Use:   "churn --nodes FILE --pods FILE",
		Short: "Measure how many requests are placed while runs start and end",
		Long: `Sends recorded requests in random order to the scheduler, on a cluster of the described
nodes. Runs start and end at random times; on average they ask for --load times the GPUs of
the cluster. Requests that don't fit at once are dropped. The result is the share of the
requested GPUs that was given, and the share of the requests for several GPUs that were
placed.

` + traceFilesText,
		Example:           `  berth-sim churn --nodes nodes.csv --pods monday.csv --load 0.8`,
		Args:              cli.Args(),
		ValidArgsFunction: cobra.NoFileCompletions,
	}

	flags.addTo(c)
	c.Flags().Lookup("load").Usage = "GPUs requested at a time, as a multiple of the GPUs that exist (default 1)"
	c.Flags().IntVar(&arrivals, "requests", 20_000, "number of requests for each seed")

	c.RunE = func(c *cobra.Command, _ []string) error {
		if arrivals < 1 {
			return cli.Usagef("--requests %d: must be at least 1", arrivals)
		}

		var results []churnResult
		simulateTrace := func(trace string, nodes []simulate.Node, requests []simulate.Request, seeds []uint64) error {
			r := churnResult{Trace: trace, Load: cmp.Or(flags.load, 1), Seeds: len(seeds)}
			for _, seed := range seeds {
				accepted, err := simulate.Churn(c.Context(), nodes, requests, r.Load, seed, arrivals)
				if err != nil {
					return err
				}
				r.GPU += 100 * accepted.GPU / float64(len(seeds))
				r.Several += 100 * accepted.MultiGPU / float64(len(seeds))
			}
			results = append(results, r)
			return nil
		}
		if err := flags.forEachTrace(simulateTrace); err != nil {
			return err
		}
		return output.PrintList(a.Printer, churnView, results)
	}
	return c
}
