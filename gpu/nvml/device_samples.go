package nvml

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/NVIDIA/go-nvml/pkg/nvml"

	"berth/gpu"
)

// This file runs in the child process that loads NVML, and takes samples. A sample holds one device's measurements at
// one moment, such as its utilization, temperature and error counters. Old drivers lack many NVML functions, and
// calling a missing one kills the process, so optional calls are guarded by lib.has.

// samples returns a sample for each device.
func (s *server) samples(p *progress) ([]gpu.Sample, error) {
	devices, err := s.listOnce(p)
	if err != nil {
		return nil, err
	}

	s.validateInfoROMs(devices, p, time.Now)
	s.cache.fabricManager.current = false // check again, once per request, whether the fabric manager is running
	return readEachDevice(s, p, s.sampleOf)
}

// sampleCache holds values that this process keeps between samples, because they can't be read every time.
type sampleCache struct {
	infoROMs map[string]infoROMResult // keyed by UUID
	// workingWidths holds each GPU's latest PCIe width that wasn't reduced to save power, keyed by UUID.
	workingWidths map[string]int
	fabricManager fabricManager
}

// sampleOf returns one sample with all of a device's values. It returns no sample if the driver has lost contact with
// the device, or if the device reports no values.
func (s *server) sampleOf(d *device) []gpu.Sample {
	v := values{}
	if ret := s.readMemory(d, v); ret != nvml.SUCCESS && ret != nvml.ERROR_NOT_SUPPORTED {
		return nil
	}

	// A MIG device (a partition of a GPU) reports only its memory, so the remaining values are for whole GPUs.
	if !isMIGDevice(&d.info) {
		for _, r := range metricReaders {
			if !s.lib.has(r.symbol) {
				continue
			}
			if ret := r.read(d.Device, v); isLost(ret) {
				return nil
			}
		}

		s.readThrottling(d, v)
		s.dropUsualThrottling(d, v)
		s.readHealth(d, v)
	}

	if len(v) == 0 {
		return nil
	}

	for q, value := range v {
		if math.IsNaN(value) || math.IsInf(value, 0) {
			// JSON can't encode NaN or Inf. Send -1 instead, which the parent process also rejects as impossible.
			v[q] = -1
		}
	}
	return []gpu.Sample{{UUID: d.info.UUID, At: time.Now(), Values: v}}
}

// readHealth reads the values that describe a GPU's settings, connections and wear.
func (s *server) readHealth(d *device, v values) {
	for _, r := range healthReaders {
		if s.lib.has(r.symbol) {
			_ = r.read(d.Device, v) // a value that can't be read is left out
		}
	}

	// The InfoROM holds a GPU's records of faulty memory. A GPU without ECC has no such records, so ignore its InfoROM.
	_, hasECC := v[gpu.ECCMode]
	if result := s.cache.infoROMs[d.info.UUID]; result.known && hasECC {
		v[gpu.InfoROMCorrupt] = boolValue(result.corrupt)
	}

	s.readPCIeWidth(d, v)
	s.readFabric(d, v)
}

// metricReader reads quantities with one NVML function.
type metricReader struct {
	symbol string // the NVML function that read calls
	read   func(nvml.Device, values) nvml.Return
}

// values collects the measurements for one sample.
type values map[gpu.Quantity]float64

// set stores a value if ret is SUCCESS.
func (v values) set(q gpu.Quantity, value float64, ret nvml.Return) {
	if ret == nvml.SUCCESS {
		v[q] = value
	}
}

// Factors that convert NVML's units to base units.
const (
	percent   = 1.0 / 100
	milli     = 1.0 / 1000
	megahertz = 1e6
	kilobyte  = 1000
)

