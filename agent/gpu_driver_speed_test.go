package agent

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"berth/gpu"
	"berth/gpu/gputest"
	"berth/model"
)

// slowDriver has a list of devices, and no other answer in time. If the driver isn't known to be slow, the calls hang.
type slowDriver struct {
	gpu.Driver
	known bool
}

func (d slowDriver) wait(ctx context.Context) error {
	if d.known {
		return gpu.ErrSlow
	}
	<-ctx.Done()
	return ctx.Err()
}

func (d slowDriver) Status() gpu.DriverStatus                                { return gpu.DriverStatus{IsSlow: d.known} }
func (d slowDriver) Samples(ctx context.Context) ([]gpu.Sample, error)       { return nil, d.wait(ctx) }
func (d slowDriver) Processes(ctx context.Context) ([]gpu.Process, error)    { return nil, d.wait(ctx) }
func (d slowDriver) UsedMemory(ctx context.Context) ([]gpu.MemoryUse, error) { return nil, d.wait(ctx) }

// With a slow driver, runs start and release their GPUs at once, and the GPUs say that the driver is slow.
func TestSlowDriver(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		h.conf = func(conf *Config) { conf.Devices.GPU = slowDriver{conf.Devices.GPU, true} }
		d := h.startDaemon("")
		waitIdle()
		c.place("run-1", nil, uuid(0))
		advance(time.Second)
		if r := c.runState("run-1"); r.Phase != model.PhaseRunning {
			t.Errorf("%s (%s)", r.Phase, r.message)
		}
		c.stop("run-1", "user_stop")
		advance(time.Second)
		if r := c.runState("run-1"); r.held[uuid(0)] {
			t.Error("the GPU isn't released")
		}
		advance(10 * time.Minute)
		_, health := c.volumeAndHealthReports()
		if len(health) == 0 || health[0].Health != gpu.Healthy || len(health[0].Notices) != 1 || health[0].Notices[0].Reason != "driver_slow" {
			t.Errorf("health: %+v", health)
		}
		d.stop(t)
		c.check(t)
	})
}

// lateMemoryDriver answers all calls, but fails to tell the memory in use while isLate is set.
type lateMemoryDriver struct {
	gpu.Driver
	late   slowDriver
	isLate *atomic.Bool
}

func (d lateMemoryDriver) UsedMemory(ctx context.Context) ([]gpu.MemoryUse, error) {
	if d.isLate.Load() {
		return d.late.UsedMemory(ctx)
	}
	return d.Driver.UsedMemory(ctx)
}

// A missing answer of the driver doesn't free a GPU whose memory was seen in use after the end of a run.
func TestLeftMemoryWithoutAnswer(t *testing.T) {
	for name, late := range map[string]slowDriver{"slow driver": {known: true}, "timeout": {}} {
		t.Run(name, func(t *testing.T) {
			inSynctest(t, func(t *testing.T, h *host) {
				c, isLate := h.cluster, new(atomic.Bool)
				h.conf = func(conf *Config) { conf.Devices.GPU = lateMemoryDriver{conf.Devices.GPU, late, isLate} }
				h.gpus.SetSamples(memoryOf(uuid(0), 3))
				d := h.startRun(t, nil)
				h.gpus.SetSamples(memoryOf(uuid(0), 40960))
				c.stop("run-1", "user_stop")
				advance(time.Second)
				isLate.Store(true)
				advance(time.Minute)
				if r := c.runState("run-1"); !r.stuck[uuid(0)] || !strings.Contains(r.stuckBy, "40 GiB of memory") {
					t.Errorf("held %v, stuck %v: %s", r.held, r.stuck, r.stuckBy)
				}
				h.gpus.SetSamples(memoryOf(uuid(0), 3))
				isLate.Store(false)
				advance(time.Minute)
				if r := c.runState("run-1"); r.held[uuid(0)] {
					t.Errorf("afterwards still held: %s", r.stuckBy)
				}
				d.stop(t)
				c.check(t)
			})
		})
	}
}

