package gpufaults

import (
	"fmt"
	"strings"
	"testing"

	"berth/model"
)

// TestHostOnWhichNoProgramCanStart has a host that lets runs use faulty GPUs, and whose driver reports no error.
func TestHostOnWhichNoProgramCanStart(t *testing.T) {
	c := newCluster(t, 1, "--gpu-on-fault", "observe")
	c.create("early")
	c.waitStatus("early", model.StatusRunning)
	run := c.instance("early").Run

	c.control("compute_mode=2")
	for card := range 2 {
		c.eventually("unhealthy  compute_prohibited", func() string { return c.health(card) })
	}
	if status := c.berth("status"); strings.Count(status, "compute prohibited") != 1 ||
		!strings.Contains(strings.Join(strings.Fields(status), " "), "nvidia-smi -c DEFAULT") {
		t.Errorf("status:\n%s", status)
	}
	c.create("late")
	_, err := c.client().Instances.Create(c.Context(), model.CreateInstanceRequest{Name: "no-gpu", Template: model.TemplateChoice{Name: "demo"},
		Resources: model.ResourceRequest{GPUCount: new(0), CPUMilli: new(int64(100)), MemoryMiB: new(int64(64)), StorageMiB: new(int64(64))}})
	c.must(err)
	c.waitStatus("no-gpu", model.StatusRunning)

	c.control("capability=9", "fabric_state=2")
	for card := range 2 { // whether the fabric counts as starting depends on the time since the boot of this machine
		c.eventually("true", func() string { return fmt.Sprint(strings.HasPrefix(c.health(card), "unhealthy  fabric_")) })
	}
	c.eventually("told", func() string { // on a busy machine, doctor gives up on the driver
		out, _ := c.first().Berth(c.Context(), "admin", "doctor", "-o", "json") // the exit code says that a check has failed
		if !strings.Contains(out, "GPU 0, 1: Fabric Manager isn't ready") || !strings.Contains(out, "systemctl enable --now nvidia-fabricmanager") {
			return out
		}
		return "told"
	})
	if got := c.instance("late").Status; got == model.StatusRunning {
		t.Errorf("a run has started on a GPU: %s", got)
	}

	c.control("capability=9", "fabric_state=3")
	c.waitStatus("late", model.StatusRunning)
	if early := c.instance("early"); early.Run != run || early.Status != model.StatusRunning {
		t.Errorf("the earlier run %s was stopped: %+v", run, early)
	}
}
