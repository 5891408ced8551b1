package devices

import (
	"context"

	"berth/agent/samples"
	"berth/gpu"
	"berth/internal/retry"
)

// thermals are what the driver has measured on a device during a test.
type thermals struct {
	highest  int    // °C; 0: unknown
	slowdown string // why the driver has lowered the clocks; empty: it hasn't, or only to keep the power limit
}

// watchTemperature returns the measurements of devices from now until ctx ends.
func (t *tester) watchTemperature(ctx context.Context, devices []string) map[string]thermals {
	all := map[string]thermals{}
	for isLast := false; !isLast; isLast = ctx.Err() != nil {
		retry.Sleep(ctx, samples.Interval, nil)
		for _, uuid := range devices {
			values, _ := t.m.host.Samples.Latest(uuid)
			all[uuid] = all[uuid].with(values)
		}
	}
	return all
}

func (h thermals) with(values map[gpu.Quantity]float64) thermals {
	h.highest = max(h.highest, int(values[gpu.Temperature]))
	switch mask := uint64(values[gpu.ThrottleReasons]); {
	case mask&(gpu.ThrottledByHeat|gpu.ThrottledByHardwareHeat) != 0:
		h.slowdown = "GPU was thermally throttled (check the cooling)"
	case mask&gpu.ThrottledByPowerSupply != 0:
		h.slowdown = "GPU was throttled by the power brake (check the power supply)"
	}
	return h
}
