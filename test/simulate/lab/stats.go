package lab

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"text/tabwriter"
)

// The kinds of near misses. A near miss is a case that would be a violation of berth's promises if the check were
// stricter. Near misses happen now and then even with a correct scheduler, so tests limit only their rate.
const (
	quickStops      = "three quick stops in a row"
	lateReason      = "no reason after a minute"
	overtakenInLine = "overtaken behind an older right"
	costlyVictims   = "costly victims with a rival run"
)

// Names of metrics that are also used outside the table below.
const (
	idlePercent = "idle GPU hours (%)"
	latePercent = "late starts (%)"
)

// metric is a row of the Stats table. Its value depends on luck as well as on the scheduler, so it's compared across
// several seeds.
type metric struct {
	name  string
	value func(*Result) float64
}

var metrics = []metric{
	{"used GPU hours (%)", func(r *Result) float64 {
		used, _ := r.Percentages()
		return used
	}},
	{idlePercent, func(r *Result) float64 {
		_, idle := r.Percentages()
		return idle
	}},
	{latePercent, func(r *Result) float64 { return 100 - r.Forecasts.KeptPercent() }},
	{"unknown starts (%)", func(r *Result) float64 {
		f := &r.Forecasts
		asked := max(1, f.Unknown+f.Kept+len(f.Examples))
		return 100 * float64(f.Unknown) / float64(asked)
	}},
	{"share of greedy users (%)", (*Result).greedyPercent},
	meanWait("notebook"),
	meanWait("job with 1 GPU"),
	meanWait("job with 2 or 4 GPUs"),
	meanWait("job with 8 GPUs"),
	meanWait("gang"),
	meanWait("job with a priority"),
	meanWait("sweep, first task"),
	{"longest wait (h)", func(r *Result) (hours float64) {
		for _, w := range r.Weeks {
			hours = max(hours, w.LongestWaitHours)
		}
		return hours
	}},
	{"GPU hours lost to stops (%)", func(r *Result) (percent float64) {
		for _, s := range r.Stops {
			percent += r.percentOfCluster(s.LostGPUHours)
		}
		return percent
	}},
	nearMisses(quickStops),
	nearMisses(lateReason),
	nearMisses(overtakenInLine),
	nearMisses(costlyVictims),
}

var serviceMetrics = []metric{
	{"services: held GPU hours", func(r *Result) float64 { return r.ServiceUse.HeldGPUHours }},
	{"services: held time used (%)", func(r *Result) float64 { return r.ServiceUse.usedPercent() }},
	{"services: wakes", func(r *Result) float64 { return float64(r.ServiceUse.Wakes) }},
	{"requests that waited (%)", func(r *Result) float64 {
		return r.ServiceUse.percentOfRequests(r.ServiceUse.Waited)
	}},
	{"refused requests (%)", func(r *Result) float64 { return r.ServiceUse.percentOfRequests(r.ServiceUse.Refused) }},
}

func meanWait(kind string) metric {
	return metric{"wait: " + kind + " (h)", func(r *Result) float64 { return r.Waits[kind].Mean }}
}

func nearMisses(kind string) metric {
	return metric{kind, func(r *Result) float64 { return float64(r.NearMisses[kind]) }}
}

// summarize returns the mean and the sample standard deviation over the results.
func (m metric) summarize(results []*Result) (mean, deviation float64) {
	n := float64(len(results))
	for _, r := range results {
		mean += m.value(r) / n
	}

	squares := 0.0
	for _, r := range results {
		difference := m.value(r) - mean
		squares += difference * difference
	}
	return mean, math.Sqrt(squares / max(1, n-1))
}

// Stats returns a table of waiting times and efficiency, with a column for each result, the mean and the standard
// deviation.
func Stats(results []*Result) string {
	var text strings.Builder
	out := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	add := func(format string, args ...any) { _, _ = fmt.Fprintf(out, format, args...) }

	add("SEED")
	for _, r := range results {
		add("\t%d", r.Seed)
	}
	add("\tMEAN\tSTDDEV\n")

	rows := metrics
	if slices.ContainsFunc(results, func(r *Result) bool { return r.Services != "" }) {
		rows = slices.Concat(metrics, serviceMetrics)
	}

	for _, m := range rows {
		add("%s", m.name)
		for _, r := range results {
			add("\t%.2f", m.value(r))
		}
		mean, deviation := m.summarize(results)
		add("\t%.2f\t%.2f\n", mean, deviation)
	}

	_ = out.Flush() // writing to a strings.Builder can't fail
	return text.String()
}
