package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	goruntime "runtime"
	"strings"
	"time"
)

// The page with the figures, and the plot that it shows.
const (
	pageFile     = "docs/performance.md"
	pagePlotFile = "docs/images/cost.svg"
)

// figuresBegin is the beginning of the part of the page that a run replaces.
const figuresBegin = "\nThese results are from "

// writePage replaces the figures and the plot of the page by those of one whole run.
func writePage(ctx context.Context, results []result) error {
	old, err := os.ReadFile(pageFile)
	if err != nil {
		return err
	}
	plot, err := os.ReadFile(plotFile)
	if err != nil {
		return err
	}
	commit, err := exec.CommandContext(ctx, "git", "describe", "--always", "--dirty").Output()
	if err != nil {
		return fmt.Errorf("name the commit: %w", err)
	}
	origin := fmt.Sprintf("a single run of commit %s on %s, with %d CPUs (%s)",
		strings.TrimSpace(string(commit)), time.Now().Format(time.DateOnly), goruntime.NumCPU(), goruntime.GOARCH)
	if err := os.WriteFile(pagePlotFile, plot, 0o644); err != nil {
		return err
	}
	return os.WriteFile(pageFile, []byte(replaceFigures(string(old), origin, results)), 0o644)
}

// replaceFigures returns the page with its introduction, and a new table.
func replaceFigures(old, origin string, results []result) string {
	introduction, _, _ := strings.Cut(old, figuresBegin)
	var page strings.Builder
	fmt.Fprintf(&page, "%s%s%s.\n\n| Benchmark | Result | Baseline | Ratio | Goal | Met |\n|---|---|---|---|---|---|\n", introduction, figuresBegin, origin)
	for _, r := range results {
		met := ""
		if r.Met != nil {
			met = map[bool]string{true: "yes", false: "**no**"}[*r.Met]
		}
		cells := []string{r.Name, quantity(r.Value, r.Unit), baselineCell(r), ratioCell(r), goalCell(r), met}
		page.WriteString("| " + strings.Join(cells, " | ") + " |\n")
	}
	return page.String()
}
