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

// Meter measures the GPUs and the running containers of a host, and stores the values. All methods are safe for
// concurrent use.
type Meter struct {
	cfg    Config
	store  *Store
	latest atomic.Pointer[deviceSamples] // nil: not measured yet
	writes sync.Map                      // run ID → writes
}

// Config configures a Meter. All fields are required.
type Config struct {
	GPU     gpu.Driver
	Usage   func(ctx context.Context, run string) (runtime.Usage, error) // of the container of a run
	Holders func(device string) []string                                 // returns the runs that hold a device
	Running func() []Running                                             // returns the runs with a running container
	LogPath func(run string) string                                      // returns the file that receives the output of a run
	Log     *slog.Logger
	// IsUsedByDesktopOnly reports whether the load of a device comes from the desktop of the host.
	IsUsedByDesktopOnly func(ctx context.Context, device string) bool
}

// Running is a run with a running container.
type Running struct {
	*model.Assignment
	Started time.Time // of its process; zero: unknown
}

// idleUtilization is the highest utilization of an idle GPU.
const idleUtilization = 0.01

// deviceSamples is the result of the latest measurement of all GPUs.
type deviceSamples struct {
	list []gpu.Sample
	err  error
	at   time.Time
}

// idlePeriod is the current period in which the same runs hold a GPU and don't use the GPU.
type idlePeriod struct {
	holders string // ids of the runs
	since   time.Time
}

// cpuTime is the CPU time that a container had used up to a moment. The zero value means unknown.
type cpuTime struct {
	used time.Duration
	at   time.Time
}

// NewMeter returns a Meter.
func NewMeter(store *Store, cfg Config) *Meter { return &Meter{cfg: cfg, store: store} }

// Run measures at each interval until ctx ends, and passes the samples of the GPUs to measured. GPUs and containers have
// their own goroutines, so that a GPU driver that hangs doesn't delay the measurement of containers.
func (m *Meter) Run(ctx context.Context, measured func([]gpu.Sample)) {
	var loops sync.WaitGroup
	loops.Go(func() { m.measureDevices(ctx, measured) })
	loops.Go(func() { m.measureRuns(ctx) })
	loops.Wait()
}

func (m *Meter) measureDevices(ctx context.Context, measured func([]gpu.Sample)) {
	idle := map[string]idlePeriod{}
	for ctx.Err() == nil {
		list, err := m.readDevices(ctx)
		idle = m.findIdleDevices(ctx, list, idle)
		for i, r := range list {
			list[i].IdleSince = idle[r.UUID].since
			m.store.Add(r.UUID, r.Values)
		}
		measured(list)
		m.latest.Store(&deviceSamples{list, err, time.Now()})
		retry.Sleep(ctx, m.store.UntilNext(), nil)
	}
}

func (m *Meter) readDevices(ctx context.Context) ([]gpu.Sample, error) {
	ctx, cancel := context.WithTimeout(ctx, Interval)
	defer cancel()
	list, err := m.cfg.GPU.Samples(ctx)
	return slices.Clone(list), err // cloned, because the caller changes the list and the metrics share it
}

// findIdleDevices returns the GPUs that runs hold without using them, by UUID. A GPU whose utilization is
// unknown counts as used. earlier is the previous result.
func (m *Meter) findIdleDevices(ctx context.Context, list []gpu.Sample, earlier map[string]idlePeriod) map[string]idlePeriod {
	idle := map[string]idlePeriod{}
	for _, r := range list {
		holders := strings.Join(m.cfg.Holders(r.UUID), " ")
		utilization, known := r.Values[gpu.Utilization]
		if holders == "" || !known || utilization > idleUtilization && !m.cfg.IsUsedByDesktopOnly(ctx, r.UUID) {
			continue
		}
		idle[r.UUID] = earlier[r.UUID]
		if idle[r.UUID].holders != holders {
			idle[r.UUID] = idlePeriod{holders, r.At}
		}
	}
	return idle
}

// Samples returns the latest samples of this host's devices.
func (m *Meter) Samples(ctx context.Context) ([]gpu.Sample, error) {
	latest := m.latest.Load()
	switch {
	case latest == nil:
		return m.cfg.GPU.Samples(ctx)
	case time.Since(latest.at) > 2*Interval:
		return nil, gpu.ErrUnresponsive
	}
	return latest.list, latest.err
}

