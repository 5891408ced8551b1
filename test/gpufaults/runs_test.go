package gpufaults

import (
	"fmt"
	"os/exec"
	"strings"
	"time"

	"berth/gpu"
	"berth/model"
)

// testRuns checks what happens to runs when their programs or others misuse the GPUs of a healthy host.
func testRuns(c *testCluster) {
	healthy := []string{fmt.Sprint("gpus=", gpus), "recovery_action=0", "memory_used=3"}
	c.control(healthy...)
	c.within("error of a program", testProgramError)
	c.within("stranger", func(c *testCluster) { testForeignProcessAtStart(c, healthy) })
	c.within("memory left in use", func(c *testCluster) { testMemoryLeft(c, healthy) })
	c.within("free time", func(c *testCluster) { testFreeTime(c, healthy) })
}

// create creates a running instance with a GPU.
func (c *testCluster) create(name string) {
	c.Helper()
	c.createFrom("demo", name)
}

func (c *testCluster) createFrom(template, name string) {
	c.Helper()
	gpuCount, cpu, memory, storage := 1, int64(100), int64(64), int64(64)
	_, err := c.client().Instances.Create(c.Context(), model.CreateInstanceRequest{Name: name, Template: model.TemplateChoice{Name: template},
		Resources: model.ResourceRequest{GPUCount: &gpuCount, CPUMilli: &cpu, MemoryMiB: &memory, StorageMiB: &storage}})
	c.must(err)
}

// instance returns status, reason and message of an instance.
func (c *testCluster) instance(name string) *model.Instance {
	c.Helper()
	inst, err := c.client().Instances.Get(c.Context(), name)
	c.must(err)
	return inst
}

func (c *testCluster) waitStatus(name string, want model.Status) time.Duration {
	c.Helper()
	return c.eventually(string(want), func() string { return string(c.instance(name).Status) })
}

// gpuOf returns the GPU of an instance's run.
func (c *testCluster) gpuOf(name string) *gpu.Device {
	c.Helper()
	for _, d := range c.devices(c.first()) {
		if len(d.Holders) > 0 && d.Holders[0].Run == c.instance(name).Run {
			return d
		}
	}
	c.Fatalf("%s has no GPU", name)
	return nil
}

func testProgramError(c *testCluster) {
	c.create("bad")
	c.waitStatus("bad", model.StatusRunning)
	d := c.gpuOf("bad")
	for range 5 {
		c.must(c.first().Driver().SendXid(c.Context(), d.Index, 31))
	}
	c.eventually("true", func() string {
		return fmt.Sprint(strings.Contains(c.berth("get", "bad"), "invalid GPU memory address (Xid 31)"))
	})
	if n := strings.Count(c.berth("events"), "Xid 31"); n != 1 {
		c.Errorf("%d events:\n%s", n, c.berth("events"))
	}
	if got := c.health(d.Index); got != "healthy" {
		c.Errorf("the GPU is %s", got)
	}
	c.berth("rm", "bad", "--yes")
}

// testForeignProcessAtStart starts an instance while a process of the host has begun to use all GPUs, which berthd hasn't
// noticed. Later the process uses the GPU of the running instance.
func testForeignProcessAtStart(c *testCluster, healthy []string) {
	process := exec.CommandContext(c.Context(), "sleep", "300")
	c.must(process.Start())
	defer func() { _ = process.Process.Kill(); _ = process.Wait() }()
	c.must(c.first().Driver().Control(append(healthy, fmt.Sprintf("compute_process=%d,500", process.Process.Pid))...))
	c.create("waits")
	c.eventually("PENDING unhealthy  held_by_other", func() string { return fmt.Sprint(c.instance("waits").Status, " ", c.health(0)) })
	if text := c.berth("admin", "device", "get", uuid(0)); !strings.Contains(text, "(sleep) is using GPU 0") {
		c.Errorf("admin device get:\n%s", text)
	}
	c.control(healthy...)
	c.waitStatus("waits", model.StatusRunning)
	c.must(c.first().Driver().Control(append(healthy, fmt.Sprintf("compute_process=%d,500", process.Process.Pid))...))
	c.eventually("true", func() string {
		return fmt.Sprint(strings.Contains(c.berth("get", "waits"), "a process outside berth has been using GPU"))
	})
	c.control(healthy...)
	c.eventually("healthy", func() string { return c.health(c.gpuOf("waits").Index) })
	c.berth("rm", "waits", "--yes")
}

// wasDriverLate reports whether the first host's berthd has logged a late or missing answer of the driver since its start.
func (c *testCluster) wasDriverLate() bool {
	logs := strings.Split(c.first().Log(), `msg="berthd started"`)
	latest := logs[len(logs)-1]
	return strings.Contains(latest, "GPU driver is responding slowly") || strings.Contains(latest, "failed to read GPU memory usage")
}

// testMemoryLeft ends a run whose memory isn't freed. The GPU is stuck. On an overloaded host the driver may answer too late for
// the first measurement of the release: then berthd logs a warning, and the periodic check makes the GPU unavailable.
func testMemoryLeft(c *testCluster, healthy []string) {
	c.create("leaks")
	c.waitStatus("leaks", model.StatusRunning)
	d := c.gpuOf("leaks")
	c.must(c.first().Driver().Control(append(healthy, fmt.Sprintf("memory_used@%d=40960", d.Index))...))
	c.berth("stop", "leaks")
	state := func() string {
		d, err := c.client().Devices.Get(c.Context(), d.UUID)
		c.must(err)
		return string(d.State)
	}
	c.eventually(string(gpu.Stuck), func() string {
		got := state()
		if got == string(gpu.Unavailable) && c.wasDriverLate() {
			return string(gpu.Stuck)
		}
		return got
	})
	if text := c.berth("admin", "device", "get", d.UUID); !strings.Contains(text, "40 GiB of memory is in use on GPU") {
		c.Errorf("admin device get:\n%s", text)
	}
	c.must(c.first().Driver().Control(healthy...))
	c.eventually(string(gpu.Free), state)
	c.berth("rm", "leaks", "--yes")
}
