package metrics

import (
	"github.com/prometheus/client_golang/prometheus"
)

var (
	notificationAttempts = counter("notification_attempts_total",
		"Total number of notification delivery attempts by this server, by result (delivered or failed).",
		"service", "result")
	notificationsQueued = gauge("notifications_queued", "Number of notifications waiting to be delivered. Leader only.")
	targetsFailing      = gauge("notification_targets_failing",
		"Number of notification destinations where the last delivery failed. Leader only.")
)

// DeliveryCount is the number of attempts to deliver messages to a service, by result.
type DeliveryCount struct{ Delivered, Failed uint64 }

func (m *Metrics) collectNotifications(ch chan<- prometheus.Metric) {
	if m.Deliveries != nil {
		for service, count := range m.Deliveries() {
			notificationAttempts.send(ch, float64(count.Delivered), service, "delivered")
			notificationAttempts.send(ch, float64(count.Failed), service, "failed")
		}
	}

	if !m.isLeader() {
		return
	}

	var queued, failing float64
	for target := range m.View().Targets() {
		queued += float64(target.Queued)
		if target.LastError != "" {
			failing++
		}
	}

	notificationsQueued.send(ch, queued)
	targetsFailing.send(ch, failing)
}
