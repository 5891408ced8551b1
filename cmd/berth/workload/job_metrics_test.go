package workload

import (
	"slices"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/model/jobmetrics"
)

func TestNarrowTableShowsLosses(t *testing.T) {
	names := strings.Fields("lr a b c d e f val_loss")
	if got := strings.Join(narrowNames(names), " "); got != "val_loss lr a b c d" {
		t.Errorf("got %s", got)
	}
}

// Reinforcement learning logs many losses before its first evaluation.
func TestNarrowTableShowsEvaluationsFirst(t *testing.T) {
	names := strings.Fields("fps a_loss b_loss c_loss d_loss e_loss f_loss eval/mean_reward")
	if got := strings.Join(narrowNames(names), " "); got != "eval/mean_reward a_loss b_loss c_loss d_loss e_loss" {
		t.Errorf("got %s", got)
	}
}

func TestStartOverAdviceIsGivenOnce(t *testing.T) {
	notes := metricsNotes([]jobmetrics.Report{
		{Instance: "0", Name: "grid_0", StartedOverAfter: "step 700"},
		{Instance: "1", Name: "grid_1", StartedOverAfter: "epoch 3"},
		{Instance: "2", Name: "grid_2"},
	})
	want := []string{
		"grid_0: training started over after step 700", "grid_1: training started over after epoch 3", model.ResumeAdvice,
	}
	if got := slices.Concat(notes["0"], notes["1"], notes["2"]); !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

func TestStartOverIsShownUntilTheNextAttemptRuns(t *testing.T) {
	ran := model.RunTimes{Running: time.Unix(1, 0)}
	r := &instanceReport{Runs: []model.Run{{Attempt: 2, Times: ran, StartedOverAfter: "step 700"}, {Attempt: 3}}}
	if got := r.startOverText(); got != "training started over after step 700" {
		t.Errorf("while the job waits: %+v", got)
	}

	r.Runs[1].Times = ran
	if got := r.startOverText(); got != "" {
		t.Errorf("in the next attempt: %+v", got)
	}
}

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

func TestRankingMarksFailedTasks(t *testing.T) {
	tasks := map[string]*model.Instance{"0": {Kind: model.KindJob, Status: model.StatusRunning}}
	if columns := metricsTableView(nil, tasks).Columns; len(columns) != 1 {
		t.Errorf("got %d columns without a failure, want only the name", len(columns))
	}

	tasks["1"] = &model.Instance{Kind: model.KindJob, Status: model.StatusFailed}
	columns := metricsTableView(nil, tasks).Columns
	if got := columns[len(columns)-1].Cell(&jobmetrics.Report{Instance: "1"}); got != "FAILED" {
		t.Errorf("the failed task's status is %q", got)
	}
}

func TestCommonProblemIsNotedOnce(t *testing.T) {
	reports := []jobmetrics.Report{{Instance: "a", Name: "grid_0"}, {Instance: "b", Name: "grid_1"}}
	for i := range reports {
		reports[i].Problem = "torn"
	}

	notes := metricsNotes(reports)
	if len(notes) != 1 || notes["a"][0] != "grid_0 and 1 more: torn" {
		t.Errorf("notes = %q", notes)
	}
}
