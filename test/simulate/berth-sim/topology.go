package main

import (
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/test/simulate"
)

// topologyResult is the outcome of berth-sim topology for one node. Two and Four are the link quality, in percent, that
// berth's scheduler achieved for 2-GPU and 4-GPU runs. The other pairs are the same figures for NVIDIA's best-effort
// rule, as measured here and as published.
type topologyResult struct {
	Node           string  `json:"node"`
	Seeds          int     `json:"seeds"`
	Two            float64 `json:"two_gpus"`
	Four           float64 `json:"four_gpus,omitempty"`
	BestEffortTwo  float64 `json:"best_effort_two_gpus,omitempty"`
	BestEffortFour float64 `json:"best_effort_four_gpus,omitempty"`
	PublishedTwo   float64 `json:"published_two_gpus,omitempty"`
	PublishedFour  float64 `json:"published_four_gpus,omitempty"`
}

var topologyView = output.View[topologyResult]{
	Columns: []output.Column[topologyResult]{
		{Title: "NODE", Cell: func(r *topologyResult) string { return r.Node }},
		{Title: "SEEDS", Cell: func(r *topologyResult) string { return strconv.Itoa(r.Seeds) }},
		{Title: "2 GPUS", Cell: func(r *topologyResult) string { return percent(r.Two) }},
		{Title: "4 GPUS", Cell: func(r *topologyResult) string { return percent(r.Four) }},
		{Title: "BEST EFFORT, 2", Cell: func(r *topologyResult) string { return percent(r.BestEffortTwo) }},
		{Title: "BEST EFFORT, 4", Cell: func(r *topologyResult) string { return percent(r.BestEffortFour) }},
		{Title: "PUBLISHED, 2", Cell: func(r *topologyResult) string { return percent(r.PublishedTwo) }},
		{Title: "PUBLISHED, 4", Cell: func(r *topologyResult) string { return percent(r.PublishedFour) }},
	},
	ID:   func(r *topologyResult) string { return r.Node },
	Name: func(r *topologyResult) string { return r.Node },
}

func topologyCommand(a *cli.App) *cobra.Command {
	var file, seedRange string
	var requests int
	c := &cobra.Command{
		Use:   "topology --links FILE",
		Short: "Measure how well the GPUs are linked that runs get",
		Long: `Sends requests for 1, 2 or 4 GPUs (5 : 1 : 1, at random) to each node of the file, one
node at a time. Before each request, every run ends with a probability of 1/9. Requests for
more GPUs than are free are dropped. The result is the link score of the GPUs that a run
got, divided by the best link score of as many GPUs of the idle node: the mean over all
requests for 2 and for 4 GPUs. For nodes with up to 8 GPUs, the best-effort rule of NVIDIA's
device plugin is measured on the same requests. The published result of that rule on a
DGX-1V is shown too.

The file is CSV; the first row names the columns: node, a and b (indexes of two GPUs, from
0) and score: 100 for each NVLink, and for PCIe 60 (same board), 50 (one switch), 40
(several switches), 30 (host bridge), 20 (same CPU) or 10 (other). Several rows of one pair
are added. docs/examples/links.csv describes a DGX-1V.`,
		Example:           `  berth-sim topology --links links.csv --seeds 1-3`,
		Args:              cli.Args(),
		ValidArgsFunction: cobra.NoFileCompletions,
	}

	f := c.Flags()
	f.StringVar(&file, "links", "", "CSV file of the links")
	f.StringVar(&seedRange, "seeds", "42-51", "random seeds, as a range or a single number")
	f.IntVar(&requests, "requests", 20_000, "number of requests for each seed")

	c.RunE = func(c *cobra.Command, _ []string) error {
		if file == "" {
			return cli.Usagef("name the file to read with --links: see --help")
		}
		if requests < 1 {
			return cli.Usagef("--requests %d: must be at least 1", requests)
		}
		seeds, err := parseSeeds(seedRange)
		if err != nil {
			return err
		}

		nodes, err := readFile(file, simulate.ReadLinks)
		if err != nil {
			return err
		}

		var results []topologyResult
		for _, n := range nodes {
			r, err := measureLinks(c.Context(), n, seeds, requests)
			if err != nil {
				return err
			}
			results = append(results, r)
		}
		return output.PrintList(a.Printer, topologyView, results)
	}
	return c
}

// measureLinks returns a node's link quality, averaged over the seeds.
func measureLinks(ctx context.Context, n simulate.Node, seeds []uint64, requests int) (topologyResult, error) {
	published := simulate.PublishedLinkQuality(n.Name)
	r := topologyResult{
		Node:          n.Name,
		Seeds:         len(seeds),
		PublishedTwo:  100 * published.Two,
		PublishedFour: 100 * published.Four,
	}

	for _, seed := range seeds {
		ours, rule, err := simulate.Topology(ctx, n, seed, requests)
		if err != nil {
			return topologyResult{}, err
		}

		weight := 100 / float64(len(seeds)) // averages over the seeds and converts to percent
		r.Two += weight * ours.Two
		r.Four += weight * ours.Four
		r.BestEffortTwo += weight * rule.Two
		r.BestEffortFour += weight * rule.Four
	}
	return r, nil
}
