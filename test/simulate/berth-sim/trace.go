package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/test/simulate"
)

// traceResult is the outcome of berth-sim trace for one trace, which is a file of recorded requests. BestFit, FGD and
// FirstFit are the published values of Allocated for other scheduling policies, or zero if there are none.
type traceResult struct {
	Trace     string  `json:"trace"`
	Load      float64 `json:"load"`      // demand, as a multiple of the cluster's GPU count
	Seeds     int     `json:"seeds"`     // number of random seeds that the result is averaged over
	Allocated float64 `json:"allocated"` // percentage of the GPUs in use at the end
	BestFit   float64 `json:"best_fit,omitempty"`
	FGD       float64 `json:"fgd,omitempty"`
	FirstFit  float64 `json:"first_fit,omitempty"`
}

var traceView = output.View[traceResult]{
	Columns: []output.Column[traceResult]{
		{Title: "TRACE", Cell: func(r *traceResult) string { return r.Trace }},
		{Title: "LOAD", Cell: func(r *traceResult) string { return percent(100 * r.Load) }},
		{Title: "SEEDS", Cell: func(r *traceResult) string { return strconv.Itoa(r.Seeds) }},
		{Title: "ALLOCATED", Cell: func(r *traceResult) string { return percent(r.Allocated) }},
		{Title: "BEST FIT", Cell: func(r *traceResult) string { return percent(r.BestFit) }},
		{Title: "FGD", Cell: func(r *traceResult) string { return percent(r.FGD) }},
		{Title: "FIRST FIT, RANDOM ORDER", Cell: func(r *traceResult) string { return percent(r.FirstFit) }},
	},
	ID:   func(r *traceResult) string { return r.Trace },
	Name: func(r *traceResult) string { return r.Trace },
}

// percent formats a percentage for a table cell, and leaves the cell blank for zero.
func percent(p float64) string {
	if p == 0 {
		return ""
	}
	return fmt.Sprintf("%.2f%%", p)
}

// traceFlags are the flags of commands that read recorded requests.
type traceFlags struct {
	nodes string
	pods  []string
	seeds string
	load  float64 // 0 selects the command's default
}

// traceFilesText is the help text for the files that --nodes and --pods name.
const traceFilesText = `The files are CSV; the first row names the columns. Nodes: sn, cpu_milli, memory_mib, gpu
(number of GPUs) and model. Pods: cpu_milli, memory_mib, num_gpu, gpu_milli (thousandths
of each GPU; less than 1000 only for a single GPU) and gpu_spec ("A|B": allowed models).`

func (t *traceFlags) addTo(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&t.nodes, "nodes", "", "CSV file of the nodes")
	f.StringArrayVar(&t.pods, "pods", nil, "CSV file of the requests; repeat for more files")
	f.StringVar(&t.seeds, "seeds", "42-51", "random seeds, as a range or a single number")
	f.Float64Var(&t.load, "load", 0,
		"GPUs requested, as a multiple of the GPUs that exist (default: the load of the published figures, else 1.3)")
}

const (
	// defaultLoad is the load for traces that have no published results.
	defaultLoad = 1.3

	// maxLoad and maxSeeds keep a typo from using up all memory.
	maxLoad  = 100
	maxSeeds = 10_000
)

// forEachTrace reads the files and calls simulateTrace once for each file of requests.
func (t *traceFlags) forEachTrace(
	simulateTrace func(trace string, nodes []simulate.Node, requests []simulate.Request, seeds []uint64) error,
) error {
	if t.nodes == "" || len(t.pods) == 0 {
		return cli.Usagef("name the files to read with --nodes and --pods: see --help")
	}
	validLoad := t.load >= 0 && t.load <= maxLoad // false for NaN
	if !validLoad {
		return cli.Usagef("--load %v is outside 0…%d", t.load, maxLoad)
	}

	seeds, err := parseSeeds(t.seeds)
	if err != nil {
		return err
	}

	nodes, err := readFile(t.nodes, simulate.ReadNodes)
	if err != nil {
		return err
	}

	for _, file := range t.pods {
		requests, err := readFile(file, simulate.ReadRequests)
		if err != nil {
			return err
		}
		if err := simulateTrace(simulate.TraceName(file), nodes, requests, seeds); err != nil {
			return fmt.Errorf("simulate %s: %w", file, err)
		}
	}
	return nil
}

// parseSeeds parses a range such as "42-51", or a single seed such as "42".
func parseSeeds(text string) (seeds []uint64, err error) {
	from, to, isRange := strings.Cut(text, "-")
	if !isRange {
		to = from
	}

	first, errFirst := strconv.ParseUint(from, 10, 32)
	last, errLast := strconv.ParseUint(to, 10, 32)
	if errFirst != nil || errLast != nil || last < first || last-first >= maxSeeds {
		return nil, cli.Usagef("--seeds %q isn't a number or a range such as 42-51", text)
	}

	for seed := first; seed <= last; seed++ {
		seeds = append(seeds, seed)
	}
	return seeds, nil
}

// readFile opens a file and parses it with read, which takes the file's name for use in errors.
func readFile[T any](file string, read func(string, io.Reader) (T, error)) (content T, err error) {
	f, err := os.Open(file)
	if err != nil {
		return content, err
	}
	defer f.Close()
	return read(file, f)
}

func traceCommand(a *cli.App) *cobra.Command {
	var flags traceFlags
	c := &cobra.Command{
		Use:   "trace --nodes FILE --pods FILE",
		Short: "Measure how full the GPUs get with recorded requests",
		Long: `Sends recorded requests to the scheduler, on a cluster of the described nodes, until they
have asked for --load times the GPUs of the cluster. No run ends. Requests that don't fit
are dropped. The result is the share of the GPUs that is held at the end, as the mean over
all seeds. Published results of other policies are shown for the openb traces of Alibaba's
GPU clusters.

` + traceFilesText,
		Example: `  berth-sim trace --nodes nodes.csv --pods monday.csv --pods tuesday.csv
  berth-sim trace --nodes nodes.csv --pods monday.csv --load 0.9 --seeds 1-3 -o json`,
		Args:              cli.Args(),
		ValidArgsFunction: cobra.NoFileCompletions,
	}

	flags.addTo(c)

	c.RunE = func(c *cobra.Command, _ []string) error {
		var replays []traceResult
		simulateTrace := func(trace string, nodes []simulate.Node, requests []simulate.Request, seeds []uint64) error {
			// Published results are comparable only at the same load. published is zero if there are none.
			published, _ := simulate.PublishedFor(trace)
			r := traceResult{Trace: trace, Load: cmp.Or(flags.load, published.Load, defaultLoad), Seeds: len(seeds)}
			if r.Load == published.Load {
				r.BestFit = published.BestFit
				r.FGD = published.FGD
				r.FirstFit = published.FirstFit
			}

			for _, seed := range seeds {
				held, err := simulate.Replay(c.Context(), nodes, requests, r.Load, seed)
				if err != nil {
					return err
				}
				r.Allocated += 100 * held / float64(len(seeds))
			}
			replays = append(replays, r)
			return nil
		}
		if err := flags.forEachTrace(simulateTrace); err != nil {
			return err
		}
		return output.PrintList(a.Printer, traceView, replays)
	}
	return c
}
