package metricsfile

import "math"

// pandas and orjson write NaN as null, or as an empty CSV cell. But pandas writes the same for a metric that a row
// didn't measure, such as a validation loss between two evaluations. So a null only counts as NaN if a number was due:
// the metric has now been null more times in a row than before its last number.

// seriesSet is a set of a table's series, by index.
type seriesSet [2]uint64

func (set *seriesSet) add(s *series) { set[s.index/64%len(set)] |= 1 << (s.index % 64) }

func (set *seriesSet) isSubsetOf(other seriesSet) bool {
	return set[0]&^other[0] == 0 && set[1]&^other[1] == 0
}

// nulls tracks the nulls of a series.
type nulls struct {
	expected int      // how many came right before the last number
	count    int      // how many have come since
	latest   position // of the last null

	// measured holds the series that had a number in the same record as this one's last number. sparse is set if that
	// record had nulls too.
	measured seriesSet
	sparse   bool
}

// addNulls counts the nulls of a record whose numbers have been added.
func (t *table) addNulls(r *record) {
	var measured seriesSet
	for _, e := range r.entries {
		if e.value.isNumber && !e.series.isAxis {
			measured.add(e.series)
		}
	}

	for _, e := range r.entries {
		n := &e.series.nulls
		if !e.value.isNull() {
			n.measured = measured
			n.sparse = r.hasNulls
			continue
		}

		// Some logs have several kinds of records, such as those of training and of evaluation, and each is null in the
		// others' columns. Such a null says nothing.
		otherKind := n.sparse && !measured.isSubsetOf(n.measured)
		if !otherKind {
			n.add(r.position)
		}
	}

	if r.hasNulls {
		t.sparseRecords++
	}
}

func (n *nulls) add(at position) {
	n.count++
	n.latest = at
}

// endNulls ends a series' nulls with a number at the given position.
func (s *series) endNulls(at position) {
	// The nulls at the end of a fold decide that fold's last value.
	latest := s.nulls.latest
	if at.fold != latest.fold || at.step < latest.step {
		s.addOverdueNaN()
	}

	s.nulls.expected = s.nulls.count
	s.nulls.count = 0
}

// addOverdueNaN adds NaN to a series of numbers if its latest nulls include one where a number was due.
func (s *series) addOverdueNaN() {
	if s.nulls.count <= s.nulls.expected || !s.last.isNumber {
		return
	}
	s.nulls.count = 0
	s.add(value{number: math.NaN(), isNumber: true}, s.nulls.latest)
}
