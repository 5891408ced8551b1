package metricsfile

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"berth/model/jobmetrics"
)

// track is one metric from one source, joined from all of the files that continue each other there. Its name is the one
// in those files, and its curve may have just one point.
type track struct {
	// Source is where the metric was logged (see sourceOf), which tells apart tracks with the same name.
	Source string `json:"source,omitempty"`
	// Run says which training the track is from, counting from 0 in each source. See runs.go.
	Run int `json:"run,omitempty"`
	jobmetrics.Metric

	isSuperseded bool // a later run in the same source has logged this metric too
	isRepeated   bool // any other run in the same source has

	// These are copied from the contents of the track's first file in the current attempt.
	isAppended, isCumulative bool
}

// noSource is the source of the tracks from metrics files and trainer_state.json, wherever those files are.
const noSource = ""

// runName matches the names that frameworks generate for each run: version numbers, dates and times.
var runName = regexp.MustCompile(`^version_\d+$|\d\d[-_:]\d\d[-_:]\d\d|\d{8}`)

// sourceOf returns the part of a log's path that's the same each time the program runs, such as "logs/validation" for
// "data/logs/20270105-201218/validation/events.out.tfevents.1".
func sourceOf(name string) string {
	place := path.Dir(name)
	if formatOf(name) == formatCSV {
		place = strings.TrimSuffix(name, ".csv")
	}

	elements := strings.Split(place, "/")[1:] // the first is the volume's directory
	return strings.ToValidUTF8(path.Join(slices.DeleteFunc(elements, runName.MatchString)...), "?")
}

// tracks returns a track for each of the metrics. private says whether the file is outside the job's results.
func (c *contents) tracks(source string, private bool) (tracks []track) {
	for _, m := range c.metrics {
		m.IsPrivate = private
		if m.Curve != nil {
			m.Curve.IsPrivate = private
		}
		tracks = append(tracks, track{Source: source, Metric: m, isAppended: c.isAppended, isCumulative: c.isCumulative})
	}
	return tracks
}

// trackKey identifies a track among those of the logs, or those of the metrics files.
type trackKey struct {
	source, name string
	run          int
}

func (t *track) key() trackKey { return trackKey{t.Source, t.Name, t.Run} }

// mergeTracks adds the later tracks to the earlier ones. For a track that's in both, it calls merge to update the
// earlier one.
func mergeTracks(earlier, later []track, merge func(earlier *track, later track)) []track {
	indexes := map[trackKey]int{}
	for i := range earlier {
		indexes[earlier[i].key()] = i
	}

	merged := slices.Clone(earlier)
	for _, t := range later {
		if i, exists := indexes[t.key()]; exists {
			merge(&merged[i], t)
		} else {
			merged = append(merged, t)
		}
	}
	return merged
}

// override replaces the track with a later one. It keeps its curve if the later one is only a final value.
func (t *track) override(later track) {
	t.setValue(later)
	if t.Curve == nil || isDrawable(later.Curve) {
		t.Curve = later.Curve
		t.isAppended = later.isAppended
		t.isCumulative = later.isCumulative
	}
}

// extend continues the track with a later file of the same attempt.
func (t *track) extend(later track) {
	t.setValue(later)

	// PyTorch's add_hparams writes a run's final values to a file of their own, at step 0.
	finalValue := isDrawable(t.Curve) && later.Curve != nil && !isDrawable(later.Curve) &&
		later.Curve.Steps[0] <= t.Curve.Steps[0]
	if !finalValue {
		t.Curve = splice(t.Curve, later.Curve)
	}
}

func (t *track) setValue(from track) {
	t.Value = from.Value
	t.Text = from.Text
	t.SharedName = from.SharedName
	t.IsPrivate = from.IsPrivate
}

// isDrawable reports whether c is a curve with at least two points.
func isDrawable(c *jobmetrics.Curve) bool { return c != nil && len(c.Steps) > 1 }

func haveSameAxis(a, b *jobmetrics.Curve) bool { return a != nil && b != nil && a.Axis == b.Axis }

func lastStep(c *jobmetrics.Curve) float64 { return c.Steps[len(c.Steps)-1] }

// splice returns the earlier curve with its points replaced by the later curve's, from that one's first step on. Curves
// with different axes can't be combined, so the later one is returned. Either curve can be nil, and neither is changed.
func splice(earlier, later *jobmetrics.Curve) *jobmetrics.Curve {
	if later == nil {
		return earlier
	}
	if !haveSameAxis(earlier, later) {
		return later
	}

	kept, _ := slices.BinarySearch(earlier.Steps, later.Steps[0])
	return &jobmetrics.Curve{
		Axis:      later.Axis,
		Steps:     slices.Concat(earlier.Steps[:kept], later.Steps),
		Values:    slices.Concat(earlier.Values[:kept], later.Values),
		IsPrivate: later.IsPrivate || (earlier.IsPrivate && kept > 0),
	}
}

// withUniqueNames returns the tracks with the names to show. If tracks share a name, each gets the last element of its
// source as a prefix, as in "validation/epoch_loss", or the whole source if that's not enough. Other names have no
// prefix, so that they're the same for the tasks of a sweep, which often log to differently named directories.
//
// Repeated tracks have their run in front of that name, as in "run1/val_loss". No run gets the plain name, because a
// sweep would then be ranked by one of its folds. Each track with a prefix has the name without it as its SharedName.
func withUniqueNames(tracks []track) []track {
	tracks = withoutRepeatedProgress(tracks)

	// Count how many of the latest tracks would have each name.
	shortName := func(t track) string { return path.Join(path.Base(t.Source), t.Name) }
	nameUses := map[string]int{}
	shortNameUses := map[string]int{}
	for _, t := range tracks {
		if !t.isSuperseded {
			nameUses[t.Name]++
			shortNameUses[shortName(t)]++
		}
	}

	// Give each track the shortest name that's unique. If a name is taken anyway, add a number.
	var named []track
	taken := map[string]bool{}
	for _, t := range tracks {
		name := t.Name
		if nameUses[name] > 1 {
			t.SharedName = cmp.Or(t.SharedName, name)
			name = shortName(t)
			if shortNameUses[name] > 1 {
				name = path.Join(t.Source, t.Name)
			}
		}
		if t.isRepeated {
			t.SharedName = cmp.Or(t.SharedName, name)
			name = runPrefix(t.Run) + "/" + name
		}

		t.Name = shortened(name)
		if taken[t.Name] {
			t.Name = shortened(name + "#" + strconv.Itoa(len(named)))
		}
		taken[t.Name] = true

		named = append(named, t)
	}
	return named
}

// withoutRepeatedProgress keeps only the last track of each axis key. Every CSV log has its own step column.
func withoutRepeatedProgress(tracks []track) (kept []track) {
	seen := map[string]bool{}
	for _, t := range slices.Backward(tracks) {
		if !seen[t.Name] || !isProgress(t.Name) {
			kept = append(kept, t)
		}
		seen[t.Name] = true
	}
	slices.Reverse(kept)
	return kept
}

// shortened cuts off the start of a name that's too long.
func shortened(name string) string {
	return strings.ToValidUTF8(name[max(0, len(name)-jobmetrics.MaxName):], "")
}
