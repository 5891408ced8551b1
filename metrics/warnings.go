package metrics

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

var nodeWarning = gauge("node_warning",
	"1 for each problem this node has detected, such as a failed doctor check. Run 'berth status' for details.",
	"code", "reason", "severity")

func (m *Metrics) collectWarnings(ch chan<- prometheus.Metric) {
	if m.Warnings == nil {
		return
	}

	sent := map[[3]string]bool{} // A duplicate series would fail the scrape.
	for _, w := range m.Warnings() {
		// Replace hyphens first, or reasonCode would treat the reason as free text and return "other".
		reason := reasonCode(strings.ReplaceAll(w.Reason, "-", "_"))
		labels := [3]string{w.Code, reason, string(w.Severity)}
		if !sent[labels] {
			sent[labels] = true
			nodeWarning.send(ch, 1, labels[:]...)
		}
	}
}
