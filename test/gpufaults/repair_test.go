package gpufaults

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"berth/gpu"
	"berth/model"
)

// TestRepair repairs one GPU with a reset while the other GPU has a run, and then with a reboot.
func TestRepair(t *testing.T) {
	c := newCluster(t, 1, "--gpu-health-check=true")
	host, driver := c.first(), c.first().Driver()
	c.create("neighbour")
	c.waitStatus("neighbour", model.StatusRunning)
	run, index := c.instance("neighbour").Run, 1-c.gpuOf("neighbour").Index
	name := fmt.Sprintf("%s/%d", host.Name, index)
	device := func() *gpu.Device { return c.devices(host)[uuid(index)] }
	breakGPU := func() {
		c.must(driver.SendXid(c.Context(), index, 119))
		c.eventually("unhealthy broken xid_119", func() string { return c.health(index) })
	}

	breakGPU()
	if message := device().Message; !strings.Contains(message, "berth admin device repair "+name) {
		t.Errorf("the advice doesn't name the command: %s", message)
	}
	c.must(driver.InstallRepairPrograms(""))
	if out := c.berth("admin", "device", "repair", name); !strings.Contains(out, "repaired: health check passed after the reset") {
		t.Errorf("output: %s", out)
	}
	if d := device(); d.State != gpu.Free || d.HealthCheck == nil {
		t.Errorf("after the reset: %+v", d)
	}
	if inst := c.instance("neighbour"); inst.Run != run || inst.Status != model.StatusRunning || strings.Count(c.berth("events"), "device.unhealthy") != 1 {
		t.Errorf("the reset has disturbed the other GPU:\n%s", c.berth("events"))
	}

	breakGPU()
	c.must(driver.InstallRepairPrograms("echo Unknown Error; exit 255"))
	if _, err := host.Berth(c.Context(), "admin", "device", "repair", name); err == nil || !strings.Contains(err.Error(), "Rebooting the node may help") {
		t.Fatalf("a refused reset: %v", err)
	}

	// The client runs outside of the host, and so outlives the reboot of the only server.
	var output strings.Builder
	command := exec.CommandContext(c.Context(), filepath.Join(programs, "berth"), "admin", "device", "repair", name, "--reboot", "--now")
	command.Env, command.Stdout, command.Stderr = append(os.Environ(),
		"BERTH_SOCKET="+filepath.Join(host.Data(), "..", "berth.sock"), "BERTH_TOKEN="), &output, &output
	c.must(command.Start())
	c.eventually("1", func() string { return fmt.Sprint(driver.Reboots()) })
	c.must(host.Reboot(c.Context()))
	if err := command.Wait(); err != nil || !strings.Contains(output.String(), "health check passed after the reboot") {
		t.Fatalf("%v: %s", err, &output)
	}
	t.Log(&output)
	node, err := c.client().Nodes.Get(c.Context(), host.Name)
	c.must(err)
	if d := device(); !d.RepairOrder.HasRebooted || d.IsDrained() || node.Draining || driver.Reboots() != 1 {
		t.Errorf("after %d reboots: %+v, the node is drained: %v", driver.Reboots(), d.RepairOrder, node.Draining)
	}
}
