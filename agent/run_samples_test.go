package agent

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/agent/samples"
	"berth/gpu"
	"berth/model"
	"berth/model/process"
	"berth/runtime/runtimetest"
	"berth/test/support/tier"
)

func load(device int, utilization float64) gpu.Sample {
	return gpu.Sample{UUID: uuid(device), At: time.Now(), Values: map[gpu.Quantity]float64{gpu.Utilization: utilization, gpu.MemoryUsed: 1 << 30}}
}

// The agent measures each running container and its GPUs every 10 s, and forgets them with the run.
func TestRunsAreMeasured(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		h.gpus.SetSamples(load(0, 0.5), load(1, 0))
		d := h.startRun(t, nil)
		advance(2 * samples.Interval)
		got, err := d.RunSamples(t.Context())
		want := map[gpu.Quantity]float64{
			model.RunCPU: 0.5, model.RunMemoryUsed: 64 << 20, model.RunMemoryLimit: 512 << 20,
			model.RunGPUUtilization: 0.5, model.RunGPUMemoryUsed: 1 << 30,
		}
		if err != nil || len(got) != 1 || got[0].Run != "run-1" || !cmp.Equal(got[0].Values, want) {
			t.Fatalf("%+v, %v", got, err)
		}
		history, err := d.MetricsHistory(t.Context(), "run-1")
		if n := len(history.Times); err != nil || n < 2 || *history.Values[model.RunCPU][n-1] != 0.5 ||
			len(history.GPUs) != 1 || *history.GPUs[0].Values[gpu.Utilization][n-1] != 0.5 {
			t.Errorf("%+v, %v", history, err)
		}
		h.cluster.stop("run-1", "user_stop")
		advance(2 * samples.Interval)
		if history, _ = d.MetricsHistory(t.Context(), "run-1"); len(history.Times) != 0 {
			t.Errorf("after the end: %+v", history)
		}
		if got, _ = d.RunSamples(t.Context()); len(got) != 0 {
			t.Errorf("after the end: %+v", got)
		}
		d.stop(t)
	})
}

// A failed measurement is unknown, and doesn't count as 0 in the next measurement.
func TestSamplingFails(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		d := h.startRun(t, nil)
		advance(time.Hour / 2)
		h.FailNext("Usage", errors.New("no answer"))
		advance(4 * samples.Interval)
		history, _ := d.MetricsHistory(t.Context(), "run-1")
		cpu := history.Values[model.RunCPU]
		for i, want := range []float32{0.5, 0, 0, 0.5, 0.5} {
			got := cpu[len(cpu)-5+i]
			if (got == nil) != (want == 0) || got != nil && *got != want {
				t.Errorf("measurement %d: %v, want %v", i, got, want)
			}
		}
		d.stop(t)
	})
}

// hangingGPU is a driver that doesn't return samples while it hangs.
type hangingGPU struct {
	gpu.Driver
	hangs atomic.Bool
}

func (g *hangingGPU) Samples(ctx context.Context) ([]gpu.Sample, error) {
	if !g.hangs.Load() {
		return g.Driver.Samples(ctx)
	}
	<-ctx.Done()
	return nil, gpu.ErrUnresponsive
}

// A GPU driver that hangs doesn't stop the measurements of containers. The GPU's quantities are missing.
func TestDriverHangsWhileRunsAreMeasured(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		h.gpus.SetSamples(load(0, 0.5))
		driver := &hangingGPU{Driver: h.gpus}
		h.conf = func(c *Config) { c.Devices.GPU = driver }
		d := h.startRun(t, nil)
		driver.hangs.Store(true)
		advance(time.Minute)
		got, _ := d.RunSamples(t.Context())
		if len(got) != 1 || got[0].Values[model.RunCPU] != 0.5 || time.Since(got[0].At) > samples.Interval {
			t.Errorf("%+v", got)
		}
		if _, measured := got[0].Values[model.RunGPUUtilization]; measured {
			t.Errorf("the utilization of a GPU that doesn't answer: %+v", got)
		}
		if _, err := d.Samples(t.Context()); !errors.Is(err, gpu.ErrUnresponsive) {
			t.Errorf("readings: %v", err)
		}
		d.stop(t)
	})
}

// A GPU is idle while the same runs hold it with a utilization of at most 1 %.
func TestIdleSince(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		h.gpus.SetSamples(load(0, 0.5), load(1, 0))
		d := h.startRun(t, nil)
		since := func() time.Duration {
			t.Helper()
			list, err := d.Samples(t.Context())
			if err != nil || !list[1].IdleSince.IsZero() {
				t.Errorf("the free GPU is idle since %s, %v", list[1].IdleSince, err)
			}
			if list[0].IdleSince.IsZero() {
				return 0
			}
			return time.Since(list[0].IdleSince).Round(samples.Interval)
		}
		set := func(utilization float64, after time.Duration) time.Duration {
			h.gpus.SetSamples(load(0, utilization), load(1, 0))
			advance(after)
			return since()
		}
		for _, step := range []struct {
			utilization float64
			want        time.Duration
		}{{0.0101, 0}, {0.01, 2 * time.Minute}, {0, 4 * time.Minute}, {0.02, 0}} {
			if got := set(step.utilization, 2*time.Minute); got != step.want {
				t.Errorf("with a utilization of %v the GPU is idle for %s, want %s", step.utilization, got, step.want)
			}
		}
		h.gpus.SetSamples(gpu.Sample{UUID: uuid(0), At: time.Now()}, load(1, 0))
		if advance(time.Minute); since() != 0 {
			t.Error("a GPU with an unknown utilization is idle")
		}
		d.stop(t)
	})
}

