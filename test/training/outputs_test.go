package training

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"path"
	"path/filepath"
	"slices"

	"berth/model/jobmetrics"
)

// point is one value of a curve.
type point struct{ Step, Value float64 }

// wantOutputs checks that a finished job's results include a file that matches the pattern model, and that the job's
// curves are those that TensorBoard finds in the results.
func (l *lab) wantOutputs(job, model string) {
	l.Helper()
	results := l.TempDir()
	l.berth("job", "results", job, results)

	found, err := filepath.Glob(filepath.Join(results, model))
	l.must(err)
	if len(found) == 0 {
		l.Errorf("the results of %s have no %s", job, model)
	}

	want := l.readWithTensorBoard(results)
	if len(want) == 0 {
		l.Fatalf("TensorBoard finds no curves in the results of %s", job)
	}

	metrics := l.metricsOf(job)
	if len(metrics) != len(want) {
		l.Errorf("%s has %d metrics, but TensorBoard finds %d:\n%s", job, len(metrics), len(want), l.berth("job", "metrics", job))
	}
	for _, metric := range metrics {
		if !hasPoints(metric, want[metric.Name]) {
			got, _ := json.Marshal(metric)
			l.Errorf("%s has %s, but TensorBoard finds %v", job, got, want[metric.Name])
		}
	}
}

// metricsOf returns a job's metrics with their curves, which only the web UI asks for.
func (l *lab) metricsOf(job string) []jobmetrics.Metric {
	l.Helper()
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", l.server().Socket())
	}}
	defer transport.CloseIdleConnections()

	url := "http://localhost/berth/v1/instances/" + job + "/metrics?curve=" + jobmetrics.Everything
	request, err := http.NewRequestWithContext(l.Context(), http.MethodGet, url, nil)
	l.must(err)
	response, err := transport.RoundTrip(request)
	l.must(err)
	defer response.Body.Close()

	var reports struct{ Items []jobmetrics.Report }
	l.must(json.NewDecoder(response.Body).Decode(&reports))
	if len(reports.Items) != 1 {
		l.Fatalf("%s has %d reports, want 1", job, len(reports.Items))
	}

	report := reports.Items[0]
	if report.Problem != "" {
		l.Errorf("the metrics of %s have a problem: %s", job, report.Problem)
	}
	return report.Metrics
}

// hasPoints reports whether a metric consists of exactly the given points.
func hasPoints(metric jobmetrics.Metric, want []point) bool {
	if len(want) == 0 || metric.Value == nil || *metric.Value != want[len(want)-1].Value {
		return false
	}
	if metric.Curve == nil {
		// The epoch is progress, of which berth shows only the last value.
		return len(want) == 1 || path.Base(metric.Name) == "epoch"
	}

	if len(metric.Curve.Values) != len(want) {
		return false
	}
	for i, value := range metric.Curve.Values {
		if value == nil || metric.Curve.Steps[i] != want[i].Step || rounded(*value) != rounded(want[i].Value) {
			return false
		}
	}
	return true
}

// rounded formats a value with the six significant digits that berth keeps in a curve.
func rounded(value float64) string { return fmt.Sprintf("%.6g", value) }

// readWithTensorBoard returns the curves in the event files below dir, keyed by the names that berth gives them.
func (l *lab) readWithTensorBoard(dir string) map[string][]point {
	l.Helper()
	out, err := l.python("testdata/scalars.py", dir).Output()
	l.must(err)

	var files []struct {
		Directory string
		Scalars   map[string][]point
	}
	l.must(json.Unmarshal(out, &files))

	// Keras logs the same tags in the directories "train" and "validation".
	directoriesOf := map[string][]string{}
	for _, file := range files {
		for tag := range file.Scalars {
			directoriesOf[tag] = append(directoriesOf[tag], file.Directory)
		}
	}

	curves := map[string][]point{}
	for _, file := range files {
		for tag, points := range file.Scalars {
			name := tag
			if slices.Contains(directoriesOf[tag], "train") && slices.Contains(directoriesOf[tag], "validation") {
				name = file.Directory + "/" + tag
			}
			curves[name] = appendPoints(curves[name], points)
		}
	}
	delete(curves, "hp_metric") // Lightning's placeholder
	return curves
}

// appendPoints adds points to a curve. If training went back to an earlier step, they replace the points from there on.
func appendPoints(curve, points []point) []point {
	for _, next := range points {
		curve = slices.DeleteFunc(curve, func(p point) bool { return p.Step >= next.Step })
		curve = append(curve, next)
	}
	return curve
}
