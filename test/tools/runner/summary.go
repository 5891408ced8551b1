package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// maxSummaryLines limits the summary so that it fits in the last 40 lines of output, along with the messages from make
// and .ci/run. Someone who reads a CI log may only be shown those lines.
const maxSummaryLines = 35

// printSummary prints the failed and flaky tests, followed by a footer with the skipped tests, notes and totals.
func (r *runner) printSummary() {
	if r.ctx.Err() != nil {
		r.Failed = append(r.Failed, problem{Where: "interrupted", Why: []string{"the remaining tests didn't run"}})
	}
	if r.Cached > 0 {
		r.addNote("%d results came from the cache (to run everything: rm -r %s)", r.Cached, cacheDir)
	}

	// The footer is always printed in full. The problems share the lines that remain.
	elapsed := time.Since(r.start).Round(time.Second)
	footer := slices.Concat(describeLeftOut(r.LeftOut), r.Notes, []string{
		fmt.Sprintf("time: %s; the tests used %.0f CPU-s; all output is in %s", elapsed, r.CPU.Seconds(), logDir),
		fmt.Sprintf("%d passed, %d failed, %d skipped", r.Passed, len(r.Failed), len(r.LeftOut)),
	})
	blocks := slices.Concat(describe("FAILED", r.Failed), describe("BY CHANCE", r.ByChance))
	lines := shorten(blocks, maxSummaryLines-len(footer))
	lines = append(lines, footer...)

	fmt.Fprintln(r.out)
	for _, line := range lines {
		fmt.Fprintf(r.out, "%.500s\n", line)
	}
}

// describe returns a block of lines for each problem: a title and the explanation.
func describe(label string, problems []problem) (blocks [][]string) {
	for _, p := range problems {
		block := []string{strings.TrimSpace(label + " " + p.Where + " " + p.Test)}
		for _, line := range p.Why {
			block = append(block, "    "+strings.TrimSpace(line))
		}
		blocks = append(blocks, block)
	}
	return blocks
}

// shorten fits the blocks from describe into maxLines by truncating each to an equal share. If there are too many
// blocks to show them all, the last line lists the titles of the rest.
func shorten(blocks [][]string, maxLines int) (lines []string) {
	const minBlockLines = 3
	available := maxLines - 1 // reserve a line for the titles
	maxBlocks := max(available/minBlockLines, 1)
	shown := min(len(blocks), maxBlocks)

	for _, block := range blocks[:shown] {
		share := max(available/shown, minBlockLines)
		lines = append(lines, block[:min(len(block), share)]...)
	}

	var titles []string
	for _, block := range blocks[shown:] {
		titles = append(titles, block[0])
	}
	if len(titles) > 0 {
		lines = append(lines, fmt.Sprintf("and %d more: %s", len(titles), strings.Join(titles, ", ")))
	}
	return lines
}

// describeLeftOut returns two lines for each reason that tests were skipped: the affected packages, and the reason.
func describeLeftOut(problems []problem) (lines []string) {
	counts := map[string]map[string]int{} // keyed by reason, then by package
	for _, p := range problems {
		reason := p.Why[0]
		if counts[reason] == nil {
			counts[reason] = map[string]int{}
		}
		counts[reason][p.Where]++
	}

	for _, reason := range slices.Sorted(maps.Keys(counts)) {
		var packages []string
		for _, pkg := range slices.Sorted(maps.Keys(counts[reason])) {
			packages = append(packages, fmt.Sprintf("%s (%d)", pkg, counts[reason][pkg]))
		}
		lines = append(lines, "LEFT OUT tests of "+strings.Join(packages, ", "), "    "+reason)
	}
	return lines
}
