package metricsfile

import (
	"slices"
	"strconv"

	"berth/model/jobmetrics"
)

// Restart says how a job's current attempt relates to the earlier ones. The zero value means that it's too early to
// tell, or that there were none.
type Restart struct {
	// Resumed is set if a curve continues from a step that an earlier attempt had passed.
	Resumed bool
	// StartedOverAfter is how far training had come before the attempt began again from the start, such as "step 700".
	StartedOverAfter string
}

// joiner joins the tracks of the current attempt to those of the earlier ones, and finds out whether training resumed.
type joiner struct {
	// repeatsCheckpoint is set if the attempt saved a checkpoint at a step that the previous one had already saved.
	// That gives away a program with a fixed seed, which logs the same values when it starts over.
	repeatsCheckpoint bool

	resumed bool
	lost    *jobmetrics.Curve // the curve that had come furthest, of those that started over
}

// restart returns what the joined tracks showed. One curve that continues outweighs the others, because a program may
// log some values at step 0 whenever it starts.
func (j *joiner) restart() Restart {
	if j.resumed || j.lost == nil {
		return Restart{Resumed: j.resumed}
	}

	const digits = 12
	return Restart{StartedOverAfter: j.lost.Axis + " " + strconv.FormatFloat(lastStep(j.lost), 'g', digits, 64)}
}

// join returns the earlier tracks, continued by the current ones. A metric that the current attempt hasn't logged yet
// keeps its value, so that a restarted task keeps its place in a sweep's ranking.
func (j *joiner) join(earlier, current []track) []track {
	earlier = followMoves(earlier, current)
	current = continueRuns(earlier, current)

	// A cumulative file always begins at the first step. It has been restored from a checkpoint only if each of its
	// curves begins with the earlier one. This first merge only compares the tracks, so its result is dropped.
	restored := !j.repeatsCheckpoint
	mergeTracks(earlier, current, func(t *track, later track) {
		if later.isCumulative && haveSameAxis(t.Curve, later.Curve) && !startsWith(later.Curve, t.Curve) {
			restored = false
		}
	})

	return mergeTracks(earlier, current, func(t *track, later track) {
		t.setValue(later)
		t.Curve = j.joinCurves(t.Curve, later, restored && later.isCumulative)
	})
}

// followMoves returns the earlier tracks with the sources that they have now. Some programs pick a new directory each
// time they start, such as train2 after train. A track has moved if both lists have its name in only one source.
func followMoves(earlier, current []track) []track {
	earlierSources := sourcesByName(earlier)
	currentSources := sourcesByName(current)

	moved := slices.Clone(earlier)
	for i, t := range moved {
		if len(earlierSources[t.Name]) == 1 && len(currentSources[t.Name]) == 1 {
			moved[i].Source = currentSources[t.Name][0]
		}
	}
	return moved
}

func sourcesByName(tracks []track) map[string][]string {
	sources := map[string][]string{}
	for _, t := range tracks {
		if !slices.Contains(sources[t.Name], t.Source) {
			sources[t.Name] = append(sources[t.Name], t.Source)
		}
	}
	return sources
}

// joinCurves continues a curve with the current attempt's track, and marks the restart. restored says whether the
// track begins with a copy of the earlier curve.
func (j *joiner) joinCurves(earlier *jobmetrics.Curve, current track, restored bool) *jobmetrics.Curve {
	later := current.Curve
	if !haveSameAxis(earlier, later) {
		return splice(earlier, later)
	}

	// A curve without an axis numbers its points from 1 in each attempt, which says nothing about whether training
	// resumed. If the attempt appended them to an existing file, they go after the earlier points.
	hasSteps := later.Axis != ""
	if !hasSteps && current.isAppended {
		later = shifted(later, lastStep(earlier))
	}

	firstNew := 0 // the index of the first point that the current attempt logged
	if restored {
		firstNew = slices.IndexFunc(later.Steps, func(step float64) bool { return step > lastStep(earlier) })
	}

	joined := splice(earlier, later)
	if firstNew < 0 { // the attempt hasn't logged anything new yet
		joined.Restarts = earlier.Restarts
		return joined
	}

	step := later.Steps[firstNew]
	joined.Restarts = withRestart(earlier.Restarts, step)
	if hasSteps {
		j.observe(earlier, step)
	}
	return joined
}

// startsWith reports whether the later curve seems to begin with the earlier one. It compares only the first values,
// because downsampling keeps different points from the rest.
func startsWith(later, earlier *jobmetrics.Curve) bool {
	if lastStep(later) < lastStep(earlier) {
		return false
	}

	return isSameValue(earlier.Values[0], later.Values[0])
}

// observe decides whether a curve resumed or started over, given the first step that the current attempt logged.
func (j *joiner) observe(earlier *jobmetrics.Curve, step float64) {
	// A single value may be from a file that's overwritten at each step, so it doesn't show where training began.
	if earlier.Steps[0] == lastStep(earlier) {
		return
	}

	if step > earlier.Steps[0] {
		j.resumed = true
	} else if j.lost == nil || lastStep(earlier) > lastStep(j.lost) {
		j.lost = earlier
	}
}

// withRestart returns restarts with one more at step. The new attempt replaces the curve from there on, so any restarts
// after step move back to it.
func withRestart(restarts []float64, step float64) (updated []float64) {
	for _, earlier := range restarts {
		updated = append(updated, min(earlier, step))
	}
	updated = append(updated, step)
	return updated[max(0, len(updated)-jobmetrics.MaxRestarts):]
}

// shifted returns a copy of c with distance added to each step.
func shifted(c *jobmetrics.Curve, distance float64) *jobmetrics.Curve {
	moved := *c
	moved.Steps = nil
	for _, step := range c.Steps {
		moved.Steps = append(moved.Steps, step+distance)
	}
	return &moved
}
