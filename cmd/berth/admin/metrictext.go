package admin

import (
	"fmt"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
)

const (
	joulesPerKWh = 3.6e6
	hertzPerMHz  = 1e6
)

// metricText formats a GPU measurement with its unit, such as "93%" or "26 GiB". The driver's counters and codes have
// no unit.
func metricText(q gpu.Quantity, value float64) string {
	switch q {
	case gpu.Utilization, gpu.MemoryUtilization, gpu.FanSpeed, model.RunGPUUtilization:
		return fmt.Sprintf("%.0f%%", 100*value)
	case gpu.MemoryUsed, gpu.MemoryFree, gpu.MemoryTotal:
		return words.Bytes(int64(value))
	case gpu.PCIeTX, gpu.PCIeRX:
		return words.Bytes(int64(value)) + "/s"
	case gpu.Temperature, gpu.MemoryTemperature:
		return fmt.Sprintf("%.0f °C", value)
	case gpu.Power, gpu.PowerLimit, gpu.RequestedPowerLimit:
		return fmt.Sprintf("%.0f W", value)
	case gpu.Energy:
		return fmt.Sprintf("%.1f kWh", value/joulesPerKWh)
	case gpu.SMClock, gpu.MemoryClock:
		return fmt.Sprintf("%.0f MHz", value/hertzPerMHz)
	}
	return fmt.Sprintf("%.0f", value)
}
