package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

const pageFile = "docs/performance.md"

// writePage updates the page and its plots.
func writePage(all []measurement) error {
	old, err := os.ReadFile(pageFile)
	if err != nil {
		return err
	}
	page, err := fillPage(string(old), all)
	if err != nil {
		return err
	}

	for file, text := range map[string]string{
		pageFile:                     page,
		"docs/images/waits.svg":      drawPlot(all, lightTheme),
		"docs/images/waits-dark.svg": drawPlot(all, darkTheme),
	} {
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// fillPage replaces the generated sections of the page, and keeps the prose around them.
func fillPage(page string, all []measurement) (string, error) {
	for section, text := range map[string]string{
		"main":         formatResults(inTable(all, mainTable)),
		"scale":        formatResults(inTable(all, scaleTable)),
		"environments": formatResults(inTable(all, environmentsTable)),
		"methods":      formatMethods(all),
	} {
		begin := "<!-- make bench: " + section + " -->\n"
		const end = "<!-- make bench: end -->\n"

		before, rest, _ := strings.Cut(page, begin)
		_, after, found := strings.Cut(rest, end)
		if !found {
			return "", fmt.Errorf("%s has no markers around the section %q", pageFile, section)
		}
		page = before + begin + "\n" + text + "\n" + end + after
	}
	return page, nil
}

func inTable(all []measurement, t table) []measurement {
	return slices.DeleteFunc(slices.Clone(all), func(m measurement) bool { return m.table != t })
}

// formatResults returns a Markdown table, and a line that says where its figures come from.
func formatResults(measurements []measurement) string {
	var text strings.Builder
	text.WriteString("| What | berth | Compared with | Ratio | Goal |\n|---|--:|---|--:|---|\n")
	for _, m := range measurements {
		var peers []string
		for _, p := range m.peers() {
			peers = append(peers, p.Name+": "+m.unit.format(p.Samples))
		}

		var ratio string
		if value, ok := m.ratio(); ok {
			ratio = fmt.Sprintf("%.2f", value)
		}

		fmt.Fprintf(&text, "| %s | %s | %s | %s | %s |\n",
			m.what, m.unit.format(m.Berth), strings.Join(peers, "; "), ratio, formatGoal(m))
	}
	return text.String() + formatOrigins(measurements)
}

// formatGoal returns a row's goal and whether it's met, or "" if the row has no goal.
func formatGoal(m measurement) string {
	if m.goal == 0 {
		return ""
	}

	goal := fmt.Sprintf("≤ %g", m.goal)
	if m.unit.higherIsBetter() {
		goal = fmt.Sprintf("≥ %g", m.goal)
	}

	ratio, ok := m.ratio()
	switch {
	case !ok:
		return goal + ", not compared"
	case m.meetsGoal(ratio):
		return goal + ", met"
	default:
		return goal + ", **not met**"
	}
}

// formatOrigins names the commit of the first row, and then the steps that were measured at another.
func formatOrigins(measurements []measurement) string {
	if len(measurements) == 0 {
		return ""
	}

	first := measurements[0].origin
	var exceptions []string
	for _, m := range measurements {
		exception := fmt.Sprintf(" Step `%s`: %s.", m.step, m.origin)
		if m.origin != first && !slices.Contains(exceptions, exception) {
			exceptions = append(exceptions, exception)
		}
	}
	return "\nMeasured at " + first + "." + strings.Join(exceptions, "") + "\n"
}

// formatMethods returns a Markdown table of the rows that have a method.
func formatMethods(all []measurement) string {
	var text strings.Builder
	text.WriteString("| What | Step | Method |\n|---|---|---|\n")
	for _, m := range all {
		if m.method != "" {
			fmt.Fprintf(&text, "| %s | `%s` | %s |\n", m.what, m.step, m.method)
		}
	}
	return text.String()
}
