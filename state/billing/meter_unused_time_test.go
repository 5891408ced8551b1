package billing

import (
	"testing"

	"berth/model"
)

func TestPostponedByTheShortestGrant(t *testing.T) {
	for granted, want := range map[int64]bool{59_999: false, 60_000: true} {
		m := &Meter{GrantedMS: granted, Unused: model.UnusedTime{BrokenMS: 1}}
		if got := m.isPostponed(model.BootTimestamp{}, 0); got != want {
			t.Errorf("%d ms later: %v, want %v", granted, got, want)
		}
	}
}
