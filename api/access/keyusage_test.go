package access

import (
	"testing"
	"time"

	"berth/model"
)

func TestKeyUsageBoundary(t *testing.T) {
	used := time.Unix(1_700_000_000, 0)
	for after, want := range map[time.Duration]int{keyUsagePrecision - 1: 0, keyUsagePrecision: 1} {
		var u keyUsage
		u.record(&model.Key{ID: "k", LastUsedAt: used}, used.Add(after))
		if got := len(u.takeAll()); got != want {
			t.Errorf("%s after the last use, %d uses are recorded, want %d", after, got, want)
		}
	}
}
