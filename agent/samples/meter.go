package samples

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"berth/gpu"
	"berth/internal/retry"
	"berth/model"
	"berth/runtime"
)

// Meter measures a node's GPUs and running containers, and records the values in a Store. It's safe for concurrent use.
type Meter struct {
	cfg    Config
	store  *Store
	latest atomic.Pointer[deviceSamples] // nil until the first measurement
	writes sync.Map                      // maps each run ID to its writeState

	fileWrites sync.Map // maps the ID of each run whose files are watched to its *fileWrites
}

// Config configures a Meter. All fields are required.
type Config struct {
	GPU gpu.Driver
	// Usage returns the resource usage of a run's container.
	Usage func(ctx context.Context, run string) (runtime.Usage, error)
	// AwaitFileWrite waits until a run's container writes to a file that isn't a log.
	AwaitFileWrite func(ctx context.Context, run string) error
	// Holders returns the IDs of the runs that a device is allocated to.
	Holders func(device string) []string
	// Running returns the runs whose containers are running.
	Running func() []Running
	// LogPath returns the path of a run's log.
	LogPath func(run string) string
	Log     *slog.Logger
	// IsUsedByDesktopOnly reports whether all of a device's load comes from the host's desktop session.
	IsUsedByDesktopOnly func(ctx context.Context, device string) bool
}

// Running is a run with a running container.
type Running struct {
	*model.Assignment
	Started time.Time // when its process started, or zero if that's unknown
}

const (
	// idleUtilization is the highest utilization at which a GPU still counts as idle.
	idleUtilization = 0.01
	// maxDeviceSampleAge is how old the latest GPU samples can get before the driver is considered hung.
	maxDeviceSampleAge = 2 * Interval
)

// deviceSamples is the result of measuring all GPUs once.
type deviceSamples struct {
	list []gpu.Sample
	err  error
	at   time.Time
}

// idlePeriod is an ongoing period during which the same runs have held a GPU without using it.
type idlePeriod struct {
	holders string // the runs' IDs, separated by spaces
	since   time.Time
}

// cpuTime is a container's total CPU time as of some moment. The zero value means unknown.
type cpuTime struct {
	used time.Duration
	at   time.Time
}

// NewMeter returns a Meter.
func NewMeter(store *Store, cfg Config) *Meter { return &Meter{cfg: cfg, store: store} }

// Run takes measurements every Interval until ctx is done, and passes each set of GPU samples to the measured callback.
// GPUs and containers are measured in separate goroutines, so that a hung GPU driver doesn't delay container metrics.
func (m *Meter) Run(ctx context.Context, measured func([]gpu.Sample)) {
	var loops sync.WaitGroup
	loops.Go(func() { m.measureDevices(ctx, measured) })
	loops.Go(func() { m.measureRuns(ctx) })
	loops.Wait()
}

// measureDevices measures all GPUs every Interval until ctx is done.
func (m *Meter) measureDevices(ctx context.Context, measured func([]gpu.Sample)) {
	idle := map[string]idlePeriod{}
	for ctx.Err() == nil {
		// Carry on after an error. It's stored below with any samples that came back, for Samples to return.
		list, err := m.readDevices(ctx)

		idle = m.findIdleDevices(ctx, list, idle)
		for i, sample := range list {
			list[i].IdleSince = idle[sample.UUID].since
			m.store.Add(sample.UUID, sample.Values)
		}

		measured(list)
		m.latest.Store(&deviceSamples{list: list, err: err, at: time.Now()})
		retry.Sleep(ctx, m.store.UntilNext(), nil)
	}
}

// readDevices gets samples from the driver. It returns a copy that the caller can modify, because the driver shares
// its own slice with other callers.
func (m *Meter) readDevices(ctx context.Context) ([]gpu.Sample, error) {
	ctx, cancel := context.WithTimeout(ctx, Interval)
	defer cancel()
	list, err := m.cfg.GPU.Samples(ctx)
	return slices.Clone(list), err
}

// findIdleDevices returns the GPUs that runs are holding without using, keyed by UUID. A GPU with unknown utilization
// counts as used. earlier is the previous call's result.
func (m *Meter) findIdleDevices(
	ctx context.Context, list []gpu.Sample, earlier map[string]idlePeriod,
) map[string]idlePeriod {
	idle := map[string]idlePeriod{}
	for _, sample := range list {
		holders := strings.Join(m.cfg.Holders(sample.UUID), " ")
		utilization, known := sample.Values[gpu.Utilization]
		if holders == "" || !known {
			continue
		}
		if utilization > idleUtilization && !m.cfg.IsUsedByDesktopOnly(ctx, sample.UUID) {
			continue
		}

		// Continue the earlier idle period, unless the GPU has changed hands.
		period := earlier[sample.UUID]
		if period.holders != holders {
			period = idlePeriod{holders: holders, since: sample.At}
		}
		idle[sample.UUID] = period
	}
	return idle
}

// Samples returns the latest samples of this node's devices. Before the first measurement, it asks the driver
// directly. It returns gpu.ErrUnresponsive if the samples are stale.
func (m *Meter) Samples(ctx context.Context) ([]gpu.Sample, error) {
	latest := m.latest.Load()
	if latest == nil {
		return m.cfg.GPU.Samples(ctx)
	}
	if time.Since(latest.at) > maxDeviceSampleAge {
		return nil, gpu.ErrUnresponsive
	}
	return latest.list, latest.err
}

