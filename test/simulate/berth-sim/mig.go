package main

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/test/simulate"
)

// migResult is the outcome of berth-sim mig for one mix.
type migResult struct {
	Mix      string         `json:"mix"`
	Load     float64        `json:"load"`
	Seeds    int            `json:"seeds"`
	Berth    slicesAccepted `json:"berth"`
	BestFit  slicesAccepted `json:"best_fit"`
	FirstFit slicesAccepted `json:"first_fit"`
}

// slicesAccepted is the share of the requests that one policy placed, in percent.
type slicesAccepted struct {
	Slices   float64 `json:"accepted_slices"`
	Requests float64 `json:"accepted_requests"`
}

func (s slicesAccepted) String() string {
	return fmt.Sprintf("%.2f%% / %.2f%%", s.Slices, s.Requests)
}

var migView = output.View[migResult]{
	Columns: []output.Column[migResult]{
		{Title: "MIX", Cell: func(r *migResult) string { return r.Mix }},
		{Title: "LOAD", Cell: func(r *migResult) string { return percent(100 * r.Load) }},
		{Title: "SEEDS", Cell: func(r *migResult) string { return strconv.Itoa(r.Seeds) }},
		{Title: "ACCEPTED, BY SLICE / REQUEST", Cell: func(r *migResult) string { return r.Berth.String() }},
		{Title: "BEST FIT", Cell: func(r *migResult) string { return r.BestFit.String() }},
		{Title: "FIRST FIT", Cell: func(r *migResult) string { return r.FirstFit.String() }},
	},
	ID:   func(r *migResult) string { return r.Mix },
	Name: func(r *migResult) string { return r.Mix },
}

// migFileText describes the file of --cluster.
const migFileText = `The file is YAML or JSON. Take the profiles from the driver: nvidia-smi mig -lgip prints
names, instances and compute slices (the number before the g); nvidia-smi mig -lgipp
prints the possible placements, for example {0,2,4}:2 for the starts 0, 2 and 4 and the
size 2.

  gpus:
    - model: A30
      count: 2    # number of GPUs
      slices: 4   # compute slices of each GPU
      profiles:
        - {name: 1g.6gb, slices: 1, instances: 4, size: 1, starts: [0, 1, 2, 3]}
        - {name: 2g.12gb, slices: 2, instances: 2, size: 2, starts: [0, 2]}
        - {name: 4g.24gb, slices: 4, instances: 1, size: 4, starts: [0]}
  mixes:          # how often each profile is requested, in any unit
    small: {1g.6gb: 70, 2g.12gb: 20, 4g.24gb: 10}`

func migCommand(a *cli.App) *cobra.Command {
	var file, seedRange string
	load, arrivals := 1.0, 20_000
	c := &cobra.Command{
		Use:   "mig --cluster FILE",
		Short: "Measure how many requests for MIG slices are placed",
		Long: `Creates and removes MIG slices on the described GPUs as requests start and end. Each
request is for one slice; a mix says how often each profile is requested. Requests arrive
as a Poisson process, and their lifetimes are exponentially distributed, with the same mean
for all profiles. On average they ask for --load times the compute slices that exist.
Requests that don't fit at once are dropped. The first tenth fills the cluster and isn't
counted. The result is, for each mix, the share of the requested compute slices and of the
requests that were placed: by the scheduler, and by two simple rules on the same requests.

` + migFileText,
		Example: `  berth-sim mig --cluster docs/examples/mig.yaml
  berth-sim mig --cluster mig.yaml --load 0.8 --seeds 1-3 -o json`,
		Args:              cli.Args(),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	f := c.Flags()
	f.StringVar(&file, "cluster", "", "YAML or JSON file of the GPUs and the requests")
	f.StringVar(&seedRange, "seeds", "42-51", "random seeds, as a range or a single number")
	f.Float64Var(&load, "load", load, "compute slices requested at a time, as a multiple of the compute slices that exist")
	f.IntVar(&arrivals, "requests", arrivals, "number of requests for each seed")
	c.RunE = func(c *cobra.Command, _ []string) error {
		switch {
		case file == "":
			return cli.Usagef("name the file to read with --cluster: see --help")
		case !(load > 0 && load <= maxLoad):
			return cli.Usagef("--load %v is outside 0…%d", load, maxLoad)
		case arrivals < 1:
			return cli.Usagef("--requests %d: must be at least 1", arrivals)
		}
		seeds, err := parseSeeds(seedRange)
		if err != nil {
			return err
		}
		cluster, err := readFile(file, simulate.ReadSlicedCluster)
		if err != nil {
			return err
		}
		var all []migResult
		for i := range cluster.Mixes {
			r := migResult{Mix: cluster.Mixes[i].Name, Load: load, Seeds: len(seeds)}
			for _, seed := range seeds {
				if err := r.add(c.Context(), cluster, &cluster.Mixes[i], seed, arrivals); err != nil {
					return err
				}
			}
			all = append(all, r)
		}
		return output.PrintList(a.Printer, migView, all)
	}
	return c
}

// add simulates one seed and adds its part of the mean.
func (r *migResult) add(ctx context.Context, cluster *simulate.SlicedCluster, mix *simulate.SliceMix, seed uint64, arrivals int) error {
	for _, policy := range []struct {
		place simulate.SlicePolicy
		sum   *slicesAccepted
	}{
		{simulate.BerthSlices(), &r.Berth},
		{simulate.BestFitSlices, &r.BestFit},
		{simulate.FirstFitSlices, &r.FirstFit},
	} {
		got, err := cluster.Churn(ctx, mix, policy.place, r.Load, seed, arrivals)
		if err != nil {
			return err
		}
		policy.sum.Slices += 100 * got.Slices / float64(r.Seeds)
		policy.sum.Requests += 100 * got.Requests / float64(r.Seeds)
	}
	return nil
}
