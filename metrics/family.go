package metrics

import (
	"regexp"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// family is one metric name with its labels and type. It holds no values: collectors call send on each scrape.
type family struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
}

func gauge(name, help string, labels ...string) family {
	return family{prometheus.NewDesc("berth_"+name, help, labels, nil), prometheus.GaugeValue}
}

func counter(name, help string, labels ...string) family {
	return family{prometheus.NewDesc("berth_"+name, help, labels, nil), prometheus.CounterValue}
}

func (f family) send(ch chan<- prometheus.Metric, value float64, labels ...string) {
	ch <- prometheus.MustNewConstMetric(f.desc, f.kind, value, labels...)
}

// collector adapts a function that computes metrics on each scrape to prometheus.Collector. Its Describe method sends
// nothing, which makes it an unchecked collector: the registry accepts any metric from it.
type collector func(chan<- prometheus.Metric)

func (c collector) Describe(chan<- *prometheus.Desc) {}

func (c collector) Collect(ch chan<- prometheus.Metric) { c(ch) }

func boolValue(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// unixSeconds converts t to the value of a timestamp metric. It returns 0 for the zero time.
func unixSeconds(t time.Time) float64 {
	if t.IsZero() {
		return 0
	}
	return float64(t.UnixMilli()) / 1000
}

func milliToCores(milli int64) float64 { return float64(milli) / 1000 }

func mibToBytes(mib int64) float64 { return float64(mib) * (1 << 20) }

// codePattern matches a short identifier, such as gpu_failed.
var codePattern = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_]{0,47}$`)

// reasonCode turns a reason into a label value. Free text, which may come from a user, becomes "other".
func reasonCode(reason string) string {
	switch {
	case reason == "":
		return "none"
	case codePattern.MatchString(reason):
		return reason
	default:
		return "other"
	}
}
