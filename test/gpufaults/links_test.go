package gpufaults

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"berth/gpu"
	"berth/model"
)

// TestLinksAndExpectedState starts berthd on a host whose first pair of GPUs has no links.
func TestLinksAndExpectedState(t *testing.T) {
	const down = "unhealthy single_gpu_only nvlink_down"
	c := newHosts(t, 1)
	firstPairDown := []string{"gpus=4", "nvlinks_up@0=0", "nvlinks_up@1=0"}
	c.must(c.first().Driver().Control(firstPairDown...))
	c.form()
	c.eventually(down+", "+down, func() string { return c.health(0) + ", " + c.health(1) })
	create := func(name string) {
		_, err := c.client().Instances.Create(c.Context(), model.CreateInstanceRequest{Name: name, Template: model.TemplateChoice{Name: "demo"},
			Resources: model.ResourceRequest{GPUCount: new(2), CPUMilli: new(int64(100)), MemoryMiB: new(int64(64)), StorageMiB: new(int64(64))}})
		c.must(err)
	}
	shows := func(want string, args ...string) {
		c.Helper()
		c.eventually(want, func() string {
			if out := strings.Join(strings.Fields(c.berth(args...)), " "); !strings.Contains(out, want) {
				return out
			}
			return want
		})
	}

	create("first")
	c.waitStatus("first", model.StatusRunning)
	if d := c.gpuOf("first"); d.Index < 2 {
		t.Errorf("the run with two GPUs has GPU %d", d.Index)
	}
	create("second")
	shows("2 limited to single-GPU runs", "get", "second")
	shows("limited to single-GPU runs (NVLink down): all NVLinks are down", "status")

	// A link goes down under a run. The second of two readings confirms the lower power limit.
	changed := append(firstPairDown, "nvlinks_up@2=3", "power_limit@3=300")
	c.control(changed...)
	shows("affects multi-GPU runs (NVLink down)", "get", "first")
	shows("only 3 of 4 NVLinks are up", "events", "--last", "0")
	c.control(changed...)
	shows("power limit is 300 W, but used to be 400 W", "status")

	c.create("alone")
	c.waitStatus("alone", model.StatusRunning)
	_, err := c.client().DeleteInstance(c.Context(), "alone")
	c.must(err)
	c.berth("admin", "device", "clear", uuid(0), uuid(1), uuid(3))
	c.waitStatus("second", model.StatusRunning)
	isSlowDriver := func(n gpu.Notice) bool { return n.Reason == "driver_slow" } // on a busy machine
	c.eventually("[]", func() string {
		return fmt.Sprint(slices.DeleteFunc(c.devices(c.first())[uuid(3)].Notices, isSlowDriver))
	})
	if got := c.health(2); got != down {
		t.Errorf("the GPU whose links weren't accepted is %s", got)
	}
}