// Calls that hang leave time for the other checks of the host, and the node stays ready.
func TestHangingSamplesLeaveTheNodeReady(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		h.conf = func(conf *Config) { conf.Devices.GPU = slowDriver{conf.Devices.GPU, false} }
		d := h.startDaemon("")
		advance(5 * time.Minute)
		h.cluster.mu.Lock()
		ready := h.cluster.latest.ready
		h.cluster.mu.Unlock()
		if !ready.Ready {
			t.Errorf("%+v", ready)
		}
		d.stop(t)
	})
}

// A single wrong measurement changes neither the health nor the normal memory of an idle GPU. Memory left in use is reported once.
func TestIdleMemoryThatJumps(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		h.gpus.SetSamples(memoryOf(uuid(0), 500))
		d := h.startDaemon("")
		waitIdle()
		measure := func(want int, values ...int64) {
			t.Helper()
			for _, mib := range values {
				h.gpus.SetSamples(memoryOf(uuid(0), mib))
				advance(hardwareInterval)
			}
			if _, health := h.cluster.volumeAndHealthReports(); len(health) != want {
				t.Errorf("after %v: %+v", values, health)
			}
		}
		measure(0, 40960, 500, 0, 500, 500, 500, 9000, 70000, 500)
		measure(1, 40960, 40960, 0, 40960, 50000, 50000)
		measure(2, 500, 500)
		d.stop(t)
	})
}

// silentDriver owes an answer since a time; nil: the driver owes none.
type silentDriver struct {
	gpu.Driver
	since *atomic.Pointer[time.Time]
}

func (d silentDriver) UnansweredFor(string) time.Duration {
	if since := d.since.Load(); since != nil {
		return time.Since(*since)
	}
	return 0
}

// The time in which the driver owes an answer isn't reported until an answer makes the time used, or a fault broken.
func TestTimeWithoutAnswerIsHeldBack(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		var since atomic.Pointer[time.Time]
		var charged atomic.Int64 // the most of all reports
		c := h.cluster
		c.reported = func(r model.RunReport) { charged.Store(max(charged.Load(), r.LivedMS-r.Unused.BrokenMS)) }
		h.conf = func(conf *Config) { conf.Devices.GPU = silentDriver{conf.Devices.GPU, &since} }
		d := h.startDaemon("")
		waitIdle()
		c.place("run-1", nil, uuid(0))
		check := func(what string, got int64, want time.Duration) {
			t.Helper()
			if (milliseconds(got) - want).Abs() > model.HeartbeatInterval {
				t.Errorf("%s: %s are charged, want %s", what, milliseconds(got), want)
			}
		}
		wait := func(what string, duration, want time.Duration) {
			t.Helper()
			advance(duration)
			last, _ := c.lastHeartbeat("run-1")
			check(what, last.LivedMS-last.Unused.BrokenMS, want)
		}
		wait("a driver that answers", time.Minute, time.Minute)
		since.Store(new(time.Now()))
		wait("a late call", time.Minute, time.Minute)
		wait("neither an answer nor a fault", maxWithheldTime, 2*time.Minute)
		since.Store(nil)
		wait("an answer", time.Minute, 3*time.Minute+maxWithheldTime)

		since.Store(new(time.Now()))
		wait("a hang", time.Minute, 3*time.Minute+maxWithheldTime)
		h.setFault(t, 0, gputest.LostFault(0))
		c.stop("run-1", "user_stop") // before the next heartbeat
		advance(time.Minute)
		if end := c.runState("run-1").end; end.Unused.BrokenMS < time.Minute.Milliseconds() {
			t.Errorf("the end: %+v", end)
		}
		check("the reports of the stop", charged.Load(), 3*time.Minute+maxWithheldTime)
		d.stop(t)
		c.check(t)
	})
}
