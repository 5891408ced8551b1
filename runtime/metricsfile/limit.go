package metricsfile

import (
	"cmp"
	"fmt"
	"slices"

	"berth/model/jobmetrics"
)

// This file fits any number of tracks into the limits of a summary.

// reservedMetrics is how many key metrics are shown ahead of all others. A validation loss is often first logged after
// hundreds of gradient norms.
const reservedMetrics = 20

// pointsPerCurve returns how many points each curve can have, if that many curves share MaxTotalPoints equally.
func pointsPerCurve(curves int) int {
	return min(jobmetrics.MaxPoints, jobmetrics.MaxTotalPoints/max(1, curves))
}

// withinLimits returns at most MaxMetrics of the tracks, with their curves downsampled. The sources take turns, so that
// one with too many metrics can't hide another, and each source starts with its key metrics. Superseded tracks get
// the places that are left.
func withinLimits(tracks []track) (kept []track, complete bool) {
	turns := turnsOf(tracks)
	indexes := make([]int, len(tracks))
	for i := range indexes {
		indexes[i] = i
	}
	slices.SortStableFunc(indexes, func(a, b int) int { return cmp.Compare(turns[a], turns[b]) })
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

// turnsOf returns each track's place in line among the tracks of its source.
func turnsOf(tracks []track) []int {
	turns := make([]int, len(tracks))
	taken := map[string]int{} // by source

	for i, t := range tracks {
		if !t.isSuperseded && taken[t.Source] < reservedMetrics && jobmetrics.IsKey([]byte(t.Name)) {
			taken[t.Source]++
			turns[i] = taken[t.Source]
		}
	}
	for i, t := range tracks {
		switch {
		case t.isSuperseded && jobmetrics.IsKey([]byte(t.Name)):
			turns[i] = len(tracks) + 1
		case t.isSuperseded:
			turns[i] = len(tracks) + 2
		case turns[i] == 0:
			taken[t.Source]++
			turns[i] = taken[t.Source]
		}
	}
	return turns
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
	return summaryOf(c.tracks("", false), []string{c.problem}, c.isIncomplete)
}

// shownCurve returns c as it's drawn: not at all if it's a single point, and by position if its steps are all the same.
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