// The agent reports a run with an idle timeout as idle when its GPUs, cores and connections were unused for the
// timeout without the time of the warning, and as used when a user connects or the GPU has work.
func TestIdleRunsAreReported(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		h.gpus.SetSamples(load(0, 0))
		d := h.startRun(t, func(a *model.Assignment) { a.Spec.IdleTimeout, a.Resources.CPUMilli = 3600, 1000 })
		isIdle := func() bool { return h.cluster.runState("run-1").IsIdle }
		after := func(wait time.Duration, want bool, what string) {
			t.Helper()
			if advance(wait); isIdle() != want {
				t.Errorf("%s: idle %v, want %v", what, isIdle(), want)
			}
		}
		h.SetCores("run-1", 0.26)
		after(2*time.Hour, false, "busy cores")
		if got, _ := d.RunSamples(t.Context()); got[0].Idle.Use != model.UseOfCores {
			t.Errorf("with busy cores: %+v", got[0].Idle)
		}
		h.SetCores("run-1", 0.02)
		after(30*time.Minute, false, "30 minutes without use")
		h.SetCores("run-1", 1)
		advance(samples.Interval)
		h.SetCores("run-1", 0.02)
		after(19*time.Minute, false, "49 minutes with one short peak")
		h.SetCores("run-1", 0.24)
		after(2*time.Minute, true, "51 minutes without use")
		h.gpus.SetSamples(load(0, 0.5))
		after(2*samples.Interval, false, "the GPU has work")
		h.gpus.SetSamples(load(0, 0))
		h.OnExec("wait", func(ctx context.Context, _ runtimetest.ExecCall) int {
			<-ctx.Done()
			return 0
		})
		ctx, disconnect := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			_, _ = d.Exec(ctx, "run-1", process.ExecSpec{Command: []string{"wait"}}, process.ExecStreams{})
		}()
		after(50*time.Minute, false, "50 minutes after the start of a command")
		after(2*time.Minute, true, "a forgotten command without traffic")
		disconnect()
		<-ended
		h.OnExec(process.HelperPath, func(_ context.Context, call runtimetest.ExecCall) int {
			_, _ = io.Copy(io.Discard, call.Stdin)
			return 0
		})
		input, keyboard := io.Pipe()
		ended = make(chan struct{})
		go func() {
			defer close(ended)
			_, _ = d.Exec(t.Context(), "run-1", process.ExecSpec{Command: []string{"sh"}}.InKeptTerminal("one"), process.ExecStreams{Stdin: input})
		}()
		after(2*time.Minute, true, "a forgotten terminal of the page")
		_, _ = io.WriteString(keyboard, "ls")
		after(2*samples.Interval, false, "somebody types in the terminal")
		after(52*time.Minute, true, "52 minutes after the last key")
		keyboard.Close()
		<-ended
		h.gpus.SetSamples(gpu.Sample{UUID: uuid(0), At: time.Now()})
		after(2*samples.Interval, false, "an unknown utilization")
		d.stop(t)
	})
}

// A connection keeps a run only by its traffic: keep-alive messages and the output of a forgotten program are too little.
func TestTrafficIsUse(t *testing.T) {
	tier.Invariant(t)
	inSynctest(t, func(t *testing.T, h *host) {
		h.gpus.SetSamples(load(0, 0))
		d := h.startRun(t, func(a *model.Assignment) { a.Spec.IdleTimeout, a.Resources.CPUMilli = 300, 1000 })
		h.SetCores("run-1", 0)
		accepted := make(chan net.Conn, 1)
		h.networks.Serve("run-1", 22, func(c net.Conn) { accepted <- c })
		user, err := d.Dial(t.Context(), "run-1", 22, model.PortStream)
		if err != nil {
			t.Fatal(err)
		}
		program := <-accepted
		go func() { _, _ = io.Copy(io.Discard, program) }()
		go func() { _, _ = io.Copy(io.Discard, user) }()
		for _, c := range []struct {
			input, output int // bytes a minute
			idle          bool
		}{{511, 1<<20 - 1, true}, {512, 0, false}, {0, 0, true}, {0, 1 << 20, false}} {
			for range 5 {
				_, _ = user.Write(make([]byte, c.input))
				_, _ = program.Write(make([]byte, c.output))
				advance(time.Minute)
			}
			if h.cluster.runState("run-1").IsIdle != c.idle {
				t.Errorf("%+v: the run is reported otherwise", c)
			}
		}
		user.Close()
		blockCopies(h)
		for range 5 { // a colleague downloads the results
			_ = d.CopyFrom(t.Context(), "run-1", "", io.Discard)
			advance(50 * time.Second)
		}
		if !h.cluster.runState("run-1").IsIdle {
			t.Error("copies of the results keep the run from being idle")
		}
		d.stop(t)
	})
}
