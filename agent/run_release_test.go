package agent

import (
	"errors"
	"testing"
	"time"

	"berth/model"
)

func TestWhenDevicesAreStuck(t *testing.T) {
	for failing, stuck := range map[time.Duration]bool{killTimeout - 1: false, killTimeout: true} {
		r := newIdleRunner(t, wanted(model.PhaseFailed))
		r.progress.release.failedAt = tableNow - failing
		r.retryRelease(r.input(), "release", errors.New("busy"), killTimeout)
		if (r.progress.release.reported != "") != stuck {
			t.Errorf("after %s: reported %q", failing, r.progress.release.reported)
		}
	}
}
