package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"berth/gpu"
)

// collectDevices sends the readings of this host's devices.
func (m *Metrics) collectDevices(ch chan<- prometheus.Metric) {
	for _, r := range m.readings.get(maxReadingAge) {
		collectReading(ch, r)
	}
}

// The families with several series for each device.
var (
	deviceMemory      = deviceFamily(gauge, "memory_bytes", "Memory of the device, by use.", "use")
	deviceTemperature = deviceFamily(gauge, "temperature_celsius", "Temperature, by sensor.", "sensor")
	deviceClock       = deviceFamily(gauge, "clock_hertz", "Clock frequency.", "clock")
	deviceECCErrors   = deviceFamily(counter, "ecc_errors_total", "Memory errors since the driver was loaded.", "kind")
	devicePCIeTraffic = deviceFamily(gauge, "pcie_bytes_per_second", "PCIe traffic, as seen from the device.", "direction")
	deviceThrottled   = deviceFamily(gauge, "throttled", "Whether this reason reduces the clock frequencies: 1 or 0.", "reason")
)

func deviceFamily(kind func(name, help string, labels ...string) family, name, help string, labels ...string) family {
	return kind("device_"+name, help, append([]string{"device"}, labels...)...)
}

// quantityFamilies says which family shows a quantity, and with which value of the
// family's second label; empty: the family has only the label device.
var quantityFamilies = []struct {
	quantity gpu.Quantity
	family   family
	label    string
}{
	{gpu.Utilization, deviceFamily(gauge, "utilization_ratio", "Fraction of the time in which the compute units had work, 0 to 1."), ""},
	{gpu.MemoryUtilization, deviceFamily(gauge, "memory_utilization_ratio", "Fraction of the time in which the memory was read or written, 0 to 1."), ""},
	{gpu.MemoryUsed, deviceMemory, "used"},
	{gpu.MemoryFree, deviceMemory, "free"},
	{gpu.Temperature, deviceTemperature, "gpu"},
	{gpu.MemoryTemperature, deviceTemperature, "memory"},
	{gpu.Power, deviceFamily(gauge, "power_watts", "Power consumption."), ""},
	{gpu.PowerLimit, deviceFamily(gauge, "power_limit_watts", "Limit of the power consumption."), ""},
	{gpu.Energy, deviceFamily(counter, "energy_joules_total", "Energy consumption since the driver was loaded."), ""},
	{gpu.SMClock, deviceClock, "sm"},
	{gpu.MemoryClock, deviceClock, "memory"},
	{gpu.FanSpeed, deviceFamily(gauge, "fan_speed_ratio", "Fan speed, 0 to 1."), ""},
	{gpu.ECCCorrected, deviceECCErrors, "corrected"},
	{gpu.ECCUncorrected, deviceECCErrors, "uncorrected"},
	{gpu.RemappedRows, deviceFamily(gauge, "remapped_rows", "Memory rows that were replaced permanently."), ""},
	{gpu.RemapPending, deviceFamily(gauge, "row_remap_pending", "Whether memory rows will be replaced at the next reset: 1 or 0."), ""},
	{gpu.RemapFailed, deviceFamily(gauge, "row_remap_failed", "Whether the replacement of a memory row failed: 1 or 0."), ""},
	{gpu.PCIeReplays, deviceFamily(counter, "pcie_replays_total", "PCIe packets that were sent again since the driver was loaded."), ""},
	{gpu.PCIeTX, devicePCIeTraffic, "tx"},
	{gpu.PCIeRX, devicePCIeTraffic, "rx"},
	{gpu.RecoveryAction, deviceRecoveryAction, ""},
}

// throttleReasons has the names of the bits of gpu.ThrottleReasons.
var throttleReasons = []struct {
	bit    uint64
	reason string
}{
	{gpu.ThrottledByPowerCap, "power_cap"},
	{gpu.ThrottledByHardware, "hardware_slowdown"},
	{gpu.ThrottledByHeat, "thermal"},
	{gpu.ThrottledByHardwareHeat, "hardware_thermal"},
	{gpu.ThrottledByPowerSupply, "power_brake"},
}

func collectReading(ch chan<- prometheus.Metric, r gpu.Reading) {
	for _, q := range quantityFamilies {
		value, ok := r.Values[q.quantity]
		if !ok {
			continue
		}
		labels := []string{r.UUID}
		if q.label != "" {
			labels = append(labels, q.label)
		}
		q.family.send(ch, value, labels...)
	}
	mask, ok := r.Values[gpu.ThrottleReasons]
	if !ok {
		return
	}
	for _, t := range throttleReasons {
		deviceThrottled.send(ch, boolValue(uint64(mask)&t.bit != 0), r.UUID, t.reason)
	}
}
