package main

import (
	"errors"
	"fmt"
	"os"
	"strings"
)

const (
	pageFile = "docs/performance.md"

	// A run replaces the text between these lines.
	tableBegin = "<!-- make bench: begin -->\n"
	tableEnd   = "<!-- make bench: end -->\n"
)

func writePage(r report) error {
	old, err := os.ReadFile(pageFile)
	if err != nil {
		return err
	}
	page, err := replaceTable(string(old), r)
	if err != nil {
		return err
	}
	return errors.Join(os.WriteFile(pageFile, []byte(page), 0o644),
		os.WriteFile("docs/images/waits.svg", []byte(drawPlot(r.Results, lightTheme)), 0o644),
		os.WriteFile("docs/images/waits-dark.svg", []byte(drawPlot(r.Results, darkTheme)), 0o644))
}

func replaceTable(page string, r report) (string, error) {
	before, rest, _ := strings.Cut(page, tableBegin)
	_, after, ok := strings.Cut(rest, tableEnd)
	if !ok {
		return "", fmt.Errorf("%s has no markers around its table", pageFile)
	}
	return before + tableBegin + "\n" + formatTable(r.Results) + "\nMeasured at " + strings.Join(r.Origins, " and ") + ".\n\n" + tableEnd + after, nil
}

// formatTable returns Markdown.
func formatTable(results []result) string {
	var table strings.Builder
	table.WriteString("| | What | berth | Compared with | Ratio | Goal |\n|--:|---|--:|---|--:|---|\n")
	for _, r := range results {
		g := goals[r.Goal]
		var peers []string
		for _, p := range r.peers() {
			peers = append(peers, p.Name+": "+g.unit.format(p.Samples))
		}
		sign, ratio, verdict := "≤", "", "not compared"
		if g.unit == perSecond {
			sign = "≥"
		}
		if len(r.Baseline) > 0 {
			if ratio, verdict = fmt.Sprintf("%.2f", r.ratio()), "met"; !r.isMet() {
				verdict = "**not met**"
			}
		}
		fmt.Fprintf(&table, "| %d | %s | %s | %s | %s | %s %g, %s |\n",
			r.Goal, g.what, g.unit.format(r.Berth), strings.Join(peers, "; "), ratio, sign, g.limit, verdict)
	}
	return table.String()
}

// format returns the median.
func (u unit) format(s samples) string {
	if len(s) == 0 {
		return "unavailable"
	}
	switch value := s.median(); {
	case u == pieces:
		return fmt.Sprint(value)
	case u == perSecond:
		return fmt.Sprintf("%.0f/s", value)
	case value < 0.9995:
		return fmt.Sprintf("%.0f ms", value*1000)
	default:
		return fmt.Sprintf("%.3g s", value)
	}
}
