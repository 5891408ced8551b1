package gpu

import "time"

// Quantity names one of the measurements in a Sample.
type Quantity string

// Quantities are in base units. Which ones a device reports depends on its model and driver.
const (
	Utilization       Quantity = "utilization"        // compute utilization, 0 to 1
	MemoryUtilization Quantity = "memory_utilization" // memory bandwidth utilization, 0 to 1
	MemoryUsed        Quantity = "memory_used"        // bytes
	MemoryFree        Quantity = "memory_free"        // bytes
	MemoryTotal       Quantity = "memory_total"       // bytes
	Temperature       Quantity = "temperature"        // °C
	MemoryTemperature Quantity = "memory_temperature" // °C
	Power             Quantity = "power"              // W
	PowerLimit        Quantity = "power_limit"        // W
	Energy            Quantity = "energy"             // J since the driver was loaded
	SMClock           Quantity = "sm_clock"           // Hz
	MemoryClock       Quantity = "memory_clock"       // Hz
	FanSpeed          Quantity = "fan_speed"          // 0 to 1
	ECCCorrected      Quantity = "ecc_corrected"      // errors since the driver was loaded
	ECCUncorrected    Quantity = "ecc_uncorrected"    // errors since the driver was loaded
	RemappedRows      Quantity = "remapped_rows"      // number of remapped memory rows
	RemapPending      Quantity = "remap_pending"      // 1 if a row remap is waiting for a reset
	RemapFailed       Quantity = "remap_failed"       // 1 if a row remap has failed
	PCIeReplays       Quantity = "pcie_replays"       // retransmissions since the driver was loaded
	PCIeTX            Quantity = "pcie_tx"            // bytes/s
	PCIeRX            Quantity = "pcie_rx"            // bytes/s
	ThrottleReasons   Quantity = "throttle_reasons"   // bit mask of the ThrottledBy constants
	RecoveryAction    Quantity = "recovery_action"    // the driver's code for the action it recommends, or 0 for none
)

// Quantities that describe a GPU's settings.
const (
	// ComputeMode is 0, ComputeProhibited or ComputeExclusive.
	ComputeMode Quantity = "compute_mode"
	// RequestedPowerLimit is the limit that an operator set, in watts. The hardware may enforce a lower PowerLimit.
	RequestedPowerLimit Quantity = "requested_power_limit"
	// ECCMode is 1 if memory error correction is on.
	ECCMode Quantity = "ecc_mode"
	// NextECCMode is what ECCMode will be after the next reboot.
	NextECCMode Quantity = "next_ecc_mode"
)

// Quantities that describe a GPU's connections. The fabric is the set of switches between the GPUs.
const (
	// PCIeWidth is the number of lanes in use. While a GPU is saving power, it's the width when the GPU was last busy.
	PCIeWidth Quantity = "pcie_width"
	// PCIeMaxWidth is the number of lanes that both the card and its slot support.
	PCIeMaxWidth Quantity = "pcie_max_width"
	// FabricReady is 0 if the fabric isn't set up for this GPU.
	FabricReady Quantity = "fabric_ready"
	// FabricError is the driver's error code if fabric setup failed, and 0 otherwise.
	FabricError Quantity = "fabric_error"
	// FabricHealth is the driver's bit mask for the fabric's health.
	FabricHealth Quantity = "fabric_health"
)

// Quantities that describe a GPU's wear.
const (
	// RetiredPagesCorrected counts the memory pages taken out of use after corrected errors.
	RetiredPagesCorrected Quantity = "retired_pages_corrected"
	// RetiredPagesUncorrected counts the memory pages taken out of use after uncorrected errors.
	RetiredPagesUncorrected Quantity = "retired_pages_uncorrected"
	// RetirementPending is 1 if a page retirement is waiting for a reset.
	RetirementPending Quantity = "retirement_pending"
	// RemappedRowsUncorrected counts the RemappedRows that were caused by uncorrected errors.
	RemappedRowsUncorrected Quantity = "remapped_rows_uncorrected"
	// RepairPending is 1 if the GPU needs a reboot in order to start using a spare memory channel or compute unit.
	RepairPending Quantity = "repair_pending"
	// MemoryUnrepairable is 1 if the GPU has no spare for its faulty memory.
	MemoryUnrepairable Quantity = "memory_unrepairable"
	// SRAMLimitExceeded is 1 if on-chip memory has had more uncorrected errors than the vendor allows.
	SRAMLimitExceeded Quantity = "sram_limit_exceeded"
	// InfoROMCorrupt is 1 if the flash memory that stores the card's records has a bad checksum.
	InfoROMCorrupt Quantity = "inforom_corrupt"
)

// Values of ComputeMode. The default, 0, lets any number of processes use the GPU.
const (
	ComputeProhibited = 2 // no process can use the GPU
	ComputeExclusive  = 3 // one process at a time
)

// The ThrottleReasons bits that mean the clocks were lowered because of power, heat or hardware. The other bits mean
// that the device is idle or that a user set the clocks.
const (
	ThrottledByPowerCap     = 0x04
	ThrottledByHardware     = 0x08
	ThrottledByHeat         = 0x20
	ThrottledByHardwareHeat = 0x40
	ThrottledByPowerSupply  = 0x80
)

// Sample holds one device's measurements at one point in time. Quantities that the device doesn't support are omitted.
type Sample struct {
	UUID   string               `json:"uuid"`
	At     time.Time            `json:"at"`
	Values map[Quantity]float64 `json:"values"`

	// Fault is the device fault that the values indicate, if any.
	Fault Fault `json:"-"`
	// Notices lists the problems that the values indicate, but that don't keep runs off the device.
	Notices []Notice `json:"-"`

	// IdleSince is when the device's utilization dropped to 1% or less while runs (users' containers) held it.
	// It's zero if no run holds the device, the device is busy, or its utilization is unknown.
	IdleSince time.Time `json:"idle_since,omitzero"`
	// IdleRate is what those runs pay for the idle device, in micro-USD per hour. It's set by the API rather than
	// the driver, and only for clients that are allowed to see the runs.
	IdleRate int64 `json:"idle_micro_usd_per_hour,omitempty" doc:"hourly cost of leaving the device idle, including a prorated share of the CPU and memory cost of the runs on it"`
}

// ShortestIdleTime is how long a device must go unused to count as idle. Anything shorter is a normal pause.
const ShortestIdleTime = time.Minute

// IsIdle reports whether runs have held the device without using it for at least ShortestIdleTime.
func (s *Sample) IsIdle(now time.Time) bool {
	return !s.IdleSince.IsZero() && now.Sub(s.IdleSince) >= ShortestIdleTime
}

// Process is a process that uses a device.
type Process struct {
	UUID    string `json:"uuid"` // identifies the GPU or MIG device
	PID     int    `json:"pid"`
	UsedMiB int64  `json:"used_mib"` // device memory in use, or 0 if unknown
	// IsGraphics and IsCompute can both be true, as they are for browsers and remote desktops.
	IsGraphics bool `json:"graphics,omitempty"`
	IsCompute  bool `json:"compute,omitempty"`
}

// MemoryUse is the memory in use on a device. A GPU's total includes its MIG devices.
type MemoryUse struct {
	UUID    string `json:"uuid"`
	UsedMiB int64  `json:"used_mib"`
	// HasDisplay reports that the device drives a screen, which needs memory that belongs to no process.
	HasDisplay bool `json:"display,omitempty"`
}
