package metrics

import (
	"slices"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"berth/gpu"
)

// DCGMNames makes berth export GPU samples under the metric names of NVIDIA's dcgm-exporter as well as under its own.
// The value selects the dcgm-exporter version to imitate. If it's empty, only berth's names are exported.
type DCGMNames string

// Supported naming schemes. dcgm-exporter 4.9 renamed its metrics and switched to base units.
const (
	DCGM48   DCGMNames = "4.8"
	DCGM49   DCGMNames = "4.9"
	DCGMBoth DCGMNames = "both"
)

// IsValid reports whether n is empty or one of the constants.
func (n DCGMNames) IsValid() bool {
	return n == "" || n == DCGM48 || n == DCGM49 || n == DCGMBoth
}

// These are dcgm-exporter's labels. Version 4.8.3 renamed Hostname to hostname, so dashboards
// built on the old metric names may use either spelling.
var (
	dcgmLabels    = []string{"gpu", "UUID", "pci_bus_id", "device", "modelName", "hostname"}
	dcgmOldLabels = slices.Concat(dcgmLabels, []string{"Hostname"})
)

// dcgmFamily maps a GPU quantity to a dcgm-exporter metric.
type dcgmFamily struct {
	// quantity is the sampled value to export, or latestXid.
	quantity gpu.Quantity
	// divisor converts the sampled value to the metric's unit.
	divisor float64
	family  family
}

// latestXid takes the place of a quantity for the metric that exports the GPU's latest Xid (driver error) code. That
// code comes from driver events rather than from samples.
const latestXid gpu.Quantity = ""

// dcgmOldFamilies are the metrics of dcgm-exporter 4.8, as listed in its etc/default-counters.csv.
var dcgmOldFamilies = []dcgmFamily{
	{gpu.Temperature, 1, dcgmOld(prometheus.GaugeValue, "GPU_TEMP", "GPU temperature in °C.")},
	{gpu.MemoryTemperature, 1, dcgmOld(prometheus.GaugeValue, "MEMORY_TEMP", "Memory temperature in °C.")},
	{gpu.Power, 1, dcgmOld(prometheus.GaugeValue, "POWER_USAGE", "Power draw in watts.")},
	{gpu.Energy, 1e-3, dcgmOld(prometheus.CounterValue, "TOTAL_ENERGY_CONSUMPTION",
		"Total energy consumed since the driver was loaded, in mJ.")},
	{gpu.SMClock, 1e6, dcgmOld(prometheus.GaugeValue, "SM_CLOCK", "SM clock in MHz.")},
	{gpu.MemoryClock, 1e6, dcgmOld(prometheus.GaugeValue, "MEM_CLOCK", "Memory clock in MHz.")},
	{gpu.Utilization, .01, dcgmOld(prometheus.GaugeValue, "GPU_UTIL", "GPU utilization in percent.")},
	{gpu.MemoryUtilization, .01, dcgmOld(prometheus.GaugeValue, "MEM_COPY_UTIL", "Memory utilization in percent.")},
	{gpu.MemoryUsed, 1 << 20, dcgmOld(prometheus.GaugeValue, "FB_USED", "Used GPU memory in MiB.")},
	{gpu.MemoryFree, 1 << 20, dcgmOld(prometheus.GaugeValue, "FB_FREE", "Free GPU memory in MiB.")},
	{gpu.PCIeReplays, 1, dcgmOld(prometheus.CounterValue, "PCIE_REPLAY_COUNTER", "Total number of PCIe replays.")},
	{gpu.RemapFailed, 1, dcgmOld(prometheus.GaugeValue, "ROW_REMAP_FAILURE", "Whether row remapping failed.")},
	{gpu.RemapPending, 1, dcgmOld(prometheus.GaugeValue, "ROW_REMAP_PENDING", "Whether row remapping is pending.")},
	{gpu.RemappedRowsUncorrected, 1, dcgmOld(prometheus.CounterValue, "UNCORRECTABLE_REMAPPED_ROWS",
		"Rows remapped after uncorrectable errors.")},
	{gpu.RetiredPagesCorrected, 1, dcgmOld(prometheus.CounterValue, "RETIRED_SBE",
		"Pages retired after single-bit errors.")},
	{gpu.RetiredPagesUncorrected, 1, dcgmOld(prometheus.CounterValue, "RETIRED_DBE",
		"Pages retired after double-bit errors.")},
	{gpu.RetirementPending, 1, dcgmOld(prometheus.GaugeValue, "RETIRED_PENDING",
		"Whether page retirement is pending.")},
	{gpu.PCIeWidth, 1, dcgmOld(prometheus.GaugeValue, "PCIE_LINK_WIDTH", "Current PCIe link width.")},
	{gpu.PCIeMaxWidth, 1, dcgmOld(prometheus.GaugeValue, "PCIE_MAX_LINK_WIDTH",
		"Maximum PCIe link width supported by the card and slot.")},
	{gpu.ECCMode, 1, dcgmOld(prometheus.GaugeValue, "ECC_CURRENT", "Whether ECC is enabled.")},
	{gpu.ThrottleReasons, 1, dcgmOld(prometheus.GaugeValue, "CLOCKS_EVENT_REASONS",
		"Bitmask of clock throttle reasons.")},
	{latestXid, 1, dcgmOld(prometheus.GaugeValue, "XID_ERRORS",
		"Most recent Xid error code since berthd started, or 0 if none.")},
}

