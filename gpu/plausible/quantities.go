package plausible

import (
	"math"

	"berth/gpu"
)

// limits says which values a quantity can have, and how quickly they can change.
type limits struct {
	least, most float64
	// leap is the largest change between two samples that's believed without confirmation, or 0 for no limit.
	leap float64
	// isCounter means that the value falls only when the counter is reset, so every decrease needs confirmation.
	isCounter bool
	// isOftenWrong means that healthy GPUs report impossible values too, so such values raise no notice.
	isOftenWrong bool
}

// maxMemoryMiB is far more than any GPU has, even an integrated one that has all of its host's memory.
const maxMemoryMiB = 16 << 20

const mib = 1 << 20

// quantities holds the limits for each quantity. They're deliberately wide, so that a value outside them is a driver
// error rather than a real measurement from a GPU in a bad state.
var quantities = map[gpu.Quantity]limits{
	gpu.Utilization:       {most: 1},
	gpu.MemoryUtilization: {most: 1},
	gpu.MemoryUsed:        {most: maxMemoryMiB * mib},
	gpu.MemoryFree:        {most: maxMemoryMiB * mib},
	gpu.MemoryTotal:       {least: mib, most: maxMemoryMiB * mib},
	gpu.Temperature:       {most: 150, leap: 60},
	gpu.MemoryTemperature: {most: 150, leap: 60},
	gpu.Power:             {most: 10e3, isOftenWrong: true}, // many laptops report 752 W
	gpu.PowerLimit:        {most: 10e3},
	gpu.Energy:            {most: 1e13, leap: 1e7, isCounter: true},
	gpu.SMClock:           {most: 100e9},
	gpu.MemoryClock:       {most: 100e9},
	gpu.FanSpeed:          {most: 2}, // the speed may exceed the nominal maximum
	gpu.ECCCorrected:      {most: maxExact, leap: 1e4, isCounter: true},
	gpu.ECCUncorrected:    {most: maxExact, leap: 1e4, isCounter: true},
	gpu.RemappedRows:      {most: 1e5, leap: 1e3, isCounter: true},
	gpu.RemapPending:      {most: 1},
	gpu.RemapFailed:       {most: 1},
	gpu.PCIeReplays:       {most: maxExact, leap: 1e6, isCounter: true},
	gpu.NVLinkRecoveries:  {most: maxExact, leap: 1e6, isCounter: true},
	gpu.NVLinkReplays:     {most: maxExact, leap: 1e6, isCounter: true},
	gpu.NVLinkCRCErrors:   {most: maxExact, leap: 1e6, isCounter: true},
	gpu.PCIeTX:            {most: 1e12},
	gpu.PCIeRX:            {most: 1e12},
	gpu.ThrottleReasons:   {most: 1<<24 - 1},
	gpu.RecoveryAction:    {most: 63},

	gpu.RequestedPowerLimit:     {most: 10e3},
	gpu.ECCMode:                 {most: 1},
	gpu.NextECCMode:             {most: 1},
	gpu.PCIeWidth:               {most: 64},
	gpu.PCIeMaxWidth:            {most: 64},
	gpu.FabricReady:             {most: 1},
	gpu.InfoROMCorrupt:          {most: 1},
	gpu.ComputeMode:             {most: 3},
	gpu.RetiredPagesCorrected:   {most: 1e5, leap: 1e3, isCounter: true},
	gpu.RetiredPagesUncorrected: {most: 1e5, leap: 1e3, isCounter: true},
	gpu.RemappedRowsUncorrected: {most: 1e5, leap: 1e3, isCounter: true},
	gpu.RetirementPending:       {most: 1},
	gpu.RepairPending:           {most: 1},
	gpu.MemoryUnrepairable:      {most: 1},
	gpu.SRAMLimitExceeded:       {most: 1},
}

// maxExact is the largest number up to which a float64 can represent every integer.
const maxExact = 1 << 53

// limitsOf returns a quantity's limits. One that isn't in quantities can have any value from 0 to maxExact.
func limitsOf(q gpu.Quantity) limits {
	if l, ok := quantities[q]; ok {
		return l
	}
	return limits{most: maxExact}
}

// maxPowerFactor is the factor by which a GPU can briefly exceed its power limit.
const maxPowerFactor = 3

// isPossible reports whether a device could have the value values[q], given the other values in the same sample.
// memoryMiB is the size of the device's memory, or 0 if it's unknown.
func isPossible(q gpu.Quantity, values map[gpu.Quantity]float64, memoryMiB int64) bool {
	value := values[q]
	l := limitsOf(q)
	inRange := l.least <= value && value <= l.most // false for NaN
	if !inRange {
		return false
	}
	if value == math.MaxUint32 {
		return false // drivers set all bits to mean that a value isn't available
	}

	switch q {
	case gpu.Power:
		limit := values[gpu.PowerLimit]
		return limit < 1 || value <= maxPowerFactor*limit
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
	if l.isCounter && to < from {
		return true
	}
	return l.leap > 0 && math.Abs(to-from) > l.leap
}

// confirms reports whether the next value makes a jump believable. It does if it stays near the new level. A counter
// may also keep rising, because counters really can grow that fast.
func (l limits) confirms(believed, jumped, next float64) bool {
	keepsRising := l.isCounter && believed < jumped && jumped <= next
	return keepsRising || !l.isJump(jumped, next)
}