// metricReaders read a GPU's usage and error counters.
var metricReaders = []metricReader{
	{"nvmlDeviceGetUtilizationRates", func(d nvml.Device, v values) nvml.Return {
		u, ret := d.GetUtilizationRates()
		v.set(gpu.Utilization, float64(u.Gpu)*percent, ret)
		v.set(gpu.MemoryUtilization, float64(u.Memory)*percent, ret)
		return ret
	}},
	readValue("nvmlDeviceGetTemperature",
		withArgument(nvml.Device.GetTemperature, nvml.TEMPERATURE_GPU), gpu.Temperature, 1),
	readValue("nvmlDeviceGetPowerUsage", nvml.Device.GetPowerUsage, gpu.Power, milli),
	readValue("nvmlDeviceGetEnforcedPowerLimit", nvml.Device.GetEnforcedPowerLimit, gpu.PowerLimit, milli),
	readValue("nvmlDeviceGetPowerManagementLimit", nvml.Device.GetPowerManagementLimit, gpu.RequestedPowerLimit, milli),
	readValue("nvmlDeviceGetTotalEnergyConsumption", nvml.Device.GetTotalEnergyConsumption, gpu.Energy, milli),
	readValue("nvmlDeviceGetClockInfo",
		withArgument(nvml.Device.GetClockInfo, nvml.CLOCK_SM), gpu.SMClock, megahertz),
	readValue("nvmlDeviceGetClockInfo",
		withArgument(nvml.Device.GetClockInfo, nvml.CLOCK_MEM), gpu.MemoryClock, megahertz),
	readValue("nvmlDeviceGetFanSpeed", nvml.Device.GetFanSpeed, gpu.FanSpeed, percent),
	{"nvmlDeviceGetTotalEccErrors", func(d nvml.Device, v values) nvml.Return {
		corrected, ret := d.GetTotalEccErrors(nvml.MEMORY_ERROR_TYPE_CORRECTED, nvml.VOLATILE_ECC)
		v.set(gpu.ECCCorrected, float64(corrected), ret)
		uncorrected, ret := d.GetTotalEccErrors(nvml.MEMORY_ERROR_TYPE_UNCORRECTED, nvml.VOLATILE_ECC)
		v.set(gpu.ECCUncorrected, float64(uncorrected), ret)
		return ret
	}},
	{"nvmlDeviceGetRemappedRows", func(d nvml.Device, v values) nvml.Return {
		corrected, uncorrected, pending, failed, ret := d.GetRemappedRows()
		v.set(gpu.RemappedRows, float64(corrected+uncorrected), ret)
		v.set(gpu.RemappedRowsUncorrected, float64(uncorrected), ret)
		v.set(gpu.RemapPending, boolValue(pending), ret)
		v.set(gpu.RemapFailed, boolValue(failed), ret)
		return ret
	}},
	readValue("nvmlDeviceGetPcieReplayCounter", nvml.Device.GetPcieReplayCounter, gpu.PCIeReplays, 1),
	readValue("nvmlDeviceGetPcieThroughput",
		withArgument(nvml.Device.GetPcieThroughput, nvml.PCIE_UTIL_TX_BYTES), gpu.PCIeTX, kilobyte),
	readValue("nvmlDeviceGetPcieThroughput",
		withArgument(nvml.Device.GetPcieThroughput, nvml.PCIE_UTIL_RX_BYTES), gpu.PCIeRX, kilobyte),
	{"nvmlDeviceGetFieldValues", readFields},
	{"nvmlDeviceGetFieldValues", readLinkErrors},
}

