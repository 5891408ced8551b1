package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	goruntime "runtime"
	"slices"
	"time"
)

// step sets up its own cluster and measures one or more goals.
type step struct {
	name    string
	measure func(*bench)
}

var steps = []step{
	{"run", measureRun},
	{"edit", measureEditLoop},
	{"sweep", measureSweep},
	{"containers", countContainers},
	{"history", measureHistory},
	{"instance", measureInstance},
	{"pull", measurePull},
	{"move", measureMove},
	{"gang", measureGang},
	{"failover", measureFailover},
	{"lists", measureLists},
	{"throughput", measureThroughput},
}

// stepTimeout leaves room for a first run's downloads and builds.
const stepTimeout = 15 * time.Minute

func stepNames() (names []string) {
	for _, s := range steps {
		names = append(names, s.name)
	}
	return names
}

// report is the saved outcome of one or more steps.
type report struct {
	Origins []string `json:"origins"` // commit, date and machine
	Results []result `json:"results"`
}

func reportFile(step string) string {
	return filepath.Join(sized("build/bench", "build/bench-tiny"), step+".json")
}

func (s step) runAndSave(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	return runBench(ctx, func(b *bench) {
		origin := fmt.Sprintf("commit %s on %s with %d CPUs (%s)", b.output(b.command("git", "describe", "--always", "--dirty")),
			time.Now().Format(time.DateOnly), goruntime.NumCPU(), goruntime.GOARCH)
		s.measure(b)
		writeFile(reportFile(s.name), string(must(json.MarshalIndent(report{[]string{origin}, b.results}, "", "  "))))
	})
}

// loadReports merges the latest reports of some steps.
func loadReports(names []string) (merged report, complete bool) {
	complete = true
	for _, name := range names {
		var r report
		text, err := os.ReadFile(reportFile(name))
		complete = errors.Join(err, json.Unmarshal(text, &r)) == nil && complete
		merged.Origins, merged.Results = append(merged.Origins, r.Origins...), append(merged.Results, r.Results...)
	}
	slices.Sort(merged.Origins)
	merged.Origins = slices.Compact(merged.Origins)
	slices.SortFunc(merged.Results, func(a, b result) int { return int(a.Goal - b.Goal) })
	return merged, complete
}
