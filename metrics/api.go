package metrics

import (
	"net/http"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// apiCounters counts requests to the API.
type apiCounters struct {
	requests       *prometheus.CounterVec
	duration       *prometheus.HistogramVec
	inFlight       prometheus.Gauge
	streams        prometheus.Gauge
	internalErrors atomic.Uint64 // 500 responses from berthd itself; read by Trends, not by scrapes
}

// requestBuckets are in seconds. Reads take about 1 ms and writes a few ms. A request that
// waits for a leader or for an image takes much longer.
var requestBuckets = []float64{.001, .005, .02, .1, .5, 2, 10, 60}

func newAPICounters(registry prometheus.Registerer) *apiCounters {
	register := promauto.With(registry)
	return &apiCounters{
		requests: newCounterVec(registry, prometheus.CounterOpts{
			Name: "berth_api_requests_total",
			Help: "Total number of API requests by route, method and status class.",
		}, openEnded("route"), openEnded("method"), openEnded("code")),
		duration: newHistogramVec(registry, prometheus.HistogramOpts{
			Name:    "berth_api_request_duration_seconds",
			Help:    "API request latency, excluding streams and long polls.",
			Buckets: requestBuckets,
		}, oneOf("method", methods...)),
		inFlight: register.NewGauge(prometheus.GaugeOpts{
			Name: "berth_api_requests_in_flight",
			Help: "Number of API requests in flight, excluding streams and long polls.",
		}),
		streams: register.NewGauge(prometheus.GaugeOpts{
			Name: "berth_api_open_streams",
			Help: "Number of open streams and long polls.",
		}),
	}
}

// proxyRoutes are the routes that berthd forwards to users' containers, so a 500 response isn't berthd's own error.
// The BerthAPIErrors alert uses the same list.
var proxyRoutes = []string{"service", "web app"}

// otherMethod is the label value for any HTTP method that isn't listed in methods.
const otherMethod = "other"

// methods lists the possible values of the method label.
var methods = []string{
	http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut,
	http.MethodPatch, http.MethodDelete, http.MethodOptions, otherMethod,
}

// Observe records the start of a request. Call done with the response status when the request
// finishes. route is the pattern that matched, or empty if none did. isStream is true for
// streams and long polls, whose duration isn't measured.
func (m *Metrics) Observe(route, method string, isStream bool) (done func(status int)) {
	start := time.Now()
	if route == "" {
		route = "unknown"
	}
	if !slices.Contains(methods, method) {
		method = otherMethod
	}

	openRequests := m.api.inFlight
	if isStream {
		openRequests = m.api.streams
	}
	openRequests.Inc()

	return func(status int) {
		openRequests.Dec()

		if status == 0 {
			status = http.StatusOK // net/http sends 200 for a handler that sets no status
		}
		if status == http.StatusInternalServerError && !slices.Contains(proxyRoutes, route) {
			m.api.internalErrors.Add(1)
		}

		statusClass := strconv.Itoa(status/100) + "xx"
		m.api.requests.WithLabelValues(route, method, statusClass).Inc()
		if !isStream {
			m.api.duration.WithLabelValues(method).Observe(time.Since(start).Seconds())
		}
	}
}
