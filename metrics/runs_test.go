package metrics

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// A duration of 0 counts, a negative one doesn't.
func TestObserveDuration(t *testing.T) {
	h := prometheus.NewHistogram(prometheus.HistogramOpts{Name: "h"})
	from := time.Unix(1, 0)
	observeDuration(h, from, from)
	observeDuration(h, from, from.Add(-1))
	observeDuration(h, time.Time{}, from)
	registry := prometheus.NewRegistry()
	registry.MustRegister(h)
	families, err := registry.Gather()
	if err != nil || families[0].GetMetric()[0].GetHistogram().GetSampleCount() != 1 {
		t.Errorf("%v, %v", families, err)
	}
}
