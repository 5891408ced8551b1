package metricsfile

import (
	"fmt"
	"path"
	"slices"

	"berth/model/jobmetrics"
)

// One attempt can train several times, as in cross-validation. This file keeps those runs apart. The word has
// TensorBoard's meaning here: a run is one training, not one execution of a container.

// run is the latest run in one of an attempt's sources.
type run struct {
	number int  // see track.Run
	newest File // its newest log
}

// addLog adds a log's metrics to the logged tracks, either as part of its source's latest run or as a new run. Call it
// for the oldest log first.
func (a *attempt) addLog(file File, source string, found contents) {
	later := found.tracks(source, file.IsPrivate)
	if len(later) == 0 {
		return
	}

	latest := a.runs[source]
	earlier := slices.DeleteFunc(slices.Clone(a.logged), func(t track) bool {
		return t.Source != source || t.Run != latest.number
	})
	inSameDir := path.Dir(file.Name) == path.Dir(latest.newest.Name)

	switch {
	case latest.number == 0 && a.history.isResumedBy(later):
		// However many logs resume the interrupted run, they're all part of it.
	case startsNewRun(earlier, later, inSameDir):
		latest.number++
	}
	latest.newest = file
	a.runs[source] = latest

	for i := range later {
		later[i].Run = latest.number
	}
	a.logged = mergeTracks(a.logged, later, (*track).extend)
}

// isResumedBy reports whether any of a log's tracks continues a curve of the run that the restart interrupted.
func (h *History) isResumedBy(tracks []track) bool {
	interrupted := latestRuns(h.Logged)
	for _, later := range tracks {
		for _, t := range h.Logged {
			sameMetric := t.key() == trackKey{later.Source, later.Name, interrupted[later.Source]}
			if sameMetric && isDrawable(t.Curve) && continues(later.Curve, t.Curve) {
				return true
			}
		}
	}
	return false
}

// startsNewRun reports whether a log's tracks would replace those of the run so far, instead of adding to them.
func startsNewRun(earlier, later []track, inSameDir bool) bool {
	curves := map[string]*jobmetrics.Curve{}
	hasCurves := false
	for _, t := range earlier {
		curves[t.Name] = t.Curve
		hasCurves = hasCurves || isDrawable(t.Curve)
	}

	// Count the metrics that start again from the beginning, and those that carry on.
	var repeated, continued int
	for _, t := range later {
		before := curves[t.Name]
		switch {
		case before == nil || t.Curve == nil: // nothing to compare
		case continues(t.Curve, before):
			continued++
		case isCopy(t.Curve, before): // from a second logger
		case isDrawable(t.Curve):
			repeated++
		case !hasCurves && !inSameDir && t.Curve.Steps[0] == before.Steps[0]:
			// A single value is normally another evaluation of the same model. But if there are no curves at all, each
			// run may log nothing but its score.
			repeated++
		}
	}

	// A program that resumes may still log a few curves from their start.
	return repeated > 0 && repeated >= continued
}

// continues reports whether the later curve begins after the start of the earlier one. It compares with the second step
// if there is one, because folds of slightly different sizes end their first epochs at different steps.
func continues(later, earlier *jobmetrics.Curve) bool {
	if !haveSameAxis(earlier, later) {
		return false
	}
	if isDrawable(earlier) {
		return later.Steps[0] >= earlier.Steps[1]
	}
	return later.Steps[0] > earlier.Steps[0]
}

// isCopy reports whether two curves begin at the same step, and have the same values at the steps that both have.
func isCopy(later, earlier *jobmetrics.Curve) bool {
	if !haveSameAxis(earlier, later) || later.Steps[0] != earlier.Steps[0] {
		return false
	}

	for i, step := range later.Steps {
		if i > 0 && step == later.Steps[i-1] { // only a step's first value is compared
			continue
		}
		j, shared := slices.BinarySearch(earlier.Steps, step)
		if shared && !isSameValue(later.Values[i], earlier.Values[j]) {
			return false
		}
	}
	return true
}

func isSameValue(a, b *float64) bool {
	if a == nil || b == nil {
		return a == b
	}
	return *a == *b
}

// continueRuns returns the current attempt's tracks, renumbered so that its first run in each source is the latest run of
// the earlier attempts. That's the one that the restart interrupted.
func continueRuns(earlier, current []track) []track {
	latest := latestRuns(earlier)
	renumbered := slices.Clone(current)
	for i, t := range renumbered {
		renumbered[i].Run += latest[t.Source]
	}
	return renumbered
}

// latestRuns returns the number of each source's latest run.
func latestRuns(tracks []track) map[string]int {
	latest := map[string]int{}
	for _, t := range tracks {
		latest[t.Source] = max(latest[t.Source], t.Run)
	}
	return latest
}

// markSuperseded sets isSuperseded in the tracks whose metric a later run has logged too, and isRepeated in all the
// tracks of such a metric.
func markSuperseded(tracks []track) {
	latest := map[trackKey]int{} // the keys have no run
	runs := map[trackKey]int{}
	for _, t := range tracks {
		metric := trackKey{source: t.Source, name: t.Name}
		latest[metric] = max(latest[metric], t.Run)
		runs[metric]++
	}

	for i, t := range tracks {
		metric := trackKey{source: t.Source, name: t.Name}
		tracks[i].isSuperseded = t.Run < latest[metric]
		tracks[i].isRepeated = runs[metric] > 1 && !isProgress(t.Name)
	}
}

// runPrefix returns the first element of a repeated track's name.
func runPrefix(number int) string { return fmt.Sprint("run", number+1) }

// describeRuns explains the prefixes of a job that has several runs. It returns "" if there's only one.
func describeRuns(tracks []track) string {
	runs := 1
	for _, t := range tracks {
		runs = max(runs, t.Run+1)
	}

	if runs == 1 {
		return ""
	}
	return fmt.Sprintf("the logs have %d separate runs. A metric that several of them have gets a prefix like %s/",
		runs, runPrefix(0))
}
