package main

import (
	"context"
	"encoding/xml"
	"strings"
	"testing"
)

var exampleResults = []result{
	{Goal: goalRun, Berth: samples{9, 0.3, 0.4}, Baseline: samples{0.1, 0.3}},
	{Goal: goalSweep, Berth: samples{36.04}, Others: []peer{{"Slurm", samples{50}}}},
	{Goal: goalContainers, Berth: samples{1}, Baseline: samples{1}},
	{Goal: goalThroughput, Berth: samples{300}, Baseline: samples{400}},
}

func TestPageShowsMissedGoalsAndMissingPeers(t *testing.T) {
	page, err := replaceTable(readFile("../../"+pageFile), report{[]string{"a test"}, exampleResults})
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"| 400 ms | `ctr run`: 200 ms | 2.00 | ≤ 1.5, **not met** |",
		"| 36 s | Nomad: unavailable; Slurm: 50 s |  | ≤ 0.9, not compared |",
		"| 1 | minimum: 1 | 1.00 | ≤ 1, met |",
		"400/s | 0.75 | ≥ 0.9, **not met** |",
		"Measured at ", "# Performance", "## How it's measured",
	} {
		if count := strings.Count(page, want); count != 1 {
			t.Errorf("the page has %q %d times, want once", want, count)
		}
	}
}

func TestPlotSkipsMissingPeers(t *testing.T) {
	svg := drawPlot(exampleResults, darkTheme)
	if err := xml.Unmarshal([]byte(svg), new(struct{})); err != nil || !strings.Contains(svg, "Slurm") || strings.Contains(svg, "Nomad") {
		t.Errorf("%v\n%s", err, svg)
	}
}

func TestFailedVerificationAbortsStepAndCleansUp(t *testing.T) {
	clean := false
	err := runBench(t.Context(), func(b *bench) {
		b.cleanup(func(context.Context) error { clean = true; return nil })
		expect("results", 199, 200)
		t.Error("the step continued")
	})
	if err == nil || err.Error() != "results: got 199, want 200" || !clean {
		t.Errorf("error %v, cleaned up: %t", err, clean)
	}
}
