package agent

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/agent/healthcheck"
	"berth/gpu"
	"berth/internal/retry"
	"berth/model"
	"berth/runtime"
)

// fakeHealthChecker calls a function in place of a test.
type fakeHealthChecker func(devices []string) (map[string]gpu.HealthCheck, error)

func (f fakeHealthChecker) Run(_ context.Context, devices []string, _ []int, _ time.Duration) (map[string]gpu.HealthCheck, error) {
	return f(devices)
}

func (f fakeHealthChecker) RemoveLeftover(_ context.Context, list []runtime.Container) ([]runtime.Container, error) {
	return slices.DeleteFunc(slices.Clone(list), func(c runtime.Container) bool { return c.ID == healthcheck.ContainerID }), nil
}

// A test leaves out GPUs in use. A run that gets the GPU during the test waits for the end of the test, and doesn't
// start on a GPU that has failed.
func TestCheckGPUHealth(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		h.conf = func(conf *Config) {
			conf.Devices.HealthChecker = fakeHealthChecker(func(devices []string) (map[string]gpu.HealthCheck, error) {
				c.place("run-2", nil, uuid(1))
				waitIdle()
				if _, health := c.volumeAndHealthReports(); health[len(health)-1].Reason != gpu.ReasonChecking || health[len(health)-1].Device != uuid(1) {
					t.Errorf("health during the test: %+v", health)
				}
				if r := c.runState("run-2"); r.reason != reasonAwaitingTest {
					t.Errorf("run-2 is %s (%s) during the test", r.Phase, r.reason)
				}
				return map[string]gpu.HealthCheck{devices[0]: {Failure: "it computes nonsense"}}, nil
			})
		}
		d := h.startRun(t, nil)
		results, err := d.CheckGPUHealth(t.Context(), model.HealthCheckRequest{})
		if err != nil || len(results) != 2 || results[0].Skipped != "in use by run run-1" ||
			results[1].Result == nil || results[1].Result.Failure != "it computes nonsense" {
			t.Fatalf("results %+v, %v", results, err)
		}
		_, health := c.volumeAndHealthReports()
		if last := health[len(health)-1]; last.Reason != gpu.ReasonHealthCheckFailed || last.Severity != gpu.Broken || last.HealthCheck == nil {
			t.Errorf("health after the test: %+v", last)
		}
		advance(retry.MaxBackoff)
		if r := c.runState("run-2"); r.reason != model.ReasonGPUNotReady || !strings.Contains(r.message, "it computes nonsense") {
			t.Errorf("run-2 is %s (%s) after the test: %s", r.Phase, r.reason, r.message)
		}
		d.stop(t)
		c.check(t)
	})
}

// A test without a result leaves the result of the test before.
func TestHealthCheckWithoutAResult(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		failure := error(nil)
		h.conf = func(conf *Config) {
			conf.Devices.HealthChecker = fakeHealthChecker(func(devices []string) (map[string]gpu.HealthCheck, error) {
				return map[string]gpu.HealthCheck{devices[0]: {Failure: "it computes nonsense"}}, failure
			})
		}
		d := h.startDaemon("")
		waitIdle()
		for _, failure = range []error{nil, errors.New("no container can start")} {
			if _, err := d.CheckGPUHealth(t.Context(), model.HealthCheckRequest{}); (err == nil) != (failure == nil) {
				t.Errorf("error %v, want %v", err, failure)
			}
			waitIdle()
			if fault := d.checkpoint.Health(uuid(0)).WorstFault(); fault.Reason != gpu.ReasonHealthCheckFailed {
				t.Errorf("after a test with the error %v: %+v", failure, fault)
			}
		}
		d.stop(t)
		h.cluster.check(t)
	})
}
