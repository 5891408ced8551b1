package simulated

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"math"
	"time"

	"berth/gpu"
)

// Samples returns simulated measurements. They show high load on held devices, which are those assigned to a workload,
// and no load on the others. Without EnableMishaps, the values depend only on the UUID, the time, IsHeld and IsIdle.
func (s *Driver) Samples(ctx context.Context) ([]gpu.Sample, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	now := s.now()
	samples := make([]gpu.Sample, len(s.inventory.Devices))
	for i, d := range s.inventory.Devices {
		held := s.IsHeld != nil && s.IsHeld(d.UUID)
		work, memory := simulatedUse(d.UUID, now, held)

		// A held device is idle if either its simulated idle period or the IsIdle callback makes it so.
		idle := s.mishaps.isIdle(d.UUID, held, now)
		if !idle && held && s.IsIdle != nil {
			idle = s.IsIdle(d.UUID)
		}
		if idle {
			work = 0
		}

		if s.mishaps.isBroken(i, len(samples), now) {
			work = 0
			samples[i].Fault = simulatedFault
		}

		samples[i].UUID = d.UUID
		samples[i].At = now
		samples[i].Values = s.model.Values(d.UUID, work, memory)
	}
	return samples, nil
}

const (
	mib       = 1 << 20
	megahertz = 1e6
)

// Parameters of the simulated load.
const (
	reservedMiB   = 450  // memory that the driver keeps
	idlePower     = 0.15 // power draw when idle, as a fraction of the limit
	idleClock     = 0.15 // SM clock when idle, as a fraction of the maximum
	idleCelsius   = 31.0
	workCelsius   = 68.0
	workUsage     = 0.88 // average compute utilization under load
	workMemory    = 0.7  // average fraction of memory in use under load
	waveHeight    = 0.1  // amplitude of the swings in utilization
	wavePeriod    = 97 * time.Second
	waveMemory    = 0.05 // amplitude of the swings in memory use
	memoryPerWork = 0.45 // ratio of memory utilization to compute utilization
)

// simulatedUse returns a device's compute utilization and the fraction of its memory in use. For a held device, both
// follow sine waves.
func simulatedUse(uuid string, at time.Time, held bool) (work, memory float64) {
	if !held {
		return 0, 0
	}

	periods := float64(at.UnixMilli()) / float64(wavePeriod.Milliseconds())
	angle := 2 * math.Pi * math.Mod(periods, 1)
	phase := phaseOf(uuid)
	work = workUsage + waveHeight*math.Sin(angle+2*math.Pi*phase)
	memory = workMemory + waveMemory*math.Sin(3*angle+2*math.Pi*phase)
	return work, memory
}

// Values returns the sample values for a device with the given compute utilization and fraction of memory in use,
// both from 0 to 1.
func (m Model) Values(uuid string, work, memory float64) map[gpu.Quantity]float64 {
	total := float64(m.MemoryMiB) * mib
	used := math.Round(memory * (total - reservedMiB*mib))
	return map[gpu.Quantity]float64{
		gpu.Utilization:       work,
		gpu.MemoryUtilization: memoryPerWork * work,
		gpu.MemoryTotal:       total,
		gpu.MemoryUsed:        used,
		gpu.MemoryFree:        total - reservedMiB*mib - used,
		gpu.Temperature:       math.Round(idleCelsius + 4*phaseOf(uuid) + (workCelsius-idleCelsius)*work),
		gpu.Power:             m.PowerLimit * (idlePower + (1-idlePower)*work),
		gpu.PowerLimit:        m.PowerLimit,
		gpu.SMClock:           m.SMClock * megahertz * (idleClock + (1-idleClock)*math.Min(1, 2*work)),
		gpu.MemoryClock:       m.MemClock * megahertz,
	}
}

// phaseOf returns a fixed number from 0 to 1 for each device, so that the devices don't all report the same values.
func phaseOf(uuid string) float64 {
	h := sha256.Sum256([]byte("phase of " + uuid))
	return float64(binary.BigEndian.Uint16(h[:])) / math.MaxUint16
}
