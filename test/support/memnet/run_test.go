package memnet

import "testing"

func TestShortWaitForMutexIsNoStandstill(t *testing.T) {
	var watch stuckWatch
	for i, stack := range []string{"", "", "goroutine 1", "", "goroutine 1", "goroutine 2"} {
		if watch.isConfirmed(stack) {
			t.Errorf("result %d, %q, counts as a standstill", i, stack)
		}
	}
	if !watch.isConfirmed("goroutine 2") {
		t.Error("a goroutine that stays stuck isn't reported")
	}
}
