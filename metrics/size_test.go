package metrics_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"berth/gpu"
	"berth/gpu/gputest"
	"berth/internal/message"
	"berth/metrics"
	"berth/model"
	"berth/state"
)

// newLargeWorld creates a cluster of nodes with eight GPUs each, and runs on them. Ids have the
// length of real ids.
func newLargeWorld(t testing.TB, nodes, runs int) *world {
	w := newWorld(t)
	many := 2 * runs
	w.applyAsAdmin(&state.UpdateWorkspace{ID: "ws-1", Limits: model.LimitChanges{MaxConcurrentRuns: model.Some(int64(many))}})
	for n := range nodes {
		uuids := make([]string, 8)
		for i := range uuids {
			uuids[i] = longDevice(n, i)
		}
		w.node(longNode(n), "H100-SXM5-80GB", uuids...)
		if n%3 == 1 {
			w.report(longNode(n), model.Report{Ready: &model.Readiness{Reason: "runtime_unavailable", Text: message.New("it doesn't answer")}})
		}
	}
	for r := range runs {
		n := r / 8 % nodes
		w.create(fmt.Sprintf("run-%d", r), "ws-1", suggestNode(longNode(n), longDevice(n, r%8)), 1)
	}
	return w
}

func longNode(n int) string { return fmt.Sprintf("0199b6a4-7c1d-7000-8000-%012d", n) }

func longDevice(n, i int) string { return fmt.Sprintf("GPU-85ee7a79-0d2c-4f14-%04d-%012d", i, n) }

const (
	routes  = 80 // of the API
	largest = 164 << 10
)

// eightGPUs returns the driver of the first node, with all samples.
func eightGPUs() *reader {
	var samples []gpu.Sample
	var devices []gpu.Info
	for i := range 8 {
		samples = append(samples, fullSample(longDevice(0, i)))
		devices = append(devices, gpu.Info{UUID: longDevice(0, i)})
	}
	return &reader{Fake: gputest.New("Tesla T4", 1), devices: devices,
		samples: func(context.Context) ([]gpu.Sample, error) { return samples, nil }}
}

// runningMetrics returns a leader's metrics with all samples, after requests to all routes.
func runningMetrics(ctx context.Context, w *world) *metrics.Metrics {
	driver := eightGPUs()
	m := metrics.New(config(w, longNode(0), driver))
	if _, err := m.ObserveDriver(driver).Inventory(ctx); err != nil {
		w.t.Fatal(err)
	}
	go func() { _ = m.Run(ctx) }()
	synctest.Wait()
	for r := range routes {
		for _, status := range []int{200, 404} {
			m.Observe(fmt.Sprintf("/berth/v1/instances/{id}/action-%d", r), []string{"GET", "POST", "PATCH", "DELETE"}[r%4], false)(status)
		}
	}
	return m
}

// The scrape of a leader of 126 nodes with 1008 GPUs stays small. A third of the nodes isn't
// ready, five of 21 workspaces have budgets, and the leader's own devices have all samples.
func TestScrapeOf126NodesIsSmall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newLargeWorld(t, 126, 500)
		for i := range 20 {
			w.applyAsAdmin(&state.CreateWorkspace{ID: fmt.Sprintf("0199b6a4-7c1d-7000-9000-%012d", i), Slug: fmt.Sprintf("w%d", i), Plan: model.PlanBasic})
		}
		w.applyAsAdmin(&state.SetPrice{Resource: "cpu", Amount: 1_234_567})
		for i := range 5 {
			id := fmt.Sprintf("0199b6a4-7c1d-7000-9000-%012d", i)
			w.applyAsAdmin(&state.UpdateWorkspace{ID: id, Limits: model.LimitChanges{DailyBudget: amount(123_456_789), SpendingLimit: amount(1_234_567_890)}})
			if refused := w.startExternal(fmt.Sprintf("rent-%d", i), id, "alice", longNode(0)); refused != nil {
				t.Fatal(refused)
			}
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		m := runningMetrics(ctx, w)
		size := len(scrape(t, m))
		t.Logf("%d bytes", size)
		if size > largest {
			t.Errorf("the scrape has %d bytes, more than %d", size, largest)
		}
	})
}

// Results are the median and the 10th percentile, because other processes disturb the mean.
func benchmarkScrape(b *testing.B, nodes, runs int) {
	w := newLargeWorld(b, nodes, runs)
	m := metrics.New(config(w, longNode(0), eightGPUs()))
	go func() { _ = m.Run(b.Context()) }()
	for !strings.Contains(scrape(b, m), "berth_device_power_watts") {
		time.Sleep(time.Millisecond)
	}
	size := 0
	var took []time.Duration
	for b.Loop() {
		begun := time.Now()
		size = len(scrape(b, m))
		took = append(took, time.Since(begun))
	}
	slices.Sort(took)
	b.ReportMetric(float64(took[len(took)/2].Microseconds())/1000, "ms/scrape")
	b.ReportMetric(float64(took[len(took)/10].Microseconds())/1000, "ms/p10")
	b.ReportMetric(float64(size), "bytes")
	b.ReportMetric(0, "ns/op")
}

// Goal: ≤ 3 ms.
func BenchmarkScrape126Nodes(b *testing.B) { benchmarkScrape(b, 126, 500) }

// Goal: ≤ 250 ms.
func BenchmarkScrape10000Devices(b *testing.B) { benchmarkScrape(b, 1250, 5000) }
