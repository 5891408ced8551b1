package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"berth/model"
	"berth/state"
)

var servicesByStatus = gauge("services",
	"Number of services by status: running, starting, sleeping, stopped or down (failed, restarting after "+
		"a failure, missing a GPU, or on an unreachable node). Leader only.", "status")

func sendServices(ch chan<- prometheus.Metric, view state.View) {
	counts := map[string]int{"running": 0, "starting": 0, "sleeping": 0, "stopped": 0, "down": 0}
	for workspace := range view.Workspaces("") {
		for service := range view.Services(workspace.ID) {
			if service.Status != model.StatusDeleted {
				counts[serviceStatus(view, service)]++
			}
		}
	}

	for status, count := range counts {
		servicesByStatus.send(ch, float64(count), status)
	}
}

// serviceStatus returns the service's status label in servicesByStatus. A service is a long-running instance, such as a
// model server. It can count as down even though its own Status is running or starting.
func serviceStatus(view state.View, service *model.Instance) string {
	switch {
	case service.IsSleeping():
		return "sleeping"
	case service.Status == model.StatusStopped:
		return "stopped"
	case service.Status == model.StatusFailed:
		return "down"
	}

	run := view.Run(service.Run)
	if run == nil {
		return "starting"
	}

	// Check the node too, because a run's phase doesn't change when its node becomes unreachable.
	if node := view.Node(run.Node); node != nil && !node.Reachable {
		return "down"
	}

	switch {
	case run.Phase.IsActive() && hasLostGPU(view, run):
		return "down" // The container keeps running if there's no other GPU to move it to.
	case service.Status == model.StatusRunning:
		return "running"
	case run.GPUFailures > 0:
		return "down" // It's restarting after a GPU failure, which run.Restarts doesn't count.
	case run.Restarts > 0:
		return "down" // A service that keeps crashing spends most of its time starting.
	default:
		return "starting"
	}
}

// hasLostGPU reports whether the driver can no longer reach one of the run's GPUs.
func hasLostGPU(view state.View, run *model.Run) bool {
	for _, allocation := range run.Devices {
		if device := view.Device(allocation.UUID); device != nil && device.IsLost() {
			return true
		}
	}
	return false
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
