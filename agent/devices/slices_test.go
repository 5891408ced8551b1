package devices

import (
	"testing"
	"time"

	"berth/gpu"
)

func TestSliceOrderIsRepeated(t *testing.T) {
	order := gpu.SliceOrder{Epoch: gpu.Epoch{Index: 1}, Profile: "1g", Start: 2}
	s := slicer{wanted: map[string]gpu.SliceOrder{"GPU-1": order}, results: map[string]sliceResult{"GPU-1": {order: order}}}
	for now, want := range map[time.Duration]bool{sliceRepeatInterval - 1: false, sliceRepeatInterval: true} {
		if _, _, isDue := s.next(now); isDue != want {
			t.Errorf("after %s: due: %t", now, isDue)
		}
	}
}
