package hostcheck

import "testing"

func TestDiskLevel(t *testing.T) {
	level := diskOK
	for _, step := range []struct {
		free int64 // of 200, so the mark is 10
		want diskLevel
	}{{20, diskOK}, {19, diskLow}, {29, diskLow}, {30, diskOK}, {19, diskLow},
		{10, diskLow}, {9, diskFull}, {19, diskFull}, {20, diskLow}, {9, diskFull}, {30, diskOK},
		{5, diskFull}, {4, diskExhausted}, {9, diskExhausted}, {10, diskFull}, {-5, diskExhausted}, {20, diskLow}, {-5, diskExhausted}, {30, diskOK}} {
		if level = level.next(DiskSpace{Free: step.free, Total: 200}); level != step.want {
			t.Errorf("with %d free the level is %d, want %d", step.free, level, step.want)
		}
	}
	if mark := diskMark(DiskSpace{Total: 1 << 40}); mark != maxDiskMark {
		t.Errorf("the mark of a large disk is %d", mark)
	}
}
