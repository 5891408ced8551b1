package reports

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/model"
)

// Reports of a run in one phase don't accumulate while the cluster is unavailable.
func TestMergeKeepsTheLatestOfAPhase(t *testing.T) {
	run := func(id string, phase model.Phase, reason string) model.Report {
		return model.Report{Runs: []model.RunReport{{Run: id, Phase: phase, Reason: reason}}}
	}
	var got model.Report
	for _, part := range []model.Report{
		run("a", "pulling", "1"), run("b", "pulling", "2"), run("a", "pulling", "3"), run("a", "starting", "4"), run("b", "starting", "5"),
	} {
		got = merge(got, part)
	}
	want := model.Report{Runs: []model.RunReport{
		{Run: "a", Phase: "pulling", Reason: "3"}, {Run: "b", Phase: "pulling", Reason: "2"},
		{Run: "a", Phase: "starting", Reason: "4"}, {Run: "b", Phase: "starting", Reason: "5"},
	}}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New()
		if err := q.Flush(t.Context()); err != nil {
			t.Errorf("an empty queue: %v", err)
		}
		q.Add(model.Report{Expired: []string{"run-1"}})
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := q.Flush(short); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("nothing is recorded yet: %v", err)
		}
		ctx, stop := context.WithCancel(t.Context())
		go q.Run(ctx, func(context.Context, model.Report) error { return nil })
		if err := q.Flush(t.Context()); err != nil {
			t.Error(err)
		}
		stop()
	})
}

// Each service that gets a request reports it separately. Losing one of the reports would put a busy service to sleep.
func TestMergeKeepsRunsThatBecameActive(t *testing.T) {
	earlier := []model.RunIdle{{Run: "chat"}, {Run: "embed"}, {Run: "rank", IsIdle: true}}
	later := []model.RunIdle{{Run: "embed", IsIdle: true}, {Run: "speech"}}

	merged := merge(model.Report{Idle: &earlier}, model.Report{Idle: &later})
	want := []model.RunIdle{{Run: "embed", IsIdle: true}, {Run: "speech"}, {Run: "chat"}}
	if !slices.Equal(*merged.Idle, want) {
		t.Errorf("merged changes = %v, want %v", *merged.Idle, want)
	}
}
