package gpu

import "time"

// Quantity names a value of a sample.
type Quantity string

// Quantities in base units. Model and driver decide which quantities a device has.
const (
	Utilization       Quantity = "utilization"        // of the compute units, 0 to 1
	MemoryUtilization Quantity = "memory_utilization" // of the memory bandwidth, 0 to 1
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
	RemapPending      Quantity = "remap_pending"      // 1: a row remap waits for a reset
	RemapFailed       Quantity = "remap_failed"       // 1: a row remap failed
	PCIeReplays       Quantity = "pcie_replays"       // since the driver was loaded
	PCIeTX            Quantity = "pcie_tx"            // bytes/s
	PCIeRX            Quantity = "pcie_rx"            // bytes/s
	ThrottleReasons   Quantity = "throttle_reasons"   // bit mask of the ThrottledBy constants
	RecoveryAction    Quantity = "recovery_action"    // the driver's number for the recommended action; 0: none
)

// Quantities of the settings, the connections and the wear of a GPU.
const (
	ComputeMode             Quantity = "compute_mode"              // one of the Compute constants
	RequestedPowerLimit     Quantity = "requested_power_limit"     // W, as set by an operator; the hardware may enforce a lower PowerLimit
	ECCMode                 Quantity = "ecc_mode"                  // 1: memory errors are corrected
	NextECCMode             Quantity = "next_ecc_mode"             // ECCMode after the next reboot
	PCIeWidth               Quantity = "pcie_width"                // lanes; for a GPU that saves power: when the GPU last worked
	PCIeMaxWidth            Quantity = "pcie_max_width"            // lanes that both the card and its slot have
	FabricReady             Quantity = "fabric_ready"              // 0: the switches between the GPUs aren't set up for this GPU
	FabricError             Quantity = "fabric_error"              // the driver's code for a failed setup of the switches; 0: none
	FabricHealth            Quantity = "fabric_health"             // the driver's bit mask
	RetiredPagesCorrected   Quantity = "retired_pages_corrected"   // memory pages that aren't used any more after corrected errors
	RetiredPagesUncorrected Quantity = "retired_pages_uncorrected" // memory pages that aren't used any more after uncorrected errors
	RetirementPending       Quantity = "retirement_pending"        // 1: the retirement of a page waits for a reset
	RemappedRowsUncorrected Quantity = "remapped_rows_uncorrected" // the part of RemappedRows after uncorrected errors
	RepairPending           Quantity = "repair_pending"            // 1: a spare memory channel or compute unit waits for a reboot
	MemoryUnrepairable      Quantity = "memory_unrepairable"       // 1: the GPU has no spare for faulty memory
	SRAMLimitExceeded       Quantity = "sram_limit_exceeded"       // 1: more uncorrected errors in on-chip memory than the vendor allows
	InfoROMCorrupt          Quantity = "inforom_corrupt"           // 1: the flash memory with the card's records has a wrong checksum
)

// The values of ComputeMode, other than 0 for a GPU that any number of processes may use.
const (
	ComputeProhibited = 2 // no process
	ComputeExclusive  = 3 // one process at a time
)

// The bits of ThrottleReasons for clocks that are lower because of power, heat or hardware. The other bits stand for idle
// devices and for clocks set by a user.
const (
	ThrottledByPowerCap     = 0x04
	ThrottledByHardware     = 0x08
	ThrottledByHeat         = 0x20
	ThrottledByHardwareHeat = 0x40
	ThrottledByPowerSupply  = 0x80
)

// Sample has the values of one device at one time. Quantities that the device
// doesn't support are missing.
type Sample struct {
	UUID   string               `json:"uuid"`
	At     time.Time            `json:"at"`
	Values map[Quantity]float64 `json:"values"`
	// Fault is the fault of the device that the values show.
	Fault Fault `json:"-"`
	// Notices has the findings that the values show, and that don't prevent runs on the device.
	Notices []Notice `json:"-"`
	// IdleSince is the time since which the same runs have held the device with a utilization of at most
	// 1 %; zero: no run holds the device, the device is in use, or its utilization is unknown.
	IdleSince time.Time `json:"idle_since,omitzero"`
	// IdleRate is what the runs pay for the idle device, in micro-USD per hour. The API sets IdleRate, not the driver,
	// and only for clients that may see these runs.
	IdleRate int64 `json:"idle_micro_usd_per_hour,omitempty" doc:"hourly cost of leaving the device idle, including a prorated share of the CPU and memory cost of the runs on it"`
}

// ShortestIdleTime is the shortest idle time that isn't a normal pause of the work.
const ShortestIdleTime = time.Minute

// IsIdle reports whether runs hold the device without using the device for at least a minute.
func (r *Sample) IsIdle(now time.Time) bool {
	return !r.IdleSince.IsZero() && now.Sub(r.IdleSince) >= ShortestIdleTime
}

// Process is a process that uses a device.
type Process struct {
	UUID    string `json:"uuid"` // of the GPU or MIG device
	PID     int    `json:"pid"`
	UsedMiB int64  `json:"used_mib"` // device memory; 0: unknown
	// A process can draw and compute at once, as browsers and remote desktops do.
	IsGraphics bool `json:"graphics,omitempty"`
	IsCompute  bool `json:"compute,omitempty"`
}

// MemoryUse is the memory in use on a device. The memory of a GPU includes that of its MIG devices.
type MemoryUse struct {
	UUID    string `json:"uuid"`
	UsedMiB int64  `json:"used_mib"`
	// HasDisplay reports that the device drives a screen, which needs memory that belongs to no process.
	HasDisplay bool `json:"display,omitempty"`
}
