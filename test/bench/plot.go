package main

import (
	"fmt"
	"html"
	"slices"
	"strings"
)

// theme holds a plot's colors.
type theme struct{ background, text, muted, line, berth, peer string }

var (
	lightTheme = theme{"#ffffff", "#1f2328", "#59636e", "#e4e8ec", "#0969da", "#b6bec7"}
	darkTheme  = theme{"#0d1117", "#e6edf3", "#9aa4af", "#262c36", "#4493f8", "#59636e"}
)

// Sizes in pixels.
const (
	plotWidth  = 840
	plotMargin = 12
	plotRight  = plotWidth - plotMargin
	barLeft    = 380
	longestBar = 310
	barPitch   = 16
	textAscent = 11
	aboveGroup = 9
	belowGroup = 5
	beforeBar  = 8
	afterBar   = 6
)

const plotFrame = `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" ` +
	`font-family="system-ui, sans-serif" font-size="13">
<rect width="100%%" height="100%%" fill="%s"/>
%s</svg>
`

// plot is an SVG image that grows downward.
type plot struct {
	theme theme
	body  strings.Builder
	y     int // the top of the next line
}

// drawPlot returns an SVG image with a group of bars for each plotted row.
func drawPlot(all []measurement, t theme) string {
	p := &plot{theme: t, y: plotMargin}
	p.drawText(plotMargin, "start", t.muted, "What you wait for")
	p.drawText(barLeft, "start", t.muted, "Shorter is better. Each group has its own scale.")
	p.drawText(plotRight, "end", t.muted, "Ratio")
	p.y += 2 * plotMargin

	for _, m := range all {
		if m.plotted {
			p.drawGroup(m)
		}
	}
	return fmt.Sprintf(plotFrame, plotWidth, p.y, t.background, &p.body)
}

// drawGroup draws a row's title, ratio and bars. Times range from milliseconds to a minute, so each group has its own
// scale.
func (p *plot) drawGroup(m measurement) {
	fmt.Fprintf(&p.body, `<path d="M%d %d.5 H%d" stroke="%s"/>`+"\n", plotMargin, p.y, plotRight, p.theme.line)
	p.y += aboveGroup

	p.drawText(plotMargin, "start", p.theme.text, m.what)
	if ratio, ok := m.ratio(); ok {
		p.drawText(plotRight, "end", p.theme.text, fmt.Sprintf("%.2f×", ratio))
	}

	peers := slices.DeleteFunc(slices.Clone(m.peers()), func(other peer) bool { return len(other.Samples) == 0 })
	longest := m.Berth.median()
	for _, other := range peers {
		longest = max(longest, other.Samples.median())
	}

	drawBar := func(bar peer, fill, textColor string) {
		width := max(1, int(longestBar*bar.Samples.median()/longest))
		p.drawText(barLeft-beforeBar, "end", textColor, bar.Name)
		fmt.Fprintf(&p.body, `<rect x="%d" y="%d" width="%d" height="12" rx="2" fill="%s"/>`+"\n",
			barLeft, p.y, width, fill)
		p.drawText(barLeft+width+afterBar, "start", textColor, m.unit.format(bar.Samples))
		p.y += barPitch
	}
	drawBar(peer{"berth", m.Berth}, p.theme.berth, p.theme.text)
	for _, other := range peers {
		drawBar(other, p.theme.peer, p.theme.muted)
	}
	p.y += belowGroup
}

// drawText draws Markdown as plain text on the current line.
func (p *plot) drawText(x int, anchor, color, markdown string) {
	content := html.EscapeString(strings.ReplaceAll(markdown, "`", ""))
	fmt.Fprintf(&p.body, `<text x="%d" y="%d" text-anchor="%s" fill="%s">%s</text>`+"\n",
		x, p.y+textAscent, anchor, color, content)
}
