package gpufaults

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"berth/model"
)

// TestSlicesOnDemand asks for MIG slices on a host that has none.
func TestSlicesOnDemand(t *testing.T) {
	c := newCluster(t, 1, "--gpu-mig-on-demand=true")
	c.control("gpus=1", "mig=0")
	c.eventually("[]", func() string { return c.slices() })

	small := c.createOnSlice("small", "mig-1g.10gb")
	c.eventually("running", func() string { return c.phase(small) })
	if got := c.slices(); got != "[1g.10gb held]" {
		t.Errorf("slices %s", got)
	}

	// The slice is in use, so the next run waits. When the first run has ended, its slice is replaced.
	whole := c.createOnSlice("whole", "a100-sxm4-80gb-mig-7g.80gb")
	c.eventually("pending", func() string { return c.phase(whole) })
	if out := c.berth("get", "whole"); !strings.Contains(out, "no room to create one") {
		t.Errorf("get says: %s", out)
	}
	c.berth("stop", "small")
	c.eventually("running", func() string { return c.phase(whole) })
	if got := c.slices(); got != "[7g.80gb held]" {
		t.Errorf("slices %s", got)
	}

	// A driver that refuses is named as the reason.
	c.berth("stop", "whole")
	c.control("gpus=1", "mig=0", "fail=nvmlDeviceCreateGpuInstanceWithPlacement")
	c.createOnSlice("unlucky", "mig-3g.40gb")
	c.eventually("true", func() string {
		return fmt.Sprint(strings.Contains(c.berth("get", "unlucky"), "failed to create a 3g.40gb slice on GPU 0 on "))
	})
	c.control("gpus=1", "mig=0")

	// A reboot destroys all slices. The next run gets a new one.
	c.must(c.first().Reboot(t.Context()))
	c.must(c.rack.WaitNodes(t.Context(), 1))
	later := c.createOnSlice("later", "mig-1g.10gb")
	c.eventually("running", func() string { return c.phase(later) })
}

// createOnSlice creates an instance that needs a MIG slice, and returns the id of the instance.
func (c *testCluster) createOnSlice(name, gpuType string) string {
	c.Helper()
	instance, err := c.client().Instances.Create(c.Context(), model.CreateInstanceRequest{Name: name, Template: model.TemplateChoice{Name: "demo"},
		Resources: model.ResourceRequest{GPUCount: new(1), GPUType: &gpuType, MemoryMiB: new(int64(64)), StorageMiB: new(int64(64))}})
	c.must(err)
	return instance.ID
}

func (c *testCluster) phase(instance string) string {
	c.Helper()
	i, err := c.client().Instances.Get(c.Context(), instance)
	c.must(err)
	run, err := c.client().Runs.Get(c.Context(), i.Run)
	c.must(err)
	return string(run.Phase)
}

// slices returns the profile and the state of each MIG slice; "none": no GPU is sliceable.
func (c *testCluster) slices() string {
	c.Helper()
	found, isSliceable := []string{}, false
	for _, d := range c.devices(c.first()) {
		isSliceable = isSliceable || len(d.MIGProfiles) > 0
		if d.Parent != "" {
			found = append(found, d.Profile+" "+string(d.State))
		}
	}
	if !isSliceable {
		return "none"
	}
	slices.Sort(found)
	return fmt.Sprint(found)
}