// dcgmNewFamilies are the metrics of dcgm-exporter 4.9.
var dcgmNewFamilies = []dcgmFamily{
	{gpu.Temperature, 1, dcgmNew(prometheus.GaugeValue, "GPU_TEMP_CELSIUS", "GPU temperature.")},
	{gpu.MemoryTemperature, 1, dcgmNew(prometheus.GaugeValue, "MEMORY_TEMP_CELSIUS", "Memory temperature.")},
	{gpu.Power, 1, dcgmNew(prometheus.GaugeValue, "BOARD_POWER_WATTS", "Power draw in watts.")},
	{gpu.Energy, 1, dcgmNew(prometheus.CounterValue, "GPU_ENERGY_JOULES_TOTAL",
		"Total energy consumed since the driver was loaded.")},
	{gpu.SMClock, 1, dcgmNew(prometheus.GaugeValue, "SM_CLOCK_HERTZ", "SM clock in hertz.")},
	{gpu.MemoryClock, 1, dcgmNew(prometheus.GaugeValue, "MEMORY_CLOCK_HERTZ", "Memory clock in hertz.")},
	{gpu.Utilization, 1, dcgmNew(prometheus.GaugeValue, "GPU_UTIL_RATIO", "GPU utilization (0-1).")},
	{gpu.MemoryUtilization, 1, dcgmNew(prometheus.GaugeValue, "MEMORY_UTIL_RATIO", "Memory utilization (0-1).")},
	{gpu.MemoryUsed, 1, dcgmNew(prometheus.GaugeValue, "FB_USED_BYTES", "Used GPU memory in bytes.")},
	{gpu.MemoryFree, 1, dcgmNew(prometheus.GaugeValue, "FB_FREE_BYTES", "Free GPU memory in bytes.")},
	{gpu.MemoryTotal, 1, dcgmNew(prometheus.GaugeValue, "FB_CAPACITY_BYTES", "Total GPU memory in bytes.")},
	{gpu.PCIeReplays, 1, dcgmNew(prometheus.CounterValue, "PCIE_REPLAY_TOTAL", "Total number of PCIe replays.")},
	{gpu.RemapFailed, 1, dcgmNew(prometheus.GaugeValue, "ROW_REMAP_FAILED", "Whether row remapping failed.")},
	{gpu.RemappedRowsUncorrected, 1, dcgmNew(prometheus.CounterValue, "ROW_REMAP_UNCORRECTABLE_TOTAL",
		"Rows remapped after uncorrectable errors.")},
	{gpu.RetiredPagesCorrected, 1, dcgmNew(prometheus.CounterValue, "PAGE_RETIRED_SBE_TOTAL",
		"Pages retired after single-bit errors.")},
	{gpu.RetiredPagesUncorrected, 1, dcgmNew(prometheus.CounterValue, "PAGE_RETIRED_DBE_TOTAL",
		"Pages retired after double-bit errors.")},
	{gpu.RetirementPending, 1, dcgmNew(prometheus.GaugeValue, "PAGE_RETIRED_PENDING",
		"Whether page retirement is pending.")},
	{latestXid, 1, dcgmNew(prometheus.GaugeValue, "XID_ERROR",
		"Most recent Xid error code since berthd started, or 0 if none.")},
}

func dcgmOld(kind prometheus.ValueType, name, help string) family {
	return family{prometheus.NewDesc("DCGM_FI_DEV_"+name, help, dcgmOldLabels, nil), kind}
}

func dcgmNew(kind prometheus.ValueType, name, help string) family {
	return family{prometheus.NewDesc("DCGM_FI_DEV_"+name, help, dcgmLabels, nil), kind}
}

// collectDCGM sends GPU samples in dcgm-exporter's format, for nodes that don't run dcgm-exporter.
func (m *Metrics) collectDCGM(ch chan<- prometheus.Metric) {
	if m.DCGM == "" {
		return
	}

	view := m.View()
	for _, sample := range m.gpuSamples.get(maxSampleAge) {
		d := view.Device(sample.UUID)
		if d == nil || d.Parent != "" {
			continue // A device with a parent is a MIG slice, for which dcgm-exporter uses different labels.
		}

		index := strconv.Itoa(d.Index)
		labels := []string{index, d.UUID, d.PCIBusID, "nvidia" + index, d.Model, m.NodeName}
		if m.DCGM != DCGM49 { // 4.8 or both
			oldLabels := slices.Concat(labels, []string{m.NodeName})
			m.sendDCGM(ch, dcgmOldFamilies, &sample, oldLabels)
		}
		if m.DCGM != DCGM48 { // 4.9 or both
			m.sendDCGM(ch, dcgmNewFamilies, &sample, labels)
		}
	}
}

func (m *Metrics) sendDCGM(ch chan<- prometheus.Metric, families []dcgmFamily, sample *gpu.Sample, labels []string) {
	for _, f := range families {
		value, known := sample.Values[f.quantity]
		if f.quantity == latestXid {
			value = m.driverEvents.lastError(sample.UUID)
			known = true
		}
		if known {
			f.family.send(ch, value/f.divisor, labels...)
		}
	}
}
