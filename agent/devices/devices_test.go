package devices

import (
	"log/slog"
	"path/filepath"
	"testing"

	"berth/agent/checkpoint"
	"berth/agent/reports"
	"berth/gpu"
)

// placedRuns has the run that is placed on each device.
type placedRuns struct {
	Runs
	placed map[string]string
}

func (r placedRuns) PlacedOn(device string) string { return r.placed[device] }
func (placedRuns) OwnsCgroup(string) bool          { return false }

func newTestManager(t *testing.T, devices ...gpu.Info) *Manager {
	t.Helper()
	file, err := checkpoint.Open(filepath.Join(t.TempDir(), "agent.json"))
	if err != nil {
		t.Fatal(err)
	}
	m := New(Config{}, Host{
		Checkpoint: file, Reports: reports.New(), Log: slog.New(slog.DiscardHandler), Runs: placedRuns{placed: map[string]string{"placed": "run-1"}},
	})
	m.inventory.Store(&gpu.Inventory{Devices: devices})
	return m
}
