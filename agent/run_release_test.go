package agent

import (
	"errors"
	"testing"
	"time"

	"berth/model"
)

func TestWhenDevicesAreStuck(t *testing.T) {
	for failing, stuck := range map[time.Duration]bool{killTimeout - 1: false, killTimeout: true} {
		w := newIdleWorker(t, wanted(model.PhaseFailed))
		w.progress.release.failedAt = tableNow - failing
		w.retryRelease(w.input(), "release", errors.New("busy"), killTimeout)
		if (w.progress.release.reported != "") != stuck {
			t.Errorf("after %s: reported %q", failing, w.progress.release.reported)
		}
	}
}
