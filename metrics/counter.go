package metrics

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// Prometheus computes an increase from two samples, so it can't see the first value of a series. A counter must
// therefore be exported as 0 before its first increment. The helpers in this file take care of that, given the possible
// values of each label. This package uses these helpers for every labeled counter and histogram that it updates itself.
//
// TestCountersStartAtZero checks all counters and lists the ones that can't start at 0. docs/reference/metrics.md shows
// how to query those exceptions.

// label is a label name with all of its values.
type label struct {
	name   string
	values []string
}

// oneOf returns a label that has a fixed list of values.
func oneOf[T ~string](name string, values ...T) label {
	l := label{name: name}
	for _, value := range values {
		l.values = append(l.values, string(value))
	}
	return l
}

// openEnded returns a label whose values aren't known in advance. A counter with such a label starts without series,
// so call startAtZero for the values that become known.
func openEnded(name string) label {
	return label{name: name}
}

// newCounterVec registers a counter and initializes it to 0 for each combination of label values.
func newCounterVec(
	registry prometheus.Registerer, opts prometheus.CounterOpts, labels ...label,
) *prometheus.CounterVec {
	vec := promauto.With(registry).NewCounterVec(opts, labelNames(labels))
	startAtZero(vec, labels...)
	return vec
}

// newHistogramVec registers a histogram and creates an empty series for each combination of label values.
func newHistogramVec(
	registry prometheus.Registerer, opts prometheus.HistogramOpts, labels ...label,
) *prometheus.HistogramVec {
	vec := promauto.With(registry).NewHistogramVec(opts, labelNames(labels))
	for _, values := range combinations(labels) {
		vec.WithLabelValues(values...) // Looking up a series creates it.
	}
	return vec
}

// startAtZero creates the series for each combination of the labels' values. Existing series keep their counts.
func startAtZero(vec *prometheus.CounterVec, labels ...label) {
	for _, values := range combinations(labels) {
		vec.WithLabelValues(values...) // Looking up a series creates it.
	}
}

func labelNames(labels []label) []string {
	var names []string
	for _, l := range labels {
		names = append(names, l.name)
	}
	return names
}

// combinations returns every way to pick one value for each label. It returns none if a label has no values.
func combinations(labels []label) [][]string {
	// Start with one empty combination, and extend the combinations by one label at a time.
	result := [][]string{nil}
	for _, l := range labels {
		var extended [][]string
		for _, prefix := range result {
			for _, value := range l.values {
				combination := append(slices.Clone(prefix), value)
				extended = append(extended, combination)
			}
		}
		result = extended
	}
	return result
}
