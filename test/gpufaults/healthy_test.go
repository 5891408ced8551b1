package gpufaults

import (
	"encoding/xml"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"berth/api/client"
	"berth/gpu"
	"berth/model"
	"berth/test/support/need"
)

// TestDumpsOfHealthyHosts lets the driver answer as on real hosts. Each host must run a job on all its GPUs without an alarm.
func TestDumpsOfHealthyHosts(t *testing.T) {
	dir := need.Data(t, "BERTH_GPU_DUMPS")
	files, _ := filepath.Glob(filepath.Join(dir, "*.xml"))
	need.That(t, len(files) > 0, "no XML files in "+dir+": see "+need.DataHelp)
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			t.Parallel()
			c := newHosts(t, 1, "--gpu-health-check=true") // the default
			text, err := os.ReadFile(file)
			c.must(err)
			var dump element
			c.must(xml.Unmarshal(text, &dump))
			all := dump.find("gpu")
			lines := []string{fmt.Sprint("gpus=", len(all)), "nvswitch=1", "event_poll_ms=200"}
			for i, g := range all {
				lines = append(lines, c.stubLines(g, i)...)
			}
			c.must(c.first().Driver().Control(lines...))
			c.form()
			c.runJob("all", len(all), "sleep 25") // some findings need 20 s
			c.checkNoAlarm()
		})
	}
}

// TestWorkstation has a desktop on GPU 0, and a screen without a process on GPU 1, which sits in a narrow slot.
func TestWorkstation(t *testing.T) {
	c := newHosts(t, 1, "--gpu-health-check=true")
	lines := []string{"model=NVIDIA GeForce RTX 3090", "memory=24576", "consumer=1", "pcie_width@1=4", "power_limit@1=250", "display@1=1",
		fmt.Sprintf("graphics_process@0=%d,4", c.startProcess("Xorg"))}
	c.must(c.first().Driver().Control(lines...))
	c.form()
	c.runJob("first", 2, "true")
	c.must(c.first().Driver().SendXid(c.Context(), 0, 56))
	c.must(c.first().Driver().SendXid(c.Context(), 0, 109))
	c.control(append(lines, "memory_used@0=3000", "memory_used@1=12288", fmt.Sprintf("process@0=%d,900", c.startProcess("chromium")))...)
	c.eventually("true", func() string {
		return fmt.Sprint(strings.Contains(c.berth("admin", "device", "get", uuid(0)), "Xorg, chromium"))
	})
	c.runJob("second", 2, "true")
	c.checkNoAlarm()
	if list := c.berth("admin", "device", "ls"); !strings.Contains(list, "(host: Xorg, …)") {
		t.Errorf("admin device ls:\n%s", list)
	}
}

// startProcess starts a process of the host with a name, and returns its PID.
func (c *testCluster) startProcess(name string) int {
	c.Helper()
	program := filepath.Join(c.TempDir(), filepath.Base(name))
	c.must(os.Symlink("/bin/sleep", program))
	process := exec.CommandContext(c.Context(), program, "infinity")
	c.must(process.Start())
	c.Cleanup(func() { _ = process.Wait() })
	return process.Process.Pid
}

// runJob runs a job, and waits for its success.
func (c *testCluster) runJob(name string, gpuCount int, script string) {
	c.Helper()
	c.berth("run", "-d", name, "--image", "demo:latest", "--gpus", fmt.Sprint(gpuCount), "--storage", "64MiB", "--", "sh", "-c", script)
	c.eventually(string(model.PhaseSucceeded), func() string {
		run, err := c.client().Runs.Get(c.Context(), c.instance(name).Run)
		c.must(err)
		return string(run.Phase)
	})
}

// checkNoAlarm waits until all GPUs are free, and checks that no GPU has ever had a fault or a notice. Notices about speed don't
// count, because the speed of the stub is that of this machine.
func (c *testCluster) checkNoAlarm() {
	c.Helper()
	for id := range c.devices(c.first()) {
		c.eventually(string(gpu.Free), func() string { return string(c.devices(c.first())[id].State) })
	}
	for e, err := range client.All(c.Context(), c.client().Events, client.ListOptions{}) {
		c.must(err)
		if e.Type == "device.unhealthy" || e.Type == "device.stuck" || e.Type == "device.notice" && e.Reason != gpu.ReasonSlow && e.Reason != "driver_slow" {
			c.Errorf("%s: %s", e.Type, e.Message)
		}
	}
}
