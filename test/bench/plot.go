package main

import (
	"fmt"
	"html"
	"slices"
	"strings"
)

type theme struct{ background, text, muted, line, berth, peer string }

var (
	lightTheme = theme{"#ffffff", "#1f2328", "#59636e", "#e4e8ec", "#0969da", "#b6bec7"}
	darkTheme  = theme{"#0d1117", "#e6edf3", "#9aa4af", "#262c36", "#4493f8", "#59636e"}
)

// plottedGoals are the everyday waits.
var plottedGoals = []goalID{goalRun, goalRerun, goalIdleGPU, goalSweep, goalResults, goalStart, goalExec, goalPull, goalMove, goalFailover, goalWake}

// Sizes in pixels.
const (
	plotWidth  = 840
	plotMargin = 12
	barLeft    = 380
	longestBar = 310
	barPitch   = 16
)

// drawPlot draws a group of bars for each wait. Times range from milliseconds to a minute, so each group has its own scale.
func drawPlot(results []result, t theme) string {
	var svg strings.Builder
	text := func(x, y int, anchor, color, content string) {
		fmt.Fprintf(&svg, `<text x="%d" y="%d" text-anchor="%s" fill="%s">%s</text>`+"\n",
			x, y+11, anchor, color, html.EscapeString(strings.ReplaceAll(content, "`", "")))
	}
	text(plotMargin, plotMargin, "start", t.muted, "What you wait for")
	text(barLeft, plotMargin, "start", t.muted, "Shorter is better. Each group has its own scale.")
	text(plotWidth-plotMargin, plotMargin, "end", t.muted, "Ratio")
	y := 3 * plotMargin
	for _, r := range results {
		if !slices.Contains(plottedGoals, r.Goal) {
			continue
		}
		fmt.Fprintf(&svg, `<path d="M%d %d.5 H%d" stroke="%s"/>`+"\n", plotMargin, y, plotWidth-plotMargin, t.line)
		y += 9
		text(plotMargin, y, "start", t.text, goals[r.Goal].what)
		if len(r.Baseline) > 0 {
			text(plotWidth-plotMargin, y, "end", t.text, fmt.Sprintf("%.2f×", r.ratio()))
		}
		bars := slices.DeleteFunc(append([]peer{{"berth", r.Berth}}, r.peers()...), func(p peer) bool { return len(p.Samples) == 0 })
		longest := 0.0
		for _, bar := range bars {
			longest = max(longest, bar.Samples.median())
		}
		fill, color := t.berth, t.text
		for _, bar := range bars {
			width := max(1, int(longestBar*bar.Samples.median()/longest))
			text(barLeft-8, y, "end", color, bar.Name)
			fmt.Fprintf(&svg, `<rect x="%d" y="%d" width="%d" height="12" rx="2" fill="%s"/>`+"\n", barLeft, y, width, fill)
			text(barLeft+width+6, y, "start", color, seconds.format(bar.Samples))
			fill, color, y = t.peer, t.muted, y+barPitch
		}
		y += 5
	}
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" font-family="system-ui, sans-serif" font-size="13">`+
		"\n"+`<rect width="100%%" height="100%%" fill="%s"/>`+"\n%s</svg>\n", plotWidth, y, t.background, &svg)
}
