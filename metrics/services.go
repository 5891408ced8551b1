package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// serviceCounters counts the requests to services that pass through this server.
type serviceCounters struct {
	requests *prometheus.CounterVec
	holdTime prometheus.Histogram
}

func newServiceCounters(registry prometheus.Registerer) *serviceCounters {
	register := promauto.With(registry)
	return &serviceCounters{
		requests: newCounterVec(registry, prometheus.CounterOpts{Name: "berth_service_requests_total",
			Help: "Total number of requests to services by result: delivered, refused or canceled."},
			oneOf("result", "delivered", "refused", "canceled")),
		holdTime: register.NewHistogram(prometheus.HistogramOpts{Name: "berth_service_request_hold_seconds",
			Help: "Time that requests were held, for those that had to wait for their service.", Buckets: []float64{10, 30, 60, 120, 240}}),
	}
}

// ObserveServiceRequest counts a request to a service. held is 0 if it didn't have to wait.
func (m *Metrics) ObserveServiceRequest(result string, held time.Duration) {
	m.services.requests.WithLabelValues(result).Inc()
	if held > 0 {
		m.services.holdTime.Observe(held.Seconds())
	}
}
