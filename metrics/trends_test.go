package metrics_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"berth/gpu"
	"berth/gpu/gputest"
	"berth/metrics"
)

// countingDriver is a driver whose restarts and PCIe replays follow a counter. The driver stops answering when the
// counter rises, and answers again after repaired.
type countingDriver struct {
	*gputest.Fake
	count    *atomic.Uint64
	repaired atomic.Bool
	began    time.Time
}

func (d *countingDriver) Status() gpu.DriverStatus {
	s := gpu.DriverStatus{LastSuccess: time.Now(), Restarts: d.count.Load()}
	if s.Restarts > 0 && !d.repaired.Load() {
		s.LastSuccess = d.began
	}
	return s
}

func (d *countingDriver) Samples(context.Context) ([]gpu.Sample, error) {
	return []gpu.Sample{{UUID: "GPU-a", Values: map[gpu.Quantity]float64{gpu.PCIeReplays: float64(100 * d.count.Load())}}}, nil
}

// Counters that rise fast cause warnings, and the warnings end by themselves.
func TestTrends(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var count atomic.Uint64
		driver := &countingDriver{Fake: gputest.New("Tesla T4", 1), count: &count, began: time.Now()}
		c := config(newWorld(t), "node-1", driver)
		c.Raft = func() metrics.Raft { return metrics.Raft{Leader: true, Term: 100 + count.Load()} }
		c.Agent = func() metrics.Agent { return metrics.Agent{ReportFailures: 100 + count.Load()} }
		m := metrics.New(c)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() { _ = m.Run(ctx) }()
		wantAfter := func(d time.Duration, want ...string) {
			t.Helper()
			time.Sleep(d)
			synctest.Wait() // for the sample of the same moment
			var got []string
			for _, w := range m.Trends() {
				got = append(got, w.Code)
			}
			if !slices.Equal(got, want) {
				t.Errorf("warnings %q, want %q", got, want)
			}
		}
		wantAfter(15 * time.Minute) // the first sample can be older than the first sample of the driver
		for range 3 {
			m.Observe("", "GET", false)(503) // the cause has its own warning
			m.Observe("service", "POST", true)(500)
			m.Observe("web app", "GET", true)(500)
		}
		wantAfter(3 * time.Minute)
		count.Store(6)
		for range 3 {
			m.Observe("", "GET", false)(500)
		}
		// The driver is read at the moment of a sample, so the first sample can have the earlier reading.
		wantAfter(2*time.Minute, "leader_changes_often", "reports_fail", "api_errors", "driver_restarts", "driver_silent", "pcie_errors")
		driver.repaired.Store(true)
		wantAfter(11*time.Minute, "leader_changes_often", "driver_restarts")
		wantAfter(time.Hour)
	})
}
