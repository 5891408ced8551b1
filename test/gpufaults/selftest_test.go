package gpufaults

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"berth/gpu"
	"berth/model"
)

// TestBrokenGPUFailsItsTest starts jobs of one person on a host with four GPUs, of which the first fails each program.
// The driver shows no fault.
func TestBrokenGPUFailsItsTest(t *testing.T) {
	c := newHosts(t, 1, "--gpu-health-check=true")
	c.must(c.first().Driver().Control("gpus=4"))
	c.form()
	c.eventually("4", func() string {
		passed := 0
		for _, d := range c.devices(c.first()) {
			if d.HealthCheck != nil && d.HealthCheck.Failure == "" && d.State == gpu.Free {
				passed++
			}
		}
		return fmt.Sprint(passed)
	})
	if events := c.berth("events", "--last", "0"); strings.Contains(events, "healthy") {
		t.Errorf("the test after the boot has caused events:\n%s", events)
	}

	c.must(c.first().Driver().BreakCUDA(t.Context(), "cuInit@"+uuid(0)+"=802"))
	const jobs = 14
	program := []string{"sh", "-c", `[ "$BERTH_GPU_UUIDS" != ` + uuid(0) + ` ]`}
	_, err := c.client().PutTemplate(t.Context(), model.Template{Name: "sweep",
		Spec: model.Spec{Image: "demo:latest", StopGrace: new(int64(1)), Command: program}, Kind: model.KindJob,
		PolicyRequest: model.PolicyRequest{RestartPolicy: model.RestartRequest{Mode: model.RestartOnFailure, MaxRestarts: new(2)}}})
	c.must(err)
	for i := range jobs {
		_, err := c.client().Instances.Create(t.Context(), model.CreateInstanceRequest{Name: fmt.Sprint("job-", i), Template: model.TemplateChoice{Name: "sweep"},
			Resources: model.ResourceRequest{GPUCount: new(1), CPUMilli: new(int64(100)), MemoryMiB: new(int64(64)), StorageMiB: new(int64(64))}})
		c.must(err)
	}
	runs, restarts := 0, 0
	for i := range jobs {
		var run *model.Run
		c.eventually(string(model.PhaseSucceeded), func() string {
			run, err = c.client().Runs.Get(t.Context(), c.instance(fmt.Sprint("job-", i)).Run)
			c.must(err)
			return string(run.Phase)
		})
		runs, restarts = runs+run.Attempt, restarts+run.Restarts
	}
	if runs != jobs+1 || restarts != 0 {
		t.Errorf("%d jobs have needed %d runs, and have used %d retries", jobs, runs, restarts)
	}
	for _, command := range [][]string{{"status"}, {"events", "--object", uuid(0)}, {"admin", "device", "ls"}} {
		if text := strings.Join(strings.Fields(c.berth(command...)), " "); !strings.Contains(text, "health check failed: can't initialize CUDA") {
			t.Errorf("berth %v:\n%s", command, text)
		}
	}

	c.must(c.first().Driver().BreakCUDA(t.Context(), ""))
	c.berth("admin", "device", "clear", uuid(0))
	c.eventually("healthy", func() string { return c.health(0) })
	if events := c.berth("events", "--object", uuid(0)); !strings.Contains(events, "is healthy again") {
		t.Errorf("events:\n%s", events)
	}
	c.within("slow GPU and failing pairs", checkSlowGPUAndPairs)
	c.within("test after a drain", checkTestAfterDrain)
}

