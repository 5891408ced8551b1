package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"berth/gpu"
)

// collectDevices sends the latest samples from this node's devices.
func (m *Metrics) collectDevices(ch chan<- prometheus.Metric) {
	for _, sample := range m.gpuSamples.get(maxSampleAge) {
		sendSample(ch, sample)
	}
}

var deviceIdleTime = deviceFamily(gauge, "idle_seconds",
	"How long the device has been allocated but unused, in seconds. 0 if it's free or busy, or if its utilization is unknown.")

// collectIdleDevices sends the idle time of each of this node's devices.
func (m *Metrics) collectIdleDevices(ch chan<- prometheus.Metric) {
	for _, sample := range m.GPUSamples() {
		var idle time.Duration
		if !sample.IdleSince.IsZero() {
			idle = time.Since(sample.IdleSince)
		}
		deviceIdleTime.send(ch, idle.Seconds(), sample.UUID)
	}
}

// These families have several series per device, distinguished by a second label.
var (
	deviceMemory      = deviceFamily(gauge, "memory_bytes", "Used and free device memory in bytes.", "use")
	deviceTemperature = deviceFamily(gauge, "temperature_celsius",
		"Device temperature in degrees Celsius, by sensor.", "sensor")
	deviceClock     = deviceFamily(gauge, "clock_hertz", "Clock frequency in hertz.", "clock")
	deviceECCErrors = deviceFamily(counter, "ecc_errors_total",
		"Total number of ECC errors since the driver was loaded.", "kind")
	devicePCIeTraffic = deviceFamily(gauge, "pcie_bytes_per_second",
		"PCIe throughput in bytes per second. Direction is relative to the device.", "direction")
	deviceThrottled = deviceFamily(gauge, "throttled", "Whether clocks are throttled for the given reason.", "reason")
)

// deviceFamily returns a per-device family, whose first label is "device". kind is gauge or counter.
func deviceFamily(kind func(name, help string, labels ...string) family, name, help string, labels ...string) family {
	return kind("device_"+name, help, append([]string{"device"}, labels...)...)
}

// quantityFamilies maps each sampled quantity to the family that exports it. label is the value of
// the family's second label, or empty if it only has the device label.
var quantityFamilies = []struct {
	quantity gpu.Quantity
	family   family
	label    string
}{
	{gpu.Utilization, deviceFamily(gauge, "utilization_ratio", "Fraction of time the GPU was busy (0-1)."), ""},
	{gpu.MemoryUtilization, deviceFamily(gauge, "memory_utilization_ratio",
		"Fraction of time GPU memory was being read or written (0-1)."), ""},
	{gpu.MemoryUsed, deviceMemory, "used"},
	{gpu.MemoryFree, deviceMemory, "free"},
	{gpu.Temperature, deviceTemperature, "gpu"},
	{gpu.MemoryTemperature, deviceTemperature, "memory"},
	{gpu.Power, deviceFamily(gauge, "power_watts", "Power draw in watts."), ""},
	{gpu.PowerLimit, deviceFamily(gauge, "power_limit_watts", "Power limit in watts."), ""},
	{gpu.Energy, deviceFamily(counter, "energy_joules_total",
		"Total energy consumed since the driver was loaded, in joules."), ""},
	{gpu.SMClock, deviceClock, "sm"},
	{gpu.MemoryClock, deviceClock, "memory"},
	{gpu.FanSpeed, deviceFamily(gauge, "fan_speed_ratio", "Fan speed as a fraction of the maximum (0-1)."), ""},
	{gpu.ECCCorrected, deviceECCErrors, "corrected"},
	{gpu.ECCUncorrected, deviceECCErrors, "uncorrected"},
	{gpu.RemappedRows, deviceFamily(gauge, "remapped_rows", "Number of permanently remapped memory rows."), ""},
	{gpu.RemapPending, deviceFamily(gauge, "row_remap_pending",
		"Whether memory rows will be remapped at the next reset."), ""},
	{gpu.RemapFailed, deviceFamily(gauge, "row_remap_failed", "Whether memory row remapping failed."), ""},
	{gpu.PCIeReplays, deviceFamily(counter, "pcie_replays_total",
		"Total number of PCIe replays since the driver was loaded."), ""},
	{gpu.PCIeTX, devicePCIeTraffic, "tx"},
	{gpu.PCIeRX, devicePCIeTraffic, "rx"},
	{gpu.RecoveryAction, deviceRecoveryAction, ""},
}

// throttleReasons names the bits in the gpu.ThrottleReasons mask.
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

func sendSample(ch chan<- prometheus.Metric, sample gpu.Sample) {
	for _, q := range quantityFamilies {
		value, ok := sample.Values[q.quantity]
		if !ok {
			continue
		}

		labels := []string{sample.UUID}
		if q.label != "" {
			labels = append(labels, q.label)
		}
		q.family.send(ch, value, labels...)
	}

	mask, ok := sample.Values[gpu.ThrottleReasons]
	if !ok {
		return
	}

	for _, t := range throttleReasons {
		throttled := uint64(mask)&t.bit != 0
		deviceThrottled.send(ch, boolValue(throttled), sample.UUID, t.reason)
	}
}