// Latest is like Samples, but never calls the driver. It returns nil if there are no recent samples.
func (m *Meter) Latest() []gpu.Sample {
	latest := m.latest.Load()
	if latest == nil || latest.err != nil || time.Since(latest.at) > maxDeviceSampleAge {
		return nil
	}
	return latest.list
}

// IsIdle reports whether a device is idle. A device whose utilization is unknown counts as used.
func (m *Meter) IsIdle(device string) bool {
	for _, sample := range m.Latest() {
		if sample.UUID == device {
			return sample.IsIdle(time.Now())
		}
	}
	return false
}

// measureRuns measures all running containers every Interval until ctx is done.
func (m *Meter) measureRuns(ctx context.Context) {
	earlier := map[string]cpuTime{} // each run's CPU time in the previous round
	for ctx.Err() == nil {
		current := map[string]cpuTime{}
		for _, running := range m.cfg.Running() {
			run := running.Run
			if _, measured := earlier[run]; !measured {
				earlier[run] = firstCPUTime(running.Started)
			}

			// After an error the run is still recorded, with only the values that are known.
			usage, err := m.cfg.Usage(ctx, run)
			if err != nil {
				m.cfg.Log.Debug("failed to collect container metrics", "run", run, "error", err)
			}

			// Add an entry even if the CPU time is unknown, since the keys also track which runs are running.
			current[run] = cpuTime{}
			if usage.CPU > 0 {
				current[run] = cpuTime{used: usage.CPU, at: time.Now()}
			}

			m.store.Add(run, runValues(running.Assignment, usage, earlier[run], current[run]))
			if err == nil {
				m.noteWrites(run, usage.Written)
			}
			m.startWatchingFiles(ctx, running.Assignment)
		}

		// Forget the runs that have stopped.
		for run := range earlier {
			if _, running := current[run]; !running {
				m.store.Remove(run)
				m.writes.Delete(run)
				m.stopWatchingFiles(run)
			}
		}

		earlier = current
		retry.Sleep(ctx, m.store.UntilNext(), nil)
	}
}

// firstCPUTime returns the baseline for a run's first measurement, which is zero CPU time at the moment its process
// started. If the process is older than Interval, the baseline is unknown (the zero cpuTime), because an average over
// the process's whole life says little about its current load.
func firstCPUTime(started time.Time) cpuTime {
	if started.IsZero() || time.Since(started) > Interval {
		return cpuTime{}
	}
	return cpuTime{at: started}
}

// runValues returns a run's CPU and memory measurements, leaving out the ones that are unknown.
func runValues(a *model.Assignment, usage runtime.Usage, earlier, current cpuTime) map[gpu.Quantity]float64 {
	values := map[gpu.Quantity]float64{}

	// The number of cores in use is the CPU time between two measurements, divided by the elapsed time.
	used := current.used - earlier.used
	elapsed := current.at.Sub(earlier.at)
	if !earlier.at.IsZero() && used >= 0 && elapsed > 0 {
		values[model.RunCPU] = roundToMilli(float64(used) / float64(elapsed))
	}

	if usage.Memory > 0 {
		values[model.RunMemoryUsed] = float64(usage.Memory)
	}
	if a.Resources.MemoryMiB > 0 {
		values[model.RunMemoryLimit] = float64(a.Resources.MemoryMiB << 20)
	}
	return values
}

func roundToMilli(x float64) float64 { return math.Round(x*1000) / 1000 }

// RunSamples returns the latest measurements of all running containers, sorted by run ID.
func (m *Meter) RunSamples() []model.RunSample {
	list := []model.RunSample{}
	for _, running := range m.cfg.Running() {
		values, at := m.store.Latest(running.Run)
		if values == nil {
			continue
		}
		sample := model.RunSample{Run: running.Run, At: at, Values: m.gpuValues(running.Devices)}
		maps.Copy(sample.Values, values)
		list = append(list, sample)
	}

	slices.SortFunc(list, func(x, y model.RunSample) int { return cmp.Compare(x.Run, y.Run) })
	return list
}

// runQuantities maps each GPU quantity to the run quantity that combines it across a run's GPUs.
var runQuantities = map[gpu.Quantity]gpu.Quantity{
	gpu.Utilization: model.RunGPUUtilization,
	gpu.MemoryUsed:  model.RunGPUMemoryUsed,
	gpu.MemoryTotal: model.RunGPUMemoryTotal,
}

// gpuValues returns the mean utilization and total memory of a run's GPUs. A quantity is left out if it's unknown for
// any of them.
func (m *Meter) gpuValues(devices []model.DeviceAllocation) map[gpu.Quantity]float64 {
	sums := map[gpu.Quantity]float64{}
	counts := map[gpu.Quantity]int{} // how many of the GPUs have each quantity
	for _, d := range devices {
		values, _ := m.store.Latest(d.UUID)
		for q, value := range values {
			sums[q] += value
			counts[q]++
		}
	}

	out := map[gpu.Quantity]float64{}
	for gpuQuantity, runQuantity := range runQuantities {
		if len(devices) > 0 && counts[gpuQuantity] == len(devices) {
			out[runQuantity] = sums[gpuQuantity]
		}
	}

	// Turn the sum of the utilizations into their mean.
	if sum, known := out[model.RunGPUUtilization]; known {
		out[model.RunGPUUtilization] = roundToMilli(sum / float64(len(devices)))
	}
	return out
}
