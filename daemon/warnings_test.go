package daemon

import (
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"berth/cluster"
	"berth/internal/retry"
	"berth/model"
	"berth/state"
	"berth/state/snapshots"
)

// A single server warns about snapshots that are off, lie on the disk of the data, or fail.
func TestSnapshotWarnings(t *testing.T) {
	d := &Daemon{config: Config{Dir: t.TempDir(), Failures: &retry.Failures{}}, Server: &cluster.Cluster{}, view: state.New().View}
	d.settings.Store(&ServerSettings{})
	want := func(got []model.StatusWarning, severity model.Severity, code string) {
		t.Helper()
		if len(got) != 1 || got[0].Severity != severity || got[0].Code != code {
			t.Errorf("%+v, want %s %s", got, severity, code)
		}
	}
	want(d.CheckSnapshotLocation(), model.SeverityWarning, "snapshots_off")
	d.settings.Store(&ServerSettings{Snapshots: snapshots.ScheduleConfig{Dir: filepath.Join(d.config.Dir, "snapshots"), Interval: 24 * time.Hour}})
	want(d.CheckSnapshotLocation(), model.SeverityWarning, "snapshots_unsafe")
	d.Server = nil
	d.snapshots = snapshots.NewSchedule(snapshots.ScheduleConfig{Dir: "/dev/null/snapshots", Interval: time.Hour},
		slog.New(slog.DiscardHandler), d.view, func() uint64 { return 1 })
	d.snapshots.RunOnce(time.Now())
	want(d.componentWarnings(), model.SeverityError, "snapshot_failed")
}
