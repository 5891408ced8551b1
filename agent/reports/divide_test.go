package reports

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"

	"berth/model"
)

// Many changes arrive in several reports that the cluster accepts, and no device is released
// before the end of its run is recorded.
func TestManyChangesAreDivided(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const count = 3*model.MaxReportChanges + 1
		q := New()
		for i := range count {
			id := fmt.Sprintf("run-%d", i)
			q.Add(model.Report{Runs: []model.RunReport{{Run: id, Access: make([]model.AccessInfo, 10)}}, Released: []model.DeviceRelease{{Run: id}}})
		}
		ended, released := map[string]bool{}, 0
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go q.Run(ctx, func(_ context.Context, r model.Report) error {
			if err := r.Validate(); err != nil {
				t.Error(err)
			}
			for _, run := range r.Runs {
				ended[run.Run] = true
			}
			for _, release := range r.Released {
				if released++; !ended[release.Run] {
					t.Errorf("the device of %s is released before the run has ended", release.Run)
				}
			}
			return nil
		})
		if err := q.Flush(t.Context()); err != nil || len(ended) != count || released != count {
			t.Errorf("recorded: %d ends and %d releases of %d, %v", len(ended), released, count, err)
		}
	})
}

func TestRunsInOneReport(t *testing.T) {
	fitting := func(runs []model.RunReport) int {
		next, _, _ := model.SplitReport(model.Report{Runs: runs})
		return len(next.Runs)
	}
	if n := fitting(make([]model.RunReport, model.MaxReportChanges+1)); n != model.MaxReportChanges {
		t.Errorf("%d runs, want %d", n, model.MaxReportChanges)
	}
	for ports, want := range map[int]int{model.MaxPorts: 2, model.MaxPorts + 1: 1} {
		if n := fitting([]model.RunReport{{Access: make([]model.AccessInfo, 1)}, {Access: make([]model.AccessInfo, ports-1)}}); n != want {
			t.Errorf("with %d ports: %d runs, want %d", ports, n, want)
		}
	}
}
