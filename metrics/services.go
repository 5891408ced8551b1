package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"berth/model"
	"berth/state"
)

var (
	servicesByStatus = gauge("services",
		"Number of services by status: running, starting, sleeping, stopped or down (see berth_service_down). "+
			"Leader only.", "status")
	serviceDown = gauge("service_down",
		"A service that refuses requests, with a constant value of 1. The reason is failed, crash_loop, "+
			"node_unreachable, gpu_lost, unresponsive, queued or start_denied. Leader only.",
		"workspace", "owner", "service", "reason")
)

func sendServices(ch chan<- prometheus.Metric, view state.View, now time.Time) {
	counts := map[string]int{"running": 0, "starting": 0, "sleeping": 0, "stopped": 0, "down": 0}
	for workspace := range view.Workspaces("") {
		for service := range view.Services(workspace.ID) {
			outage := view.ServiceOutage(service, now)
			if outage == nil {
				counts[serviceStatus(service)]++
				continue
			}

			counts["down"]++
			serviceDown.send(ch, 1, workspace.ID, service.Owner, service.Name, string(outage.Reason))
		}
	}

	for status, count := range counts {
		servicesByStatus.send(ch, float64(count), status)
	}
}

// serviceStatus returns the status label in servicesByStatus for a service that isn't down.
func serviceStatus(service *model.Instance) string {
	switch {
	case service.IsSleeping():
		return "sleeping"
	case service.Status == model.StatusRunning:
		return "running"
	case service.Status == model.StatusPending:
		return "starting"
	}
	return "stopped"
}

// serviceCounters counts the requests to services that pass through this server.
type serviceCounters struct {
	requests *prometheus.CounterVec
	holdTime prometheus.Histogram
}

func newServiceCounters(registry prometheus.Registerer) *serviceCounters {
	register := promauto.With(registry)
	return &serviceCounters{
		requests: newCounterVec(registry, prometheus.CounterOpts{
			Name: "berth_service_requests_total",
			Help: "Total number of requests to services by result: delivered, refused or canceled.",
		}, oneOf("result", "delivered", "refused", "canceled")),
		holdTime: register.NewHistogram(prometheus.HistogramOpts{
			Name:    "berth_service_request_hold_seconds",
			Help:    "Time that requests were held, for those that had to wait for their service.",
			Buckets: []float64{10, 30, 60, 120, 240},
		}),
	}
}

// ObserveServiceRequest counts a request to a service. result is "delivered", "refused" or "canceled". held is how long
// the request waited for the service, or 0 if it didn't wait.
func (m *Metrics) ObserveServiceRequest(result string, held time.Duration) {
	m.services.requests.WithLabelValues(result).Inc()
	if held > 0 {
		m.services.holdTime.Observe(held.Seconds())
	}
}
