package leader

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/scheduler"
	"berth/state"
	"berth/state/statetest"
)

// slowCluster needs a minute for its first answer, as without a leader or on a host that was suspended.
type slowCluster struct {
	*testState
	first sync.Once
}

func (c *slowCluster) Propose(ctx context.Context, cmd state.Command) error {
	defer c.first.Do(func() { time.Sleep(time.Minute) })
	return c.testState.Propose(ctx, cmd)
}

// A driver reports all GPUs but one as lost. One run after another leaves its GPU, each five minutes after the run
// before.
func TestEvictor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const count = 4
		l := newTestState(t)
		stamp := model.BootTimestamp{BootID: "boot", BoottimeMS: 2}
		inventory := &gpu.Inventory{Source: "nvml"}
		for i := range count {
			inventory.Devices = append(inventory.Devices, gpu.Info{UUID: fmt.Sprint("GPU-", i), Type: "T4", MemoryMiB: 16000})
		}
		l.apply(model.RoleNode, "n1", &state.Report{Report: model.Report{Node: "n1", Stamp: stamp, Devices: inventory}})
		for i := range count - 1 {
			l.apply(model.RoleClusterAdmin, "root", &state.CreateInstance{ID: fmt.Sprint("i", i), Run: fmt.Sprint("r", i), Workspace: "ws", Name: fmt.Sprint("job-", i),
				Kind: model.KindJob, Start: true, Spec: model.RunSpec{Image: "demo"}, Resources: model.Resources{GPUCount: 1, CPUMilli: 100, MemoryMiB: 100},
				Policies: model.Policies{RestartPolicy: model.RestartPolicy{Mode: model.RestartOnFailure}}})
			l.apply(model.RoleSystem, "", statetest.PlaceRun(fmt.Sprint("r", i),
				state.Suggestion{Node: "n1", Devices: []model.DeviceAllocation{{UUID: fmt.Sprint("GPU-", i), Milli: 1000}}}))
		}
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			if err := (&evictor{&slowCluster{testState: l}, scheduler.NewPlanner().CanMove}).Run(ctx); err != nil {
				t.Error(err)
			}
		}()
		synctest.Wait()
		var health []model.DeviceHealth
		for i := range count - 1 {
			health = append(health, model.DeviceHealth{Device: fmt.Sprint("GPU-", i), Health: gpu.Unhealthy, Reason: gpu.ReasonLost, Severity: gpu.Broken})
		}
		l.apply(model.RoleNode, "n1", &state.Report{Report: model.Report{Node: "n1", Stamp: stamp, Health: health}})
		began := time.Now()
		for i := range count - 1 {
			for _, step := range []struct {
				after time.Duration
				want  int
			}{{time.Duration(i)*5*time.Minute - time.Second, i}, {time.Duration(i)*5*time.Minute + 2*time.Second, i + 1}} {
				time.Sleep(time.Until(began.Add(step.after)))
				synctest.Wait()
				evicted := 0
				for run := range l.View().NodeRuns("n1") {
					if run.StopReason == model.ReasonGPUFailed {
						evicted++
					}
				}
				if evicted != step.want && step.after > 0 {
					t.Errorf("after %s, %d runs were evicted, want %d", step.after, evicted, step.want)
				}
			}
		}
		if n := l.proposals.Load(); n > 2*count {
			t.Errorf("%d proposals", n)
		}
		cancel()
		synctest.Wait()
	})
}
