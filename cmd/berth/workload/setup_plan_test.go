package workload

import "testing"

func TestDefaultSetupStorage(t *testing.T) {
	const gib = 1 << 10
	for name, test := range map[string]struct {
		free     int64
		instance *int64
		want     int64
	}{
		"large node":                {900 * gib, nil, 50 * gib},
		"small node":                {20 * gib, nil, 10 * gib}, // just enough for PyTorch
		"full node":                 {0, nil, gib},
		"small instance":            {900 * gib, new(int64(gib)), 50 * gib},
		"large instance":            {900 * gib, new(int64(80 * gib)), 80 * gib},
		"instance larger than node": {30 * gib, new(int64(80 * gib)), 30 * gib},
	} {
		if got := defaultSetupStorage(test.free, test.instance); got != test.want {
			t.Errorf("%s: got %d MiB, want %d", name, got, test.want)
		}
	}
}