// checkSlowGPUAndPairs lets GPU 1 compute at half the speed, and lets all copies between GPU 2 and other GPUs fail.
func checkSlowGPUAndPairs(c *testCluster) {
	c.must(c.first().Driver().BreakCUDA(c.Context(), "cuLaunchKernel@"+uuid(1)+"=slow cuMemcpyPeer@"+uuid(2)+"=719"))
	_, err := c.client().PutTemplate(c.Context(), model.Template{Name: "fails",
		Spec: model.Spec{Image: "demo:latest", StopGrace: new(int64(1)), Command: []string{"sh", "-c", "exit 1"}}, Kind: model.KindJob})
	c.must(err)
	_, err = c.client().Instances.Create(c.Context(), model.CreateInstanceRequest{Name: "all-gpus", Template: model.TemplateChoice{Name: "fails"},
		Resources: model.ResourceRequest{GPUCount: new(4), CPUMilli: new(int64(100)), MemoryMiB: new(int64(64)), StorageMiB: new(int64(64))}})
	c.must(err)
	c.eventually(string(model.PhaseFailed), func() string {
		run, err := c.client().Runs.Get(c.Context(), c.instance("all-gpus").Run)
		c.must(err)
		// The reason is gpu_failed if the test ends before the node stops waiting for the result.
		if run.Phase == model.PhaseFailed && (run.Reason == model.ReasonGPUFailed || run.Reason == model.ReasonExited) {
			return string(run.Phase)
		}
		return fmt.Sprintln(run.Phase, run.Reason, run.Message)
	})
	const want = "healthy, healthy, unhealthy single_gpu_only copies_between_gpus_fail, healthy"
	c.eventually(want, func() string {
		got := strings.Join([]string{c.health(0), c.health(1), c.health(2), c.health(3)}, ", ")
		if d := c.devices(c.first())[uuid(2)]; got != want {
			return fmt.Sprintf("%s; GPU 2: %+v, notices %v", got, d.HealthCheck, d.Notices)
		}
		return got
	})
	const slow = "GPU is running at about"
	c.eventually(slow, func() string {
		status := strings.Join(strings.Fields(c.berth("status")), " ")
		if strings.Contains(fmt.Sprint(c.devices(c.first())[uuid(1)].Notices), slow) && strings.Contains(status, slow) {
			return slow
		}
		// On a busy machine the stub is slow for all GPUs, so the test is repeated. The command fails because of GPU 2.
		_, _ = c.first().Berth(c.Context(), "admin", "node", "check", c.first().Name)
		return status
	})
}

// checkTestAfterDrain breaks GPU 3 during its drain. The GPU must not come back.
func checkTestAfterDrain(c *testCluster) {
	c.berth("admin", "device", "drain", uuid(3), "--now", "--wait")
	c.must(c.first().Driver().BreakCUDA(c.Context(), "cuInit@"+uuid(3)+"=802"))
	c.berth("admin", "device", "enable", uuid(3))
	c.eventually("true", func() string {
		return fmt.Sprint(strings.Contains(c.berth("events", "--object", uuid(3)), "health check failed"))
	})
}

// TestPCIeCardsBehindACS has four cards without NVLink, between which each direct copy hangs.
func TestPCIeCardsBehindACS(t *testing.T) {
	c := newHosts(t, 1, "--gpu-health-check=true")
	c.must(c.first().Driver().Control("gpus=4", "consumer=1"))
	c.must(c.first().Driver().BreakCUDA(t.Context(), "cuMemcpyPeer=hang"))
	c.form()
	runJob := func(name, value string, flags ...string) {
		c.berth(slices.Concat([]string{"run", "-d", name, "--image", "demo:latest", "--gpus", "4", "--cpus", "0.1", "--memory", "64MiB", "--storage", "0"},
			flags, []string{"--", "sh", "-c", `[ "$NCCL_P2P_DISABLE" = ` + value + ` ]`})...)
		c.berth("wait", name)
	}
	findings := func() string {
		status := strings.Join(strings.Fields(c.berth("status")), " ")
		return fmt.Sprint(strings.Count(status, "peer-to-peer copies fail"))
	}
	runJob("first", "1")
	c.eventually("1", findings)
	c.berth("admin", "device", "clear", uuid(0))
	c.eventually("0", findings)

	c.must(c.first().Driver().BreakCUDA(t.Context(), "cuMemcpyPeer=wrong"))
	c.first().Kill()
	c.must(c.first().Reboot(t.Context()))
	c.eventually("<nil>", func() string {
		_, err := c.client().Instances.Get(t.Context(), "first")
		return fmt.Sprint(err)
	})
	runJob("own-value", "0", "--env", "NCCL_P2P_DISABLE=0")
	c.berth("admin", "node", "check", "--load", "20s")
	if events := c.berth("events", "--last", "0"); findings() != "0" || strings.Contains(events, "unhealthy") {
		t.Errorf("after a reboot and another test:\n%s\n%s", c.berth("status"), events)
	}
	c.within("lack of memory", checkLackOfMemory)
}

func checkLackOfMemory(c *testCluster) {
	c.must(c.first().Driver().BreakCUDA(c.Context(), "cuDevicePrimaryCtxRetain=2"))
	out, err := c.first().Berth(c.Context(), "admin", "node", "check")
	if text := fmt.Sprint(out, err); !strings.Contains(text, "couldn't check 4 of 4 GPUs") || strings.Contains(text, "failed the health check") {
		c.Errorf("berth admin node check: %s", text)
	}
	c.eventually("healthy", func() string { return c.health(0) })
}
