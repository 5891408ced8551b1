package e2e

import (
	"context"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"berth/model"
	"berth/model/timeline"
	testdaemon "berth/test/support/daemon"
)

// TestMetrics checks that the node measures the CPU, the memory and the GPU of a real container.
func TestMetrics(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	d.CreateTemplate(model.Template{Name: "busy", Spec: model.Spec{Command: testdaemon.Shell("while :; do :; done")}})
	inst := d.CreateInstance("busy", "busy", func(n *model.CreateInstanceRequest) { n.Resources = testdaemon.NewInstance("", "", 1).Resources })
	d.Eventually("the load of the container is measured", func(ctx context.Context) error {
		now, err := d.Client.RunMetrics(ctx, "")
		if err != nil {
			return err
		}
		history, err := d.Client.MetricsHistory(ctx, inst.ID)
		if err != nil {
			return err
		}
		if len(now.Items) != 1 || len(history.Times) == 0 || len(history.GPUs) != 1 {
			return fmt.Errorf("%+v, %d times, %d GPUs", now, len(history.Times), len(history.GPUs))
		}
		values := now.Items[0].Values
		if now.Items[0].Instance != inst.ID || values[model.RunCPU] < 0.05 || values[model.RunMemoryUsed] <= 0 ||
			values[model.RunMemoryLimit] != 128<<20 || values[model.RunGPUUtilization] < 0.5 {
			return fmt.Errorf("%+v", now.Items[0])
		}
		return nil
	})
	checkTimelineSurvivesRestart(t, d)
}

// checkTimelineSurvivesRestart needs the running instance "busy". After its deletion, only the history knows its name
// and its load.
func checkTimelineSurvivesRestart(t *testing.T, d *daemon) {
	from := time.Now().Add(-10 * time.Minute)
	await := func(what string, holds func(timeline.LaneRun, timeline.Lane) bool) {
		d.Eventually(what, func(ctx context.Context) error {
			answer, err := d.Client.Timeline(ctx, timeline.Query{From: from, StepSeconds: 60})
			if err != nil {
				return err
			}
			if h := answer.Nodes[0]; len(h.Runs) != 1 || h.Runs[0].Name != "busy" || !holds(h.Runs[0], h.Lanes[h.Runs[0].GPUs[0]]) {
				return fmt.Errorf("%+v", h)
			}
			return nil
		})
	}
	hasEnded := func(run timeline.LaneRun, lane timeline.Lane) bool {
		return !run.Until.IsZero() && run.Instance == "" && slices.ContainsFunc(lane.Load, func(load byte) bool { return load > 0 && load <= 100 })
	}
	await("the timeline has the load", func(_ timeline.LaneRun, lane timeline.Lane) bool { return lane.LoadNow != nil && *lane.LoadNow >= 50 })
	if err := d.Client.Instances.Delete(t.Context(), "busy"); err != nil {
		t.Fatal(err)
	}
	await("the timeline has the end", hasEnded)
	d.Signal(syscall.SIGTERM)
	d.Up()
	await("the timeline survives a restart", hasEnded)
}
