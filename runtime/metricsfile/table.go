package metricsfile

import (
	"math"
	"path"
	"slices"
	"strconv"
	"strings"

	"berth/model/jobmetrics"
)

// table collects the values in one file, and has a series for each metric. Values that were logged together are a
// record, such as a row of a CSV file or the JSON object {"step": 10, "loss": 0.3}. A record's axis key, here "step",
// is the x axis for its other values.
type table struct {
	byName     map[string]*series
	all        []*series // in order of first appearance
	incomplete bool      // whether a metric was left out because its name was too long or the table was full

	// sparseRecords counts the records with nulls. A key has no series until its first value, so this stands in for
	// the number of nulls before that.
	sparseRecords int
}

func newTable() *table { return &table{byName: map[string]*series{}} }

// axisKeys lists the keys that measure a job's progress, in order of preference.
var axisKeys = []string{"step", "global_step", "_step", "steps", "iteration", "iter", "epoch"}

// foldKey is the key that says which fold of a cross-validation a record is from.
const foldKey = "fold"

// isProgress reports whether a metric measures progress, so that it needs no curve of its own. That includes prefixed
// names such as "train/epoch", although only the plain axisKeys can be a record's axis.
func isProgress(name string) bool { return slices.Contains(axisKeys, path.Base(name)) }

// value is a number, a string, or null. Booleans are stored as strings.
type value struct {
	number   float64
	isNumber bool
	text     []byte
}

func (v *value) isNull() bool { return !v.isNumber && v.text == nil }

func isFinite(x float64) bool { return !math.IsNaN(x) && !math.IsInf(x, 0) }

// record holds values that were logged together.
type record struct {
	entries  []entry
	hasNulls bool
	position
}

type entry struct {
	series *series
	value  value
}

// add adds the value of key to the record. s is the key's series, or nil if the table left the key out.
func (r *record) add(s *series, key []byte, v value) {
	// The most preferred axis key that has a finite number becomes the record's axis.
	axisIndex := slices.IndexFunc(axisKeys, func(k string) bool { return k == string(key) })
	isAxis := axisIndex >= 0
	betterAxis := isAxis && (r.axis == "" || axisIndex < slices.Index(axisKeys, r.axis))
	if betterAxis && v.isNumber && isFinite(v.number) {
		r.axis = axisKeys[axisIndex]
		r.step = v.number
	}

	if v.isNumber && string(key) == "epoch" {
		r.epoch = v.number
	}
	if v.isNumber && string(key) == foldKey {
		r.hasFold = true
		r.fold = v.number
	}

	// A record can repeat a key, so the limit on series doesn't bound the number of entries.
	const maxEntries = 2 * jobmetrics.MaxMetrics
	if s != nil && len(r.entries) < maxEntries {
		s.isAxis = isAxis
		r.entries = append(r.entries, entry{s, v})
	}
}

// addNull adds a null for the named series, which is only kept if the series has had a number.
func (r *record) addNull(t *table, name []byte) {
	r.hasNulls = true
	s := t.byName[string(name)]
	if s != nil && s.last.isNumber && !s.isAxis && s.name != foldKey {
		r.add(s, nil, value{})
	}
}

// find returns the named series, creating it if needed. It returns nil if the name is empty or too long, or if the
// table is full.
func (t *table) find(name []byte) *series {
	if s, ok := t.byName[string(name)]; ok {
		return s
	}
	if len(name) == 0 {
		return nil
	}
	if len(name) > jobmetrics.MaxName || !t.hasSpaceFor(name) {
		t.incomplete = true
		return nil
	}

	s := &series{name: string(name), index: len(t.all), nulls: nulls{count: t.sparseRecords}}
	t.byName[s.name] = s
	t.all = append(t.all, s)
	return s
}

// hasSpaceFor reports whether the table can take another series. A full table still takes a few headline metrics, such
// as a validation loss that's first logged late.
func (t *table) hasSpaceFor(name []byte) bool {
	if len(t.all) < jobmetrics.MaxMetrics {
		return true
	}
	return len(t.all) < jobmetrics.MaxMetrics+reservedMetrics && jobmetrics.IsHeadline(name)
}

func (t *table) add(r *record) {
	for _, e := range r.entries {
		if !e.value.isNull() {
			e.series.add(e.value, r.position)
		}
	}
	t.addNulls(r)
}

// addToList adds one element of a list such as "loss": [0.9, 0.5], and returns its series. Pass nil as s for the first
// element, and the previous result after that.
func (t *table) addToList(s *series, name []byte, v value) *series {
	if s == nil {
		s = t.find(name)
		if s == nil {
			return nil
		}
		*s = series{name: s.name, index: s.index, points: s.points[:0]} // a list replaces the earlier values of its key
	}
	s.add(v, position{}) // list elements have no axis key, so they're plotted by position
	return s
}

// skip accounts for a gap that wasn't read, because the file is too large. It assumes that the gap has as many values
// per byte as the part before it. factor is the gap's end offset divided by its start offset.
func (t *table) skip(factor float64) {
	for _, s := range t.all {
		s.count = math.Round(s.count * factor)
	}
}

// contents returns the table's metrics, and notes whether any were left out.
func (t *table) contents() contents {
	return contents{metrics: t.metrics(), isIncomplete: t.incomplete}
}

// metrics returns the last value and the curve of each series.
func (t *table) metrics() (metrics []jobmetrics.Metric) {
	curves := 0
	for _, s := range t.all {
		s.addOverdueNaN()
		if s.hasCurve() {
			curves++
		}
	}
	limit := pointsPerCurve(curves)

	var ofPasses []jobmetrics.Metric // they come last, so that they're the first to be left out
	for _, s := range t.all {
		m := jobmetrics.Metric{Name: strings.ToValidUTF8(s.name, "?")}
		v := s.last
		switch {
		case v.isNull():
			continue // the key was only in an incomplete record
		case !v.isNumber && len(v.text) > jobmetrics.MaxText:
			m.Text = strings.ToValidUTF8(string(v.text[:jobmetrics.MaxText]), "") + "…"
		case !v.isNumber:
			m.Text = strings.ToValidUTF8(string(v.text), "?")
		default:
			setNumber(&m, v.number)
		}
		m.Curve = s.curve(limit)

		if !s.isAxis && s.name != foldKey {
			passes := s.passes.metrics(m.Name)
			if len(passes) > 0 && !s.passes.hasSummary {
				m.SharedName = m.Name
			}
			ofPasses = append(ofPasses, passes...)
		}
		metrics = append(metrics, m)
	}
	return append(metrics, ofPasses...)
}

// setNumber sets a metric's last value.
func setNumber(m *jobmetrics.Metric, number float64) {
	if isFinite(number) {
		m.Value = &number
		return
	}

	// Spell NaN and the infinities the way Python writes them.
	text := strconv.FormatFloat(number, 'g', -1, 64)
	m.Text = strings.NewReplacer("+Inf", "Infinity", "-Inf", "-Infinity").Replace(text)
}
