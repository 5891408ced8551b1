package metrics

import (
	"github.com/prometheus/client_golang/prometheus"
)

var (
	notificationAttempts = counter("notification_attempts_total",
		"Attempts of this server to deliver a message to a notification target; result: delivered or failed.", "service", "result")
	notificationsQueued = gauge("notifications_queued", "Notifications that wait for their delivery; sent by the leader.")
	targetsFailing      = gauge("notification_targets_failing", "Notification targets whose latest delivery has failed; sent by the leader.")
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
	for t := range m.View().Targets() {
		queued += float64(t.Queued)
		failing += boolValue(t.LastError != "")
	}
	notificationsQueued.send(ch, queued)
	targetsFailing.send(ch, failing)
}