// Latest is like Samples, but never calls the driver. It returns nil if there are no recent samples.
func (m *Meter) Latest() []gpu.Sample {
	latest := m.latest.Load()
	if latest == nil || latest.err != nil || time.Since(latest.at) > 2*Interval {
		return nil
	}
	return latest.list
}

// IsIdle reports whether a device is idle. A device whose utilization is unknown counts as used.
func (m *Meter) IsIdle(device string) bool {
	for _, r := range m.Latest() {
		if r.UUID == device {
			return r.IsIdle(time.Now())
		}
	}
	return false
}

// measureRuns measures all running containers at each interval until ctx ends.
func (m *Meter) measureRuns(ctx context.Context) {
	earlier := map[string]cpuTime{}
	for ctx.Err() == nil {
		current := map[string]cpuTime{}
		for _, running := range m.cfg.Running() {
			run := running.Run
			if _, measured := earlier[run]; !measured {
				earlier[run] = firstCPUTime(running.Started)
			}

			usage, err := m.cfg.Usage(ctx, run)
			if err != nil {
				m.cfg.Log.Debug("failed to collect container metrics", "run", run, "error", err)
			}

			current[run] = cpuTime{}
			if usage.CPU > 0 {
				current[run] = cpuTime{usage.CPU, time.Now()}
			}

			m.store.Add(run, runValues(running.Assignment, usage, earlier[run], current[run]))
			if err == nil {
				m.noteWrites(run, usage.Written)
			}
		}

		for run := range earlier {
			if _, running := current[run]; !running {
				m.store.Remove(run)
				m.writes.Delete(run)
			}
		}

		earlier = current
		retry.Sleep(ctx, m.store.UntilNext(), nil)
	}
}

// firstCPUTime returns the baseline for the first measurement of a run: zero CPU time at the start of the run's
// process. The result is unknown for a process that is older than an interval, because the average since its start says
// little about the current load.
func firstCPUTime(started time.Time) cpuTime {
	if started.IsZero() || time.Since(started) > Interval {
		return cpuTime{}
	}
	return cpuTime{at: started}
}

// runValues returns the measured quantities of a run. The cores in use are the CPU time since the earlier
// measurement, divided by the time between the two measurements.
func runValues(a *model.Assignment, usage runtime.Usage, earlier, current cpuTime) map[gpu.Quantity]float64 {
	values := map[gpu.Quantity]float64{}
	if elapsed := current.at.Sub(earlier.at); !earlier.at.IsZero() && current.used >= earlier.used && elapsed > 0 {
		values[model.RunCPU] = roundToMilli(float64(current.used-earlier.used) / float64(elapsed))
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

// RunSamples returns the latest measurements of all running containers, in order of run.
func (m *Meter) RunSamples() []model.RunSample {
	list := []model.RunSample{}
	for _, running := range m.cfg.Running() {
		values, at := m.store.Latest(running.Run)
		if values == nil {
			continue
		}
		r := model.RunSample{Run: running.Run, At: at, Values: m.gpuValues(running.Devices)}
		maps.Copy(r.Values, values)
		list = append(list, r)
	}

	slices.SortFunc(list, func(x, y model.RunSample) int { return cmp.Compare(x.Run, y.Run) })
	return list
}

// gpuValues returns the mean utilization and the sum of the memory of a run's GPUs. A quantity that is unknown for
// one of the GPUs is missing.
func (m *Meter) gpuValues(devices []model.DeviceAllocation) map[gpu.Quantity]float64 {
	sums := map[gpu.Quantity]float64{}
	known := map[gpu.Quantity]int{}
	for _, d := range devices {
		values, _ := m.store.Latest(d.UUID)
		for q, value := range values {
			sums[q] += value
			known[q]++
		}
	}

	out := map[gpu.Quantity]float64{}
	for from, to := range map[gpu.Quantity]gpu.Quantity{gpu.Utilization: model.RunGPUUtilization,
		gpu.MemoryUsed: model.RunGPUMemoryUsed, gpu.MemoryTotal: model.RunGPUMemoryTotal} {
		if n := len(devices); n > 0 && known[from] == n {
			out[to] = sums[from]
		}
	}

	if sum, known := out[model.RunGPUUtilization]; known {
		out[model.RunGPUUtilization] = roundToMilli(sum / float64(len(devices)))
	}
	return out
}
