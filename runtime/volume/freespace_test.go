package volume

import (
	"errors"
	"testing"

	"berth/runtime"
	"berth/runtime/volume/live"
)

func TestLargestVolume(t *testing.T) {
	v := &Volumes{live: live.New(nil), dir: t.TempDir()}
	_, total, err := v.FreeSpace()
	if err != nil {
		t.Fatal(err)
	}
	if err := v.checkFreeSpace(total / mebibyte); err != nil {
		t.Errorf("as large as the disk: %v", err)
	}
	if err := v.checkFreeSpace(total/mebibyte + 1); !errors.Is(err, runtime.ErrNoSpace) {
		t.Errorf("larger than the disk: %v", err)
	}
}
