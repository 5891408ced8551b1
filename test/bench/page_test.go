package main

import (
	"encoding/xml"
	"flag"
	"slices"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "write docs/performance.md and its plots from the saved results")

func TestPageShowsTheSavedResults(t *testing.T) {
	t.Chdir("../..")
	all := must(loadMeasurements(resultsDir, stepNames()))
	if *rewrite {
		check(writePage(all))
	}

	page := readFile(pageFile)
	if must(fillPage(page, all)) != page {
		t.Errorf("%s is out of date: run go test ./test/bench -rewrite", pageFile)
	}
}

func TestRowsHaveDistinctNames(t *testing.T) {
	for i, r := range rows {
		if must(rowIndex(r.name)) != i {
			t.Errorf("two rows are named %q", r.name)
		}
	}
}

func TestFormatRow(t *testing.T) {
	for _, test := range []struct {
		row    row
		result result
		want   string
	}{
		{
			row{baseline: "ctr", goal: 1.5},
			result{Berth: samples{9, 0.3, 0.4}, Baseline: samples{0.1, 0.3}},
			"| 400 ms | ctr: 200 ms | 2.00 | ≤ 1.5, **not met** |",
		},
		{
			row{baseline: "Nomad", goal: 0.9},
			result{Berth: samples{36.04}, Others: []peer{{"Slurm", samples{50}}}},
			"| 36 s | Nomad: unavailable; Slurm: 50 s |  | ≤ 0.9, not compared |",
		},
		{
			row{baseline: "minimum", goal: 1, unit: pieces},
			result{Berth: samples{1}, Baseline: samples{1}},
			"| 1 | minimum: 1 | 1.00 | ≤ 1, met |",
		},
		{
			row{baseline: "before", goal: 0.9, unit: perSecond},
			result{Berth: samples{300}, Baseline: samples{400}},
			"| 300/s | before: 400/s | 0.75 | ≥ 0.9, **not met** |",
		},
		{
			row{baseline: "rsync", unit: byteCount},
			result{Berth: samples{3 << 20}, Baseline: samples{2 << 20}},
			"| 3 MiB | rsync: 2 MiB | 1.50 |  |",
		},
		{
			row{unit: bytesPerDay},
			result{Berth: samples{100 << 20}},
			"| 100 MiB/day |  |  |  |",
		},
	} {
		got := formatResults([]measurement{{row: test.row, result: test.result}})
		if !strings.Contains(got, test.want) {
			t.Errorf("got:\n%s\nwant a row with: %s", got, test.want)
		}
	}
}

func TestStepsThatDidNotRunKeepTheirFiguresAndCommit(t *testing.T) {
	dir := t.TempDir()
	check(saveReport(dir, "pull", report{"commit old", []result{{Row: "pull", Berth: samples{7}}}}))
	check(saveReport(dir, "run", report{"commit new", []result{{Row: "run", Berth: samples{2}}}}))

	got := formatResults(must(loadMeasurements(dir, stepNames())))
	for _, want := range []string{"| 7 s |", "| 2 s |", "Measured at commit new. Step `pull`: commit old.\n"} {
		if !strings.Contains(got, want) {
			t.Errorf("got:\n%s\nwant it to contain: %s", got, want)
		}
	}
}

func TestOptionalStepsRunOnlyWhenNamed(t *testing.T) {
	original := steps
	t.Cleanup(func() { steps = original })
	steps = []step{{name: "small"}, {name: "large", optional: true}}

	hasLarge := func(names ...string) bool {
		return slices.ContainsFunc(must(selectSteps(names)), func(s step) bool { return s.name == "large" })
	}
	if hasLarge() {
		t.Error("an optional step runs by default")
	}
	if !hasLarge("large") {
		t.Error("an optional step doesn't run when it's named")
	}
}

func TestPlotSkipsMissingPeers(t *testing.T) {
	svg := drawPlot([]measurement{{
		row:    row{baseline: "Nomad", plotted: true},
		result: result{Berth: samples{36}, Others: []peer{{"Slurm", samples{50}}}},
	}}, darkTheme)

	if err := xml.Unmarshal([]byte(svg), new(struct{})); err != nil {
		t.Errorf("%v\n%s", err, svg)
	}
	if !strings.Contains(svg, "Slurm") || strings.Contains(svg, "Nomad") {
		t.Errorf("want a bar for Slurm and none for Nomad:\n%s", svg)
	}
}
