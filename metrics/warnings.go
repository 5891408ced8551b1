package metrics

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

var hostWarning = gauge("node_warning",
	"1 for each problem this node has detected, such as a failed doctor check. Run 'berth status' for details.",
	"code", "reason", "severity")

func (m *Metrics) collectWarnings(ch chan<- prometheus.Metric) {
	if m.Warnings == nil {
		return
	}
	isSent := map[[3]string]bool{} // a scrape with two equal series fails
	for _, w := range m.Warnings() {
		labels := [3]string{w.Code, reasonCode(strings.ReplaceAll(w.Reason, "-", "_")), string(w.Severity)}
		if !isSent[labels] {
			isSent[labels] = true
			hostWarning.send(ch, 1, labels[:]...)
		}
	}
}
