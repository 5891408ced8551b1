package reports

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"berth/gpu"
	"berth/internal/message"
	"berth/model"
)

// pickyCluster refuses invalid reports as the cluster does, and is unavailable for each third report.
type pickyCluster struct {
	t        *testing.T
	calls    int
	refused  []model.Report
	recorded model.Report
	ready    bool
}

func (c *pickyCluster) send(_ context.Context, report model.Report) error {
	if c.calls++; c.calls%3 == 0 {
		return errors.New("no leader")
	}
	if slices.ContainsFunc(c.refused, func(r model.Report) bool { return reflect.DeepEqual(r, report) }) {
		c.t.Errorf("a refused report is sent again: %+v", report)
		return nil
	}
	if err := report.Validate(); err != nil {
		c.refused, c.ready = append(c.refused, report), false
		return err
	}
	if c.recorded = merge(c.recorded, report); report.Ready != nil {
		c.ready = report.Ready.Ready
	}
	return nil
}

// The valid parts of a refused report arrive. The node stays not ready only while the cluster lacks its devices.
func TestRefusedReport(t *testing.T) {
	end := model.RunReport{Run: "a", Phase: model.PhaseSucceeded, LivedMS: 40_000}
	badEnd := model.RunReport{Run: "b", Phase: model.PhaseFailed, LivedMS: 7, UnreachableRanks: []int{-1}}
	badHealth := model.DeviceHealth{Device: "GPU-1", Health: gpu.Unhealthy, Text: message.Plain(strings.Repeat("x", 1<<20))}
	synctest.Test(t, func(t *testing.T) {
		q, c := New(), &pickyCluster{t: t}
		go q.Run(t.Context(), c.send)
		add := func(report model.Report, wantsReady bool) {
			t.Helper()
			q.Add(report)
			if err := q.Flush(t.Context()); err != nil || c.ready != wantsReady {
				t.Errorf("%+v: ready %v, %v", report, c.ready, err)
			}
		}
		add(model.Report{Ready: &model.Readiness{Ready: true}}, true)
		add(model.Report{Runs: []model.RunReport{badEnd}, Health: []model.DeviceHealth{badHealth},
			Volumes: []model.VolumeReport{{IdleMiB: -1}}}, true)
		add(model.Report{Devices: &gpu.Inventory{Devices: []gpu.Info{{MemoryMiB: -1}}},
			Runs: []model.RunReport{end}, Released: []model.DeviceRelease{{Run: "a"}}}, false)
		add(model.Report{Devices: &gpu.Inventory{}}, true)
		got := c.recorded
		if len(got.Runs) != 2 || got.Runs[0].Phase != badEnd.Phase || got.Runs[0].LivedMS != badEnd.LivedMS || !reflect.DeepEqual(got.Runs[1], end) ||
			len(got.Released) != 1 || len(got.Health) != 1 || got.Health[0].Health != gpu.Unhealthy || len(got.Volumes) > 0 {
			t.Errorf("recorded: %+v", got)
		}
	})
}

// The cluster evicts runs only if it learns that the GPU is broken.
func TestRefusedHealthKeepsItsSeverity(t *testing.T) {
	parts := replaceRefused(model.Report{
		Health: []model.DeviceHealth{{Device: "GPU-1", Health: gpu.Unhealthy, Severity: gpu.Broken, Text: message.New("refused")}}})
	if len(parts) != 1 || parts[0].Health[0].Severity != gpu.Broken || parts[0].Health[0].Message == "refused" {
		t.Fatalf("the replacement is %+v", parts)
	}
	if again := replaceRefused(parts[0]); len(again) > 0 {
		t.Errorf("the replacement is itself replaced by %+v", again)
	}
}
