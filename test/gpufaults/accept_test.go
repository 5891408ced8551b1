package gpufaults

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/model"
	"berth/test/support/hosts"
)

// TestOperatorChangesWorker follows an honest operator. After each change of a worker, berth says what to type.
func TestOperatorChangesWorker(t *testing.T) {
	c := newHosts(t, 2)
	worker := c.rack.Hosts[1]
	const h100, accept = "model=NVIDIA H100", "admin node accept host-2"
	waiting := func() string { return c.waitingHardware(worker) }
	isTold := func() string {
		out, err := worker.Berth(t.Context(), "status")
		c.must(err)
		return fmt.Sprint(strings.Contains(out, "berth "+accept+"' on a server"))
	}

	// The worker joins before its driver is loaded.
	c.must(worker.Driver().Control("init=9"))
	c.form()
	c.must(worker.Driver().Control(h100))
	c.restart(worker)
	c.eventually("NVIDIA H100, NVIDIA H100", waiting)
	c.eventually("true", isTold)
	doctor, _ := worker.Berth(t.Context(), "admin", "doctor") // other checks fail on a test host
	for _, out := range []string{doctor, c.berth("status"), c.berth("events")} {
		if !strings.Contains(out, accept) {
			t.Errorf("the command is missing:\n%s", out)
		}
	}
	c.berth(strings.Fields(accept)...)
	c.eventually("false", isTold)

	// A reboot that changes the order of the GPUs is no change.
	c.reboot(worker, h100, "card@0=1", "card@1=0")
	if got := waiting(); got != "" {
		t.Errorf("after a reboot, this hardware waits: %s", got)
	}

	// A new share waits, until the operator takes it out of the configuration again.
	config := filepath.Join(t.TempDir(), "berthd.toml")
	c.must(os.WriteFile(config, fmt.Appendf(nil, "[[share]]\nname = 'data'\npath = %q\n", t.TempDir()), 0o600))
	worker.Options = []string{"--config", config}
	c.restart(worker)
	c.eventually("share data for all workspaces", waiting)
	c.eventually("true", isTold)
	worker.Options = nil
	c.reboot(worker, h100, "card@1=77")
	if got := waiting(); got != "NVIDIA H100" {
		t.Errorf("without the share and with a replaced GPU, this hardware waits: %s", got)
	}

	// The operator switches MIG on, and creates three slices.
	c.must(worker.Driver().Control(h100, "card@1=77", "mig@0=3"))
	c.must(worker.Driver().SendXid(t.Context(), 0, 154))
	c.eventually("true", func() string { return fmt.Sprint(strings.Contains(waiting(), "2 × NVIDIA H100-MIG-1G.10GB")) })
	sliced := c.createOnSlice("sliced", "h100-mig-1g.10gb")
	c.eventually(model.ReasonWaitingForAcceptance, func() string { return c.instance("sliced").Reason })
	c.berth(strings.Fields(accept)...)
	c.eventually("running", func() string { return c.phase(sliced) })
	if got := waiting(); got != "" {
		t.Errorf("with a slice, this hardware waits: %s", got)
	}

	// A memory size that jumps is no new hardware. The impossible size of the other GPU shows that the node has read both.
	c.must(worker.Driver().Control(h100, "card@1=77", "mig@0=3", "memory@1=163840", "memory_bytes@0=18446744073709551615"))
	c.must(worker.Driver().SendXid(t.Context(), 0, 154))
	c.eventually("true", func() string {
		return fmt.Sprint(strings.Contains(c.berth("admin", "device", "ls"), "invalid memory size"))
	})
	if got := waiting(); got != "" {
		t.Errorf("after a jump of the memory size, this hardware waits: %s", got)
	}
}

func (c *testCluster) node(h *hosts.Host) *model.Node {
	c.Helper()
	n, err := c.client().Nodes.Get(c.Context(), h.Name)
	c.must(err)
	return n
}

// waitingHardware lists the hardware of a host that isn't accepted, without amounts and UUIDs.
func (c *testCluster) waitingHardware(h *hosts.Host) string {
	c.Helper()
	var names []string
	if w := c.node(h).Waiting; w != nil {
		for _, item := range w.Items {
			name, _, _ := strings.Cut(item, " with ")
			names = append(names, name)
		}
	}
	return strings.Join(names, ", ")
}

// restart ends the berthd of a host and starts it again.
func (c *testCluster) restart(h *hosts.Host) {
	c.Helper()
	c.must(h.Stop())
	c.must(h.Start())
}

// reboot boots a host with other lines for its driver, and waits until its node is ready.
func (c *testCluster) reboot(h *hosts.Host, lines ...string) {
	c.Helper()
	before := c.node(h).Facts.BootID
	h.Kill()
	c.must(h.Driver().Control(lines...))
	c.must(h.Reboot(c.Context()))
	c.eventually("true", func() string {
		n := c.node(h)
		return fmt.Sprint(n.Ready && n.Facts.BootID != before)
	})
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