// healthReaders read a GPU's settings and wear.
var healthReaders = []metricReader{
	{"nvmlDeviceGetComputeMode", func(d nvml.Device, v values) nvml.Return {
		mode, ret := d.GetComputeMode()
		v.set(gpu.ComputeMode, float64(mode), ret)
		return ret
	}},
	{"nvmlDeviceGetEccMode", func(d nvml.Device, v values) nvml.Return {
		current, next, ret := d.GetEccMode()
		v.set(gpu.ECCMode, boolValue(current == nvml.FEATURE_ENABLED), ret)
		v.set(gpu.NextECCMode, boolValue(next == nvml.FEATURE_ENABLED), ret)
		return ret
	}},
	{"nvmlDeviceGetSramEccErrorStatus", func(d nvml.Device, v values) nvml.Return {
		status, ret := d.GetSramEccErrorStatus()
		v.set(gpu.SRAMLimitExceeded, float64(status.BThresholdExceeded), ret)
		return ret
	}},
	{"nvmlDeviceGetRepairStatus", func(d nvml.Device, v values) nvml.Return {
		status, ret := d.GetRepairStatus()
		v.set(gpu.RepairPending, float64(status.BChannelRepairPending|status.BTpcRepairPending), ret)
		return ret
	}},
	{"nvmlDeviceGetUnrepairableMemoryFlag_v1", func(d nvml.Device, v values) nvml.Return {
		status, ret := d.GetUnrepairableMemoryFlag_v1()
		v.set(gpu.MemoryUnrepairable, float64(status.BUnrepairableMemory), ret)
		return ret
	}},
}

// readValue returns a metricReader for a single quantity. It multiplies read's result by unit to get base units.
func readValue[T int | uint32 | uint64](
	symbol string, read func(nvml.Device) (T, nvml.Return), q gpu.Quantity, unit float64,
) metricReader {
	return metricReader{symbol, func(d nvml.Device, v values) nvml.Return {
		value, ret := read(d)
		v.set(q, float64(value)*unit, ret)
		return ret
	}}
}

// withArgument binds the argument of an NVML function, such as which clock to read.
func withArgument[A any](
	read func(nvml.Device, A) (uint32, nvml.Return), argument A,
) func(nvml.Device) (uint32, nvml.Return) {
	return func(d nvml.Device) (uint32, nvml.Return) { return read(d, argument) }
}

// usedMemoryOf reads only a device's memory use. It's much faster than sampleOf, where some values take 20 ms each. It
// returns nothing if the read fails, or if the device has no dedicated memory.
func (s *server) usedMemoryOf(d *device) []gpu.MemoryUse {
	if d.memory != dedicatedMemory {
		return nil
	}

	v := values{}
	if ret := s.readMemory(d, v); ret != nvml.SUCCESS {
		return nil
	}
	return []gpu.MemoryUse{{UUID: d.info.UUID, UsedMiB: int64(v[gpu.MemoryUsed] / mib), HasDisplay: s.hasDisplay(d)}}
}

func (s *server) hasDisplay(d *device) bool {
	if !s.lib.has("nvmlDeviceGetDisplayActive") {
		return false
	}
	state, ret := d.GetDisplayActive()
	return ret == nvml.SUCCESS && state == nvml.FEATURE_ENABLED
}

// readMemory reads a device's total, used and free memory. It prefers GetMemoryInfo_v2, which doesn't count the
// driver's reserved memory as used.
func (s *server) readMemory(d *device, v values) nvml.Return {
	if d.memory == integratedMemory {
		return s.readIntegratedMemory(d, v)
	}

	if s.lib.has("nvmlDeviceGetMemoryInfo_v2") {
		if m, ret := d.GetMemoryInfo_v2(); ret == nvml.SUCCESS {
			v[gpu.MemoryTotal] = float64(m.Total)
			v[gpu.MemoryUsed] = float64(m.Used)
			v[gpu.MemoryFree] = float64(m.Free)
			return ret
		}
	}

	m, ret := d.GetMemoryInfo()
	v.set(gpu.MemoryTotal, float64(m.Total), ret)
	v.set(gpu.MemoryUsed, float64(m.Used), ret)
	v.set(gpu.MemoryFree, float64(m.Free), ret)
	return ret
}

