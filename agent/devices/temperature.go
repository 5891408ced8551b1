package devices

import (
	"context"

	"berth/agent/samples"
	"berth/gpu"
	"berth/internal/retry"
)

// thermals summarizes a device's temperature and throttling during a test.
type thermals struct {
	// highest is the peak temperature in °C, or zero if it's unknown.
	highest int
	// slowdown says why the driver lowered the clocks. It's empty if the driver didn't, or did so only to stay within
	// the power limit.
	slowdown string
}

// watchTemperature watches devices until ctx is done, and returns each one's thermals.
func (t *tester) watchTemperature(ctx context.Context, devices []string) map[string]thermals {
	byDevice := map[string]thermals{}
	for {
		retry.Sleep(ctx, samples.Interval, nil)
		for _, uuid := range devices {
			values, _ := t.m.host.Samples.Latest(uuid)
			byDevice[uuid] = byDevice[uuid].with(values)
		}

		// Check ctx after the reading, so that even a short test has one.
		if ctx.Err() != nil {
			return byDevice
		}
	}
}

// with returns h updated with the values of a sample.
func (h thermals) with(values map[gpu.Quantity]float64) thermals {
	h.highest = max(h.highest, int(values[gpu.Temperature]))

	mask := uint64(values[gpu.ThrottleReasons])
	switch {
	case mask&(gpu.ThrottledByHeat|gpu.ThrottledByHardwareHeat) != 0:
		h.slowdown = "GPU was thermally throttled (check the cooling)"
	case mask&gpu.ThrottledByPowerSupply != 0:
		h.slowdown = "GPU was throttled by the power brake (check the power supply)"
	}
	return h
}
