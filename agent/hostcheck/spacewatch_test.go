package hostcheck

import "testing"

func TestSpaceWatch(t *testing.T) {
	var w SpaceWatch
	for _, step := range []struct {
		free, total int64
		isLow       bool
	}{{4 << 30, 1 << 40, false}, {4<<30 - 1, 1 << 40, true}, {8<<30 - 1, 1 << 40, true}, {8 << 30, 1 << 40, false}, {50, 1000, false}, {49, 1000, true}} {
		if got := w.Problem("/data", DiskSpace{Free: step.free, Total: step.total}); (got != "") != step.isLow {
			t.Errorf("%+v: %q", step, got)
		}
	}
}
