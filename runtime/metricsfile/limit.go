package metricsfile

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"berth/model/jobmetrics"
)

// This file fits any number of tracks into the limits of a summary. A track is one metric from one source, such as a
// log directory. It's superseded if a later training in that source has logged the same metric.

// reservedMetrics is how many headline metrics, such as losses, go ahead of a source's other metrics. A validation loss
// is often first logged after hundreds of gradient norms.
const reservedMetrics = 20

// pointsPerCurve returns how many points each curve can have, if the given number of curves share MaxTotalPoints.
func pointsPerCurve(curves int) int {
	return min(jobmetrics.MaxPoints, jobmetrics.MaxTotalPoints/max(1, curves))
}

// withinLimits returns the MaxMetrics tracks with the best priorities, in their original order and with their curves
// downsampled. complete reports whether all tracks were kept.
func withinLimits(tracks []track) (kept []track, complete bool) {
	indexes := make([]int, len(tracks))
	for i := range indexes {
		indexes[i] = i
	}

	// Choose the tracks by priority, and then restore their order.
	priorities := prioritiesOf(tracks)
	slices.SortStableFunc(indexes, func(a, b int) int { return cmp.Compare(priorities[a], priorities[b]) })
	indexes = indexes[:min(len(indexes), jobmetrics.MaxMetrics)]
	slices.Sort(indexes)

	curves := 0
	for _, i := range indexes {
		kept = append(kept, tracks[i])
		if isDrawable(tracks[i].Curve) {
			curves++
		}
	}
	for i := range kept {
		kept[i].Curve = kept[i].Curve.Downsampled(pointsPerCurve(curves))
	}
	return kept, len(kept) == len(tracks)
}

// Superseded tracks only get the places that are left, and their headline metrics get those first.
const (
	supersededHeadlinePriority = math.MaxInt - 1
	supersededPriority         = math.MaxInt
)

// prioritiesOf returns a priority for each track, where lower is better. Each source numbers its own tracks from 1, so
// the sources take turns, and one with too many metrics can't hide another.
func prioritiesOf(tracks []track) []int {
	priorities := make([]int, len(tracks))
	counts := map[string]int{} // how many tracks each source has numbered so far

	// Number each source's headline metrics first.
	var others []int
	for i, t := range tracks {
		isHeadline := jobmetrics.IsHeadline([]byte(t.Name))
		switch {
		case t.isSuperseded && isHeadline:
			priorities[i] = supersededHeadlinePriority
		case t.isSuperseded:
			priorities[i] = supersededPriority
		case isHeadline && counts[t.Source] < reservedMetrics:
			counts[t.Source]++
			priorities[i] = counts[t.Source]
		default:
			others = append(others, i)
		}
	}

	// Continue with its other metrics.
	for _, i := range others {
		source := tracks[i].Source
		counts[source]++
		priorities[i] = counts[source]
	}
	return priorities
}

// summaryOf returns the summary of tracks that have unique names. incomplete says whether any were left out earlier.
func summaryOf(tracks []track, problems []string, incomplete bool) (s jobmetrics.Summary) {
	tracks, complete := withinLimits(tracks)
	for _, t := range tracks {
		t.Curve = shownCurve(t.Curve)
		s.Metrics = append(s.Metrics, t.Metric)
	}

	for _, problem := range problems {
		s.AddProblem(problem)
	}
	if incomplete || !complete {
		s.AddProblem(fmt.Sprintf("showing only the first %d keys (max key length %d bytes)",
			jobmetrics.MaxMetrics, jobmetrics.MaxName))
	}
	return s
}

// summary returns the summary of a job that has only this file.
func (c *contents) summary() jobmetrics.Summary {
	const private = false
	return summaryOf(c.tracks(noSource, private), []string{c.problem}, c.isIncomplete)
}

// shownCurve returns c in the form in which it's drawn. That's nil if it has just one point. If all of its points have
// the same step, they're numbered from 1 instead.
func shownCurve(c *jobmetrics.Curve) *jobmetrics.Curve {
	if !isDrawable(c) {
		return nil
	}
	if c.Steps[0] != lastStep(c) {
		return c
	}

	numbered := &jobmetrics.Curve{Values: c.Values, IsPrivate: c.IsPrivate}
	for i := range c.Values {
		numbered.Steps = append(numbered.Steps, float64(i+1))
	}
	return numbered
}