// readThrottling reads the bit mask that says why a GPU has lowered its clocks. Newer drivers call them event reasons.
func (s *server) readThrottling(d *device, v values) {
	switch {
	case s.lib.has("nvmlDeviceGetCurrentClocksEventReasons"):
		mask, ret := d.GetCurrentClocksEventReasons()
		v.set(gpu.ThrottleReasons, float64(mask), ret)
	case s.lib.has("nvmlDeviceGetCurrentClocksThrottleReasons"):
		mask, ret := d.GetCurrentClocksThrottleReasons()
		v.set(gpu.ThrottleReasons, float64(mask), ret)
	}
}

// maxTargetTemperature is the highest temperature, in °C, that a workstation card aims to hold under load.
const maxTargetTemperature = 90

// dropUsualThrottling clears the throttle reasons that are normal for a workstation card, so that they raise no notice
// or alert. Such a card lowers its clocks to hold its target temperature, and when it has no work.
func (s *server) dropUsualThrottling(d *device, v values) {
	mask := uint64(v[gpu.ThrottleReasons])
	if mask&(gpu.ThrottledByHeat|gpu.ThrottledByHardware) == 0 {
		return
	}
	if !d.info.IsWorkstationCard() || v[gpu.Temperature] > maxTargetTemperature {
		return
	}

	if s.savesPower(d) {
		mask &^= gpu.ThrottledByHardware
	}
	v[gpu.ThrottleReasons] = float64(mask &^ gpu.ThrottledByHeat)
}

// readFields reads the values that NVML offers only through GetFieldValues, rather than through their own functions.
func readFields(d nvml.Device, v values) nvml.Return {
	// The two lists are in the same order.
	quantities := []gpu.Quantity{
		gpu.MemoryTemperature,
		gpu.RecoveryAction,
		gpu.RetiredPagesCorrected,
		gpu.RetiredPagesUncorrected,
		gpu.RetirementPending,
	}
	fields := []nvml.FieldValue{
		{FieldId: nvml.FI_DEV_MEMORY_TEMP},
		{FieldId: nvml.FI_DEV_GET_GPU_RECOVERY_ACTION},
		{FieldId: nvml.FI_DEV_RETIRED_SBE},
		{FieldId: nvml.FI_DEV_RETIRED_DBE},
		{FieldId: nvml.FI_DEV_RETIRED_PENDING},
	}

	ret := d.GetFieldValues(fields)
	if ret != nvml.SUCCESS {
		return ret
	}

	for i, f := range fields {
		if value, ok := fieldValue(f); ok {
			v[quantities[i]] = value
		}
	}
	return ret
}

// fieldValue decodes a field's value. It returns false if the field couldn't be read or has an unknown type.
func fieldValue(f nvml.FieldValue) (float64, bool) {
	if nvml.Return(f.NvmlReturn) != nvml.SUCCESS { // #nosec G115 -- the library's own code
		return 0, false
	}

	bits := binary.NativeEndian.Uint64(f.Value[:])
	switch nvml.ValueType(f.ValueType) { // #nosec G115 -- one of seven
	case nvml.VALUE_TYPE_DOUBLE:
		return math.Float64frombits(bits), true
	case nvml.VALUE_TYPE_UNSIGNED_INT:
		return float64(binary.NativeEndian.Uint32(f.Value[:])), true
	case nvml.VALUE_TYPE_SIGNED_INT:
		return float64(int32(binary.NativeEndian.Uint32(f.Value[:]))), true // #nosec G115 -- it is signed
	case nvml.VALUE_TYPE_UNSIGNED_LONG, nvml.VALUE_TYPE_UNSIGNED_LONG_LONG:
		return float64(bits), true
	case nvml.VALUE_TYPE_SIGNED_LONG_LONG:
		return float64(int64(bits)), true // #nosec G115 -- it is signed
	default:
		return 0, false
	}
}

func boolValue(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// withEntry sets m[key] and returns m, allocating it first if it's nil.
func withEntry[V any](m map[string]V, key string, value V) map[string]V {
	if m == nil {
		m = map[string]V{}
	}
	m[key] = value
	return m
}
