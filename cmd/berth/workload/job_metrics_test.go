package workload

import (
	"strings"
	"testing"

	"berth/model/jobmetrics"
)

func TestSortByMetric(t *testing.T) {
	task := func(name string, loss *float64) jobmetrics.Report {
		return jobmetrics.Report{Name: name, Summary: jobmetrics.Summary{Metrics: []jobmetrics.Metric{{Name: "loss", Value: loss}}}}
	}
	for order, want := range map[string]string{
		"":      "diverged high queued low",
		"loss":  "low high diverged queued",
		"-loss": "high low diverged queued",
		"typo":  "diverged high queued low",
	} {
		reports := []jobmetrics.Report{task("diverged", nil), task("high", new(10.0)), {Name: "queued"}, task("low", new(9.0))}
		err := sortByMetric(reports, order)
		var names []string
		for _, r := range reports {
			names = append(names, r.Name)
		}
		if got := strings.Join(names, " "); got != want || (err != nil) != (order == "typo") {
			t.Errorf("--sort %q: got %s (error: %v), want %s", order, got, err, want)
		}
	}
}
