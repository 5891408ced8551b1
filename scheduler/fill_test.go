package scheduler_test

import (
	"bytes"
	"context"
	"testing"
	"time"

	"berth/model"
	"berth/state"
)

// timedCluster measures the time of all entries.
type timedCluster struct {
	*replica
	took time.Duration
}

func (r *timedCluster) ProposePlacements(ctx context.Context, p []state.Placement) (applied func() error, err error) {
	began := time.Now()
	defer func() { r.took += time.Since(began) }()
	return r.replica.ProposePlacements(ctx, p)
}

// BenchmarkFill measures loop and state when 20 000 jobs may start at once, on a thousand nodes
// with 8 GPUs each.
func BenchmarkFill(b *testing.B) {
	r := newReplica(b, 0)
	r.join(1000, 8)
	r.jobs(20_000)
	r.apply(model.RoleClusterAdmin, "root", &state.UpdateWorkspace{ID: "busy", Limits: model.LimitChanges{MaxConcurrentRuns: model.Some(int64(100_000))}})
	var full bytes.Buffer
	if err := r.store.Snapshot().Write(&full); err != nil {
		b.Fatal(err)
	}
	var applied, all time.Duration
	placed := 0
	for b.Loop() {
		b.StopTimer()
		r.store.Store = state.New()
		if err := r.store.Restore(bytes.NewReader(full.Bytes())); err != nil {
			b.Fatal(err)
		}
		c := &timedCluster{replica: r}
		l := newLoop(r)
		l.Cluster = c
		b.StartTimer()
		began := time.Now()
		for range 3 {
			runOnce(b, l, r)
		}
		all += time.Since(began)
		applied += c.took
		placed += 8000
	}
	b.ReportMetric(float64(applied.Microseconds())/float64(placed), "µs/apply")
	b.ReportMetric(float64((all-applied).Microseconds())/float64(placed), "µs/choice")
}
