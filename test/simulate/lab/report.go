package lab

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"berth/model"
)

// Tables formats the result as text. examples is the maximum number of violations of each kind to list in full.
func (r *Result) Tables(examples int) string {
	var text strings.Builder
	out := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	line := func(format string, args ...any) { _, _ = fmt.Fprintf(out, format+"\n", args...) }

	used, idle := r.Percentages()
	line("days: %d; hosts: %d; jobs: %d; GPU hours used: %.1f%%, idle although a waiting run would have fitted: %.2f%%",
		r.Days, r.Hosts, r.Jobs, used, idle)
	forecasts := &r.Forecasts
	line("expected starts: %d kept, %d broken (%.0f%% kept), %d unknown",
		forecasts.Kept, len(forecasts.Examples), forecasts.KeptPercent(), forecasts.Unknown)
	line("%d greedy people had %.1f%% of the used GPUs while others waited", greedyPeople, r.greedyPercent())
	if r.Services != "" {
		u := r.ServiceUse
		line("services (%s): %.0f GPU hours held, %.0f%% of them used; %d wakes; of %d requests, %d waited and %d were refused",
			r.Services, u.HeldGPUHours, u.usedPercent(), u.Wakes, u.Requests, u.Waited, u.Refused)
	}
	sizes := r.Weeks[len(r.Weeks)-1].Sizes
	line("at the end: snapshot %d MiB, heap %d MiB, disks %d GiB, %d logs",
		sizes[snapshotSize]>>10, sizes[heapSize]>>10, sizes[diskSize]>>10, sizes[logCount])

	addTable(line, "IDLE FOR\tGPU HOURS\tOF ALL", r.IdleGPUHours, func(h float64) string {
		return fmt.Sprintf("%.0f\t%.2f%%", h, r.percentOfCluster(h))
	})
	addTable(line, "WAIT IN HOURS\tRUNS\tMEAN\tP95\tLONGEST", r.Waits, func(w Waits) string {
		return fmt.Sprintf("%d\t%.1f\t%.1f\t%.1f", w.Runs, w.Mean, w.P95, w.Longest)
	})
	addTable(line, "STOPPED FOR\tRUNS\tLOST GPU HOURS", r.Stops, func(s Stops) string {
		return fmt.Sprintf("%d\t%.0f", s.Runs, s.LostGPUHours)
	})

	count := func(n int) string { return fmt.Sprint(n) }
	addTable(line, "REFUSED\tREQUESTS", r.Refusals, count)
	addTable(line, "LATER THAN EXPECTED\tRUNS", forecasts.Broken, count)
	addTable(line, "NEAR MISS\tCASES", r.NearMisses, count)

	countByKind := map[string]int{}
	var listed []Violation
	for _, v := range r.Violations {
		countByKind[v.Kind]++
		if countByKind[v.Kind] <= examples {
			listed = append(listed, v)
		}
	}

	addTable(line, "VIOLATION\tCASES", countByKind, count)
	for _, v := range listed {
		line("%s", v)
	}

	_ = out.Flush() // writing to a strings.Builder can't fail
	return text.String()
}

// addTable prints a table by calling line for the titles and for each row, sorted by key. cells formats the columns
// after the key. An empty table prints nothing.
func addTable[T any](line func(string, ...any), titles string, rows map[string]T, cells func(T) string) {
	if len(rows) > 0 {
		line("\n%s", titles)
	}
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		line("%s\t%s", name, cells(rows[name]))
	}
}

// Plot returns an SVG chart that compares two results week by week.
func Plot(before, after *Result) string {
	const left, width, height, panelHeight = 50, 650, 130, 190
	var svg strings.Builder
	add := func(format string, args ...any) { fmt.Fprintf(&svg, format+"\n", args...) }
	add(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 720 %d" font-family="sans-serif" font-size="12">`,
		2*panelHeight)
	add(`<rect width="100%%" height="100%%" fill="white"/>`)

	panels := []struct {
		title string
		value func(Week) float64
	}{
		{
			title: "GPU hours that were idle although a waiting run would have fitted",
			value: func(w Week) float64 { return w.IdleGPUHours },
		},
		{
			title: "Longest wait in hours",
			value: func(w Week) float64 { return w.LongestWaitHours },
		},
	}
	series := []struct {
		name, color string
		result      *Result
	}{
		{"before", "#d55e00", before},
		{"after", "#0072b2", after},
	}

	weeks := max(len(before.Weeks), len(after.Weeks), 2)
	for i, panel := range panels {
		top := i*panelHeight + 30
		highest := 1.0
		for _, w := range slices.Concat(before.Weeks, after.Weeks) {
			highest = max(highest, panel.value(w))
		}

		// Draw the title, the axes and their labels.
		add(`<text x="%d" y="%d" font-weight="bold">%s</text>`, left, top-12, panel.title)
		add(`<path d="M%d %dv%dh%d" fill="none" stroke="#888"/>`, left, top, height, width)
		add(`<g text-anchor="end"><text x="%d" y="%d">%.0f</text><text x="%[1]d" y="%[4]d">0</text>`,
			left-5, top+8, highest, top+height)
		add(`<text x="%d" y="%d">week %d</text></g><text x="%d" y="%[2]d">week 1</text>`,
			left+width, top+height+15, weeks, left)

		// Draw a line and a legend entry for each result.
		for n, s := range series {
			points := ""
			for number, w := range s.result.Weeks {
				x := left + number*width/(weeks-1)
				y := float64(top) + height*(1-panel.value(w)/highest)
				points += fmt.Sprintf("%d,%.0f ", x, y)
			}
			add(`<polyline points="%s" fill="none" stroke="%s" stroke-width="2"/>`, points, s.color)
			add(`<text x="%d" y="%d" fill="%s">%s</text>`, left+width-90+55*n, top-12, s.color, s.name)
		}
	}

	add("</svg>")
	return svg.String()
}

// trace writes an event to Config.Events.
func (l *lab) trace(e *model.Event) {
	if l.Events == nil {
		return
	}

	who := ""
	if j := l.jobs[cmp.Or(e.Job, e.Instance)]; j != nil {
		who = fmt.Sprintf(" (%s, %s, %d GPUs)", j.owner.name, j.kind, j.gpus)
	}
	_, _ = fmt.Fprintf(l.Events, "%s %s %s%s: %s\n", e.At.Format(time.DateTime), e.Type, e.Object, who, e.Message)
}
