package plausible

import (
	"math"

	"berth/gpu"
)

// limits says which values a measured quantity, such as a GPU's temperature, can have, and how quickly they can change.
type limits struct {
	min, max float64
	// maxJump is the largest change between two samples that's accepted right away, or 0 for no limit. A larger change
	// is a jump, and is accepted only if a later sample confirms it.
	maxJump float64
	// counter means that the value falls only when the counter is reset, so every decrease needs confirmation.
	counter bool
	// oftenWrong means that healthy GPUs report impossible values too, so such values raise no notice.
	oftenWrong bool
}

// maxMemoryMiB is far more than any GPU has, even an integrated one that has all of its host's memory.
const maxMemoryMiB = 16 << 20

const mib = 1 << 20

// quantities holds the limits for each quantity. They're deliberately wide, so that a value outside them is a driver
// error rather than a real measurement from a GPU in a bad state.
var quantities = map[gpu.Quantity]limits{
	gpu.Utilization:       {max: 1},
	gpu.MemoryUtilization: {max: 1},
	gpu.MemoryUsed:        {max: maxMemoryMiB * mib},
	gpu.MemoryFree:        {max: maxMemoryMiB * mib},
	gpu.MemoryTotal:       {min: mib, max: maxMemoryMiB * mib},
	gpu.Temperature:       {max: 150, maxJump: 60},
	gpu.MemoryTemperature: {max: 150, maxJump: 60},
	gpu.Power:             {max: 10e3, oftenWrong: true}, // many laptops report 752 W
	gpu.PowerLimit:        {max: 10e3},
	gpu.Energy:            {max: 1e13, maxJump: 1e7, counter: true},
	gpu.SMClock:           {max: 100e9},
	gpu.MemoryClock:       {max: 100e9},
	gpu.FanSpeed:          {max: 2}, // the speed may exceed the nominal maximum
	gpu.ECCCorrected:      {max: maxExact, maxJump: 1e4, counter: true},
	gpu.ECCUncorrected:    {max: maxExact, maxJump: 1e4, counter: true},
	gpu.RemappedRows:      {max: 1e5, maxJump: 1e3, counter: true},
	gpu.RemapPending:      {max: 1},
	gpu.RemapFailed:       {max: 1},
	gpu.PCIeReplays:       {max: maxExact, maxJump: 1e6, counter: true},
	gpu.NVLinkRecoveries:  {max: maxExact, maxJump: 1e6, counter: true},
	gpu.NVLinkReplays:     {max: maxExact, maxJump: 1e6, counter: true},
	gpu.NVLinkCRCErrors:   {max: maxExact, maxJump: 1e6, counter: true},
	gpu.PCIeTX:            {max: 1e12},
	gpu.PCIeRX:            {max: 1e12},
	gpu.ThrottleReasons:   {max: 1<<24 - 1},
	gpu.RecoveryAction:    {max: 63},

	gpu.RequestedPowerLimit:     {max: 10e3},
	gpu.ECCMode:                 {max: 1},
	gpu.NextECCMode:             {max: 1},
	gpu.PCIeWidth:               {max: 64},
	gpu.PCIeMaxWidth:            {max: 64},
	gpu.FabricReady:             {max: 1},
	gpu.InfoROMCorrupt:          {max: 1},
	gpu.ComputeMode:             {max: 3},
	gpu.RetiredPagesCorrected:   {max: 1e5, maxJump: 1e3, counter: true},
	gpu.RetiredPagesUncorrected: {max: 1e5, maxJump: 1e3, counter: true},
	gpu.RemappedRowsUncorrected: {max: 1e5, maxJump: 1e3, counter: true},
	gpu.RetirementPending:       {max: 1},
	gpu.RepairPending:           {max: 1},
	gpu.MemoryUnrepairable:      {max: 1},
	gpu.SRAMLimitExceeded:       {max: 1},
}

// maxExact is the largest number up to which a float64 can represent every integer.
const maxExact = 1 << 53

// limitsOf returns a quantity's limits. One that isn't in quantities can have any value from 0 to maxExact.
func limitsOf(q gpu.Quantity) limits {
	if l, ok := quantities[q]; ok {
		return l
	}
	return limits{max: maxExact}
}

// maxPowerFactor is the factor by which a GPU can briefly exceed its power limit.
const maxPowerFactor = 3

// isPossible reports whether a device could have the value values[q], given the other values in the same sample.
// memoryMiB is the size of the device's memory, or 0 if it's unknown.
func isPossible(q gpu.Quantity, values map[gpu.Quantity]float64, memoryMiB int64) bool {
	value := values[q]
	l := limitsOf(q)
	inRange := l.min <= value && value <= l.max // false for NaN
	if !inRange {
		return false
	}
	if value == math.MaxUint32 {
		return false // drivers set all bits to mean that a value isn't available
	}

	switch q {
	case gpu.Power:
		limit := values[gpu.PowerLimit]
		limitUnknown := limit < 1
		return limitUnknown || value <= maxPowerFactor*limit
	case gpu.MemoryTotal:
		// The total must be within 10% of the size in the inventory.
		size := float64(memoryMiB)
		return memoryMiB == 0 || math.Abs(value/mib-size) <= size/10
	case gpu.MemoryUsed, gpu.MemoryFree:
		total, hasTotal := values[gpu.MemoryTotal]
		if !hasTotal {
			return true
		}
		return value <= total && isPossible(gpu.MemoryTotal, values, memoryMiB)
	}
	return true
}

// isJump reports whether a change in value needs a second sample before it's believed.
func (l limits) isJump(from, to float64) bool {
	if l.counter && to < from {
		return true
	}
	return l.maxJump > 0 && math.Abs(to-from) > l.maxJump
}

// confirms reports whether next confirms a jump from the value believed to the value jumped. It does if next
// stays near the new level. For a counter, a further rise confirms it too, because counters really can grow that fast.
func (l limits) confirms(believed, jumped, next float64) bool {
	keepsRising := l.counter && believed < jumped && jumped <= next
	return keepsRising || !l.isJump(jumped, next)
}
