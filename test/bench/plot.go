package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

// plotFile gets the plot of cost against the number of jobs, which docs/performance.md shows.
const plotFile = "build/cost.svg"

// Sizes of a panel of the plot, in pixels.
const (
	panelWidth, panelHeight = 240, 200
	panelTop                = 44
)

var lineColours = []string{"#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00", "#56b4e9"} // distinct also for colour-blind people

// curve has a value for each of historySizes.
type curve struct {
	name   string
	values []float64
}

// writePlot draws the results of measureHistory. Without all of them, it writes no file.
func writePlot(results []result) error {
	curveOf := func(name, row string) curve {
		c := curve{name: name}
		for _, size := range historySizes {
			if at := slices.IndexFunc(results, func(r result) bool { return r.Name == fmt.Sprintf(row, size) }); at >= 0 {
				c.values = append(c.values, results[at].Value)
			}
		}
		return c
	}
	memory := curveOf("RSS", memoryRow)
	if len(memory.values) < len(historySizes) {
		return nil
	}
	var times []curve
	for _, c := range labCommands {
		times = append(times, curveOf(c.name, c.row()))
	}
	return os.WriteFile(plotFile, []byte(`<svg xmlns="http://www.w3.org/2000/svg" width="880" height="310" font-family="sans-serif" font-size="12">`+"\n"+
		`<rect width="880" height="310" fill="white"/>`+"\n"+
		drawPanel(60, "Client and server CPU time (ms)", times)+drawPanel(560, "Server memory (MiB)", []curve{memory})+"</svg>\n"), 0o644)
}

func drawPanel(left int, title string, curves []curve) string {
	const gridLines = 5
	step := 10.0
	for _, c := range curves {
		for gridLines*step < slices.Max(c.values) {
			step += 10
		}
	}
	xOf := func(i int) int { return left + i*panelWidth/(len(historySizes)-1) }
	yOf := func(value float64) float64 { return panelTop + panelHeight*(1-value/(gridLines*step)) }
	var svg strings.Builder
	fmt.Fprintf(&svg, `<text x="%d" y="24" font-weight="bold">%s</text>`+"\n", left, title)
	for i := range gridLines + 1 {
		value := step * float64(i)
		fmt.Fprintf(&svg, `<path d="M%d %.0f h%d" stroke="#ddd"/><text x="%d" y="%.0[2]f" dy="4" text-anchor="end">%[5]g</text>`+"\n",
			left, yOf(value), panelWidth, left-8, value)
	}
	for i, size := range historySizes {
		fmt.Fprintf(&svg, `<text text-anchor="middle"><tspan x="%d" y="%d">%s queued</tspan><tspan x="%[1]d" dy="16">%[4]s finished</tspan></text>`+"\n",
			xOf(i), panelTop+panelHeight+22, count(size.waiting), count(size.ended))
	}
	for n, c := range curves {
		points, colour := "", lineColours[n%len(lineColours)]
		for i, value := range c.values {
			points += fmt.Sprintf("%d,%.0f ", xOf(i), yOf(value))
		}
		fmt.Fprintf(&svg, `<polyline points="%s" fill="none" stroke="%s" stroke-width="2"/>`+"\n", points, colour)
		if len(curves) > 1 {
			fmt.Fprintf(&svg, `<path d="M%d %d h16" stroke="%s" stroke-width="3"/><text x="%d" y="%[2]d" dy="4">%[5]s</text>`+"\n",
				left+panelWidth+16, panelTop+20*n, colour, left+panelWidth+38, c.name)
		}
	}
	return svg.String()
}
